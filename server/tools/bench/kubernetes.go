package bench

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// kubernetesWatcherCount is the number of simulated API servers. Each has one watcher on the whole prefix.
const kubernetesWatcherCount = 3

// kubernetesListPageSize is the page size of Kubernetes list requests.
const kubernetesListPageSize = 500

func kubernetesScenarios() []Scenario {
	return []Scenario{{
		Name:      "kubernetes",
		ShortHelp: "Simulate Kubernetes API servers: conditional updates, creates, deletes, gets, paginated lists, counts and watches",
		newRunner: func(r *benchmarkRun) scenarioRunner {
			return &kubernetesScenario{run: r, watches: newWatchStreamSet(r)}
		},
	}}
}

// These are the kinds of requests in the Kubernetes scenario. The ...OpPercent constants below give the share
// of each kind; the remaining requests are updates.
const (
	opKindUpdate = iota
	opKindCreate
	opKindDelete
	opKindGet
	opKindList
	opKindCountKeys
)

const (
	createDeleteOpPercent = 15
	getOpPercent          = 15
	listOpPercent         = 8
	countKeysOpPercent    = 2
)

// kubernetesScenario simulates the load of Kubernetes API servers, which update, get, list and watch a fixed
// set of objects. In addition, each worker alternately creates and deletes a temporary key of its own, which
// sorts after those objects.
type kubernetesScenario struct {
	run         *benchmarkRun
	objectCount int
	// tempKeyModRevByWorker holds the mod revision of the key that each worker alternately creates and
	// deletes, or 0 while that key does not exist.
	tempKeyModRevByWorker []int64
	watches               *watchStreamSet
}

func (k *kubernetesScenario) operationKinds() ([]string, int) {
	names := []string{"update", "create", "delete", "get", "list", "count"}
	return names, len(names)
}

func (k *kubernetesScenario) prepare(ctx context.Context, _ *latencyRecorder) error {
	c := k.run.config
	if c.DistinctKeyCount < 2*c.InFlightRequests {
		return invalidFlagError("key-space", c.DistinctKeyCount, "at least twice --in-flight")
	}
	k.objectCount = c.DistinctKeyCount - c.InFlightRequests
	k.tempKeyModRevByWorker = make([]int64, c.InFlightRequests)
	stale := &pb.DeleteRangeRequest{
		Key: k.run.dataset.appendKey(nil, k.objectCount), RangeEnd: k.run.dataset.appendKey(nil, c.DistinctKeyCount),
	}
	if err := k.run.workerClients[0].Invoke(ctx, pb.KV_DeleteRange_FullMethodName, stale, &pb.DeleteRangeResponse{}); err != nil {
		return err
	}
	if err := k.run.preloadKeys(ctx, k.objectCount); err != nil {
		return err
	}
	everything := &pb.WatchCreateRequest{
		Key: k.run.dataset.keyPrefix, RangeEnd: k.run.dataset.rangeEnd(), PrevKv: true,
		// Start after the writes that created the initial keys, which a lagging member may still be applying.
		StartRevision: slices.Max(k.run.modRevByKeyIndex) + 1,
	}
	for range kubernetesWatcherCount {
		if err := k.watches.openStream(ctx, []*watcher{{request: everything}}); err != nil {
			return err
		}
	}
	return nil
}

func (k *kubernetesScenario) close() { k.watches.close() }

func (k *kubernetesScenario) measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error) {
	l := k.run.newLatencyRecordingLoop(k, rec)
	err := k.run.runLoop(ctx, l, k.run.config.InFlightRequests)
	if k.run.errorCounter.summaryError() != nil {
		// A failed write may or may not have produced watch events, so the number of events to wait for is
		// unknown.
		return nil, err
	}
	err = errors.Join(err, k.watches.waitForExpectedEvents(ctx, 0))
	return []ScenarioMetric{{"events", float64(k.watches.eventCount()), ""}}, err
}

