package bench

import (
	"context"
	"errors"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// kubernetesWatchers is the number of simulated API servers. Each has one watcher on the whole prefix.
const kubernetesWatchers = 3

// listLimit is the page size of Kubernetes list requests.
const listLimit = 500

func kubernetesScenarios() []Scenario {
	return []Scenario{{
		Name:   "kubernetes",
		Short:  "Simulate Kubernetes API servers: conditional updates, creates, deletes, gets, paginated lists, counts and watches",
		create: func(r *run) scenario { return &kubernetesScenario{r: r, watches: newWatchSet(r)} },
	}}
}

// The kinds of requests. The constants after them give their percentages; the remainder are updates.
const (
	kindUpdate = iota
	kindCreate
	kindDelete
	kindGet
	kindList
	kindCount
)

const (
	percentCreateDelete = 15
	percentGet          = 15
	percentList         = 8
	percentCount        = 2
)

// kubernetesScenario updates and lists objects. In addition, each worker alternately creates and deletes a
// key of its own, at the end of the key range.
type kubernetesScenario struct {
	r           *run
	objectCount int
	// tempKeyRevisions holds the mod revision of each worker's own key, or 0 while that key does not exist.
	tempKeyRevisions []int64
	watches          *watchSet
}

func (k *kubernetesScenario) kinds() ([]string, int) {
	names := []string{"update", "create", "delete", "get", "list", "count"}
	return names, len(names)
}

func (k *kubernetesScenario) prepare(ctx context.Context, _ *recorder) error {
	c := k.r.config
	if c.KeySpace < 2*c.InFlight {
		return invalidFlag("key-space", c.KeySpace, "at least twice --in-flight")
	}
	k.objectCount = c.KeySpace - c.InFlight
	k.tempKeyRevisions = make([]int64, c.InFlight)
	stale := &pb.DeleteRangeRequest{Key: k.r.data.key(nil, k.objectCount), RangeEnd: k.r.data.key(nil, c.KeySpace)}
	if err := k.r.clients[0].Invoke(ctx, pb.KV_DeleteRange_FullMethodName, stale, &pb.DeleteRangeResponse{}); err != nil {
		return err
	}
	if err := k.r.preload(ctx, k.objectCount); err != nil {
		return err
	}
	everything := &pb.WatchCreateRequest{
		Key: k.r.data.prefix, RangeEnd: k.r.data.rangeEnd(), PrevKv: true,
		StartRevision: slices.Max(k.r.revisions) + 1, // a lagging member may not have applied all the initial writes yet
	}
	for range kubernetesWatchers {
		if err := k.watches.openStream(ctx, []*watcher{{request: everything}}); err != nil {
			return err
		}
	}
	return nil
}

func (k *kubernetesScenario) close() { k.watches.close() }

func (k *kubernetesScenario) measure(ctx context.Context, rec *recorder) ([]Metric, error) {
	l := k.r.newMeasuredLoop(k, rec)
	err := k.r.runLoop(ctx, l, k.r.config.InFlight)
	if k.r.errors.err() != nil { // after a failed write, the expected number of events is unknown
		return nil, err
	}
	err = errors.Join(err, k.watches.wait(ctx, 0))
	return []Metric{{"events", float64(k.watches.count()), ""}}, err
}

func (k *kubernetesScenario) next(s *worker) bool {
	switch p := s.rng.IntN(100); {
	case p < percentCreateDelete:
		k.createOrDelete(s)
	case p < percentCreateDelete+percentGet:
		s.kind = kindGet
		k.r.pickExclusiveKey(s, k.objectCount)
		k.read(s, &pb.RangeRequest{Key: s.keyBytes})
	case p < percentCreateDelete+percentGet+percentList:
		s.kind, s.key = kindList, s.rng.IntN(k.objectCount)
		k.read(s, &pb.RangeRequest{Key: k.r.data.key(nil, s.key), RangeEnd: k.r.data.key(nil, k.objectCount), Limit: listLimit})
	case p < percentCreateDelete+percentGet+percentList+percentCount:
		s.kind = kindCount
		k.read(s, &pb.RangeRequest{Key: k.r.data.prefix, RangeEnd: k.r.data.key(nil, k.objectCount), CountOnly: true})
	default:
		s.kind = kindUpdate
		k.r.pickExclusiveKey(s, k.objectCount)
		casWorkload{k.r}.swap(s)
	}
	return true
}

func (k *kubernetesScenario) read(s *worker, request *pb.RangeRequest) {
	s.method, s.request, s.reply = pb.KV_Range_FullMethodName, request, &pb.RangeResponse{}
}

func (k *kubernetesScenario) createOrDelete(s *worker) {
	s.key = k.objectCount + s.id
	s.keyBytes = k.r.data.key(s.keyBytes[:0], s.key)
	revision := k.tempKeyRevisions[s.id]
	op := &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: &pb.PutRequest{Key: s.keyBytes, Value: k.r.data.value(s.key, 0)}}}
	if s.kind = kindCreate; revision > 0 {
		s.kind = kindDelete
		op = &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: s.keyBytes}}}
	}
	s.prepareConditionalTxn(revision, op)
}

func (k *kubernetesScenario) check(s *worker) error {
	switch s.kind {
	case kindUpdate:
		if err := (casWorkload{k.r}).check(s); err != nil {
			return err
		}
		k.watches.expect(kubernetesWatchers)
		return nil
	case kindCreate, kindDelete:
		return k.checkTemporary(s)
	}
	reply := s.reply.(*pb.RangeResponse)
	if err := s.checkHeader(reply.Header, false); err != nil {
		return err
	}
	switch s.kind {
	case kindGet:
		return k.r.checkRows(s, reply, s.key, 1, 1)
	case kindList:
		left := k.objectCount - s.key
		return k.r.checkRows(s, reply, s.key, min(listLimit, left), left)
	default:
		return k.r.checkRows(s, reply, 0, 0, k.objectCount)
	}
}

func (k *kubernetesScenario) checkTemporary(s *worker) error {
	reply := s.reply.(*pb.TxnResponse)
	if !reply.Succeeded {
		return badResponse("compare-and-swap failed on a key that has no other writer")
	}
	k.tempKeyRevisions[s.id] = 0
	if s.kind == kindCreate {
		k.tempKeyRevisions[s.id] = reply.Header.GetRevision()
	}
	k.watches.expect(kubernetesWatchers)
	return s.checkHeader(reply.Header, true)
}