func (k *kubernetesScenario) prepareNextRequest(s *worker) bool {
	switch p := s.rng.IntN(100); {
	case p < createDeleteOpPercent:
		k.prepareCreateOrDelete(s)
	case p < createDeleteOpPercent+getOpPercent:
		s.opKind = opKindGet
		k.run.pickKeyOwnedByWorker(s, k.objectCount)
		k.prepareRange(s, &pb.RangeRequest{Key: s.keyBuf})
	case p < createDeleteOpPercent+getOpPercent+listOpPercent:
		s.opKind = opKindList
		s.keyIndex = s.rng.IntN(k.objectCount)
		k.prepareRange(s, &pb.RangeRequest{
			Key: k.run.dataset.appendKey(nil, s.keyIndex), RangeEnd: k.run.dataset.appendKey(nil, k.objectCount),
			Limit: kubernetesListPageSize,
		})
	case p < createDeleteOpPercent+getOpPercent+listOpPercent+countKeysOpPercent:
		s.opKind = opKindCountKeys
		k.prepareRange(s, &pb.RangeRequest{
			Key: k.run.dataset.keyPrefix, RangeEnd: k.run.dataset.appendKey(nil, k.objectCount), CountOnly: true,
		})
	default:
		s.opKind = opKindUpdate
		k.run.pickKeyOwnedByWorker(s, k.objectCount)
		casWorkload{k.run}.prepareCompareAndSwap(s)
	}
	return true
}

func (k *kubernetesScenario) prepareRange(s *worker, request *pb.RangeRequest) {
	s.rpcMethod = pb.KV_Range_FullMethodName
	s.request = request
	s.reply = &pb.RangeResponse{}
}

func (k *kubernetesScenario) prepareCreateOrDelete(s *worker) {
	s.keyIndex = k.objectCount + s.id
	s.keyBuf = k.run.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
	revision := k.tempKeyModRevByWorker[s.id]
	op := &pb.RequestOp{
		Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: s.keyBuf, Value: k.run.dataset.valueForNthWrite(s.keyIndex, 0)}},
	}
	if s.opKind = opKindCreate; revision > 0 {
		s.opKind = opKindDelete
		op = &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: s.keyBuf}}}
	}
	s.prepareConditionalTxn(revision, op)
}

func (k *kubernetesScenario) checkResponse(s *worker) error {
	switch s.opKind {
	case opKindUpdate:
		if err := (casWorkload{k.run}).checkResponse(s); err != nil {
			return err
		}
		k.watches.addExpectedEvents(kubernetesWatcherCount)
		return nil
	case opKindCreate, opKindDelete:
		return k.checkCreateOrDeleteResponse(s)
	}
	reply := s.reply.(*pb.RangeResponse)
	if err := s.checkHeaderRevision(reply.Header, false); err != nil {
		return err
	}
	switch s.opKind {
	case opKindGet:
		return k.run.checkRangeResponse(s, reply, s.keyIndex, 1, 1)
	case opKindList:
		left := k.objectCount - s.keyIndex
		return k.run.checkRangeResponse(s, reply, s.keyIndex, min(kubernetesListPageSize, left), left)
	default:
		return k.run.checkRangeResponse(s, reply, 0, 0, k.objectCount)
	}
}

func (k *kubernetesScenario) checkCreateOrDeleteResponse(s *worker) error {
	reply := s.reply.(*pb.TxnResponse)
	if !reply.Succeeded {
		return newBadResponseError("compare-and-swap failed on a key that has no other writer")
	}
	k.tempKeyModRevByWorker[s.id] = 0
	if s.opKind == opKindCreate {
		k.tempKeyModRevByWorker[s.id] = reply.Header.GetRevision()
	}
	k.watches.addExpectedEvents(kubernetesWatcherCount)
	return s.checkHeaderRevision(reply.Header, true)
}
