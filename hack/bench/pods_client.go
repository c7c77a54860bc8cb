package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
)

const (
	podWriters, podConnections = 64, 6
	podsPerNode                = 10
	// A round of churn has one step per podsPerStep pods. A step deletes and recreates one pod, updates
	// updatesPerStep other pods, creates eventsPerStep events and renews renewalsPerStep node leases.
	podsPerStep, updatesPerStep, eventsPerStep, renewalsPerStep = 10, 4, 2, 12
	// maxActivePods limits the pods that one round of writes is sized for. The changes between two compactions
	// depend on the scheduler's throughput, not on the size of the cluster: 500 pods per second for five minutes.
	maxActivePods = 150_000
	// eventsPerLease is kube-apiserver's default for the number of objects that share an etcd lease.
	eventsPerLease = 1000
	// eventTTLSeconds is longer than any run, because watchers expect only the client's own writes.
	eventTTLSeconds = 7 * 24 * 3600
)

var anyResponseSize = grpc.MaxCallRecvMsgSize(math.MaxInt32)

// apiServer sends the requests that kube-apiserver sends, and verifies the responses. Only one of its
// operations runs at a time, and during that operation each object has at most one writer.
type apiServer struct {
	corpus
	conns       []*grpc.ClientConn
	client      *clientv3.Client // of the first member, for lists and snapshots
	pods, nodes []object
	rng         *rand.Rand

	mu            sync.Mutex // guards the fields below during concurrent writes
	revision      int64      // of the latest write
	latencyMicros *hdrhistogram.Histogram
}

func newAPIServer(pods int, values corpus) *apiServer {
	nodesPerWriter := max(1, pods/podsPerNode/podWriters)
	return &apiServer{
		pods: make([]object, pods), nodes: make([]object, nodesPerWriter*podWriters), rng: rand.New(rand.NewPCG(1, 0)),
		corpus: values, revision: 1, latencyMicros: hdrhistogram.New(1, time.Hour.Microseconds(), 3),
	}
}

// connect replaces the connections with new ones, which are spread over the members.
func (a *apiServer) connect(members []*member) error {
	a.close()
	for i := range podConnections {
		conn, err := members[i%len(members)].dial()
		if err != nil {
			return err
		}
		a.conns = append(a.conns, conn)
	}
	config := clientv3.Config{Endpoints: []string{members[0].clientURL}, Logger: zap.NewNop()}
	if t := members[0].tls; t != nil {
		config.TLS = t.config
	}
	var err error
	a.client, err = clientv3.New(config)
	return err
}

func (a *apiServer) close() {
	for _, conn := range a.conns {
		_ = conn.Close() // fails only if the connection is already closed
	}
	if a.client != nil {
		_ = a.client.Close() // as above
	}
	a.conns = nil
	a.client = nil
}

// fill creates all pods, in random key order.
func (a *apiServer) fill(ctx context.Context) error {
	order := a.rng.Perm(len(a.pods))
	return a.runSteps(ctx, len(order), map[string]int{podPrefix: 1}, func(ctx context.Context, n int) error {
		return a.putPod(ctx, order[n], &a.pods[order[n]])
	})
}

// renewAll writes node leases in turn, once for each active pod.
func (a *apiServer) renewAll(ctx context.Context) error {
	return a.runSteps(ctx, min(len(a.nodes)*podsPerNode, maxActivePods), map[string]int{nodeLeasePrefix: 1}, a.renew)
}

// churn runs one round of churn on randomly chosen pods.
func (a *apiServer) churn(ctx context.Context) error {
	order := a.rng.Perm(len(a.pods))
	steps := min(len(a.pods), maxActivePods) / podsPerStep
	round := a.revision
	leases := make([]int64, steps*eventsPerStep/eventsPerLease+1)
	for i := range leases {
		r, err := pb.NewLeaseClient(a.conns[0]).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: eventTTLSeconds})
		if err != nil {
			return err
		}
		leases[i] = r.ID
	}
	writes := map[string]int{podPrefix: 2 + updatesPerStep, eventPrefix: eventsPerStep, nodeLeasePrefix: renewalsPerStep}
	return a.runSteps(ctx, steps, writes, func(ctx context.Context, n int) error {
		pods := order[n*podsPerStep:][:1+updatesPerStep]
		err := a.write(ctx, n, mutation{key: podPrefix + podName(pods[0]), object: &a.pods[pods[0]]})
		for i := 0; i < len(pods) && err == nil; i++ {
			err = a.putPod(ctx, pods[i], &a.pods[pods[i]])
		}
		for i := 0; i < eventsPerStep && err == nil; i++ {
			key := fmt.Sprintf("%s%s.%016x", eventPrefix, podName(pods[i]), round)
			event := &object{writes: int(round)}
			put := &pb.PutRequest{Value: a.value(*event, pods[i], eventBytes), Lease: leases[n*eventsPerStep/eventsPerLease]}
			err = a.write(ctx, n, mutation{key, event, put})
		}
		for i := 0; i < renewalsPerStep && err == nil; i++ {
			err = a.renew(ctx, (n/podWriters*renewalsPerStep+i)*podWriters+n%podWriters)
		}
		return err
	})
}

// runSteps runs step n on writer n%podWriters. writesPerStep holds a step's number of writes by resource
// prefix. Each of those resources has a watch, and runSteps returns when the watches have received all events.
func (a *apiServer) runSteps(ctx context.Context, steps int, writesPerStep map[string]int, step func(context.Context, int) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	group, ctx := errgroup.WithContext(ctx)
	a.latencyMicros.Reset()
	for i, prefix := range []string{podPrefix, nodeLeasePrefix, eventPrefix} {
		if writesPerStep[prefix] == 0 {
			continue
		}
		stream, err := pb.NewWatchClient(a.conns[i]).Watch(ctx, anyResponseSize)
		if err == nil {
			err = createWatch(stream, &pb.WatchCreateRequest{
				Key: []byte(prefix), RangeEnd: prefixEnd(prefix), StartRevision: a.revision + 1, PrevKv: true,
			})
		}
		if err != nil {
			cancel()
			return errors.Join(err, group.Wait())
		}
		group.Go(func() error { return receiveEvents(stream, steps*writesPerStep[prefix]) })
	}
	for writer := range podWriters {
		group.Go(func() (err error) {
			for n := writer; n < steps && err == nil; n += podWriters {
				err = step(ctx, n)
			}
			return err
		})
	}
	return group.Wait()
}

// receiveEvents receives count events, and verifies their order and that they have their previous values.
func receiveEvents(stream pb.Watch_WatchClient, count int) error {
	for revision := int64(0); count > 0; {
		r, err := stream.Recv()
		if err != nil {
			return err
		}
		if r.Canceled {
			return fmt.Errorf("the server canceled a watch: %s", r.CancelReason)
		}
		for _, e := range r.Events {
			created := e.Kv.GetVersion() == 1
			deleted := e.Type == mvccpb.Event_DELETE
			if count--; count < 0 || e.Kv.GetModRevision() <= revision ||
				created != (len(e.PrevKv.GetValue()) == 0) || deleted != (len(e.Kv.GetValue()) == 0) {
				return fmt.Errorf("incorrect response: the event for %s after revision %d is unexpected or incomplete",
					e.Kv.GetKey(), revision)
			}
			revision = e.Kv.ModRevision
		}
	}
	return nil
}

// mutation is a write to one key: a put, or a delete if put is nil.
type mutation struct {
	key    string
	object *object
	put    *pb.PutRequest
}

func (m mutation) op() *pb.RequestOp {
	key := []byte(m.key)
	if m.put == nil {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: &pb.DeleteRangeRequest{Key: key}}}
	}
	m.put.Key = key
	return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: m.put}}
}

func (a *apiServer) putPod(ctx context.Context, index int, pod *object) error {
	return a.write(ctx, index, a.podMutation(index, pod))
}

func (a *apiServer) podMutation(index int, pod *object) mutation {
	pod.writes++
	return mutation{podPrefix + podName(index), pod, &pb.PutRequest{Value: a.value(*pod, index, podBytes(index))}}
}

// renew writes a node lease. Only writer n%podWriters may call it.
func (a *apiServer) renew(ctx context.Context, n int) error {
	return a.write(ctx, n%len(a.nodes), a.renewal(n))
}

func (a *apiServer) renewal(n int) mutation {
	n %= len(a.nodes)
	node := &a.nodes[n]
	node.writes++
	key := fmt.Sprintf("%skube-node-lease/node-%016x", nodeLeasePrefix, hash(n, -4))
	return mutation{key, node, &pb.PutRequest{Value: a.value(*node, -1-n, nodeLeaseBytes)}}
}

// write sends kube-apiserver's transaction for the first mutation, and adds the others to its success branch.
// n selects the connection.
func (a *apiServer) write(ctx context.Context, n int, mutations ...mutation) error {
	key := []byte(mutations[0].key)
	expected := mutations[0].object.modRevision
	txn := &pb.TxnRequest{
		Compare: []*pb.Compare{{Key: key, Target: pb.Compare_MOD, TargetUnion: &pb.Compare_ModRevision{ModRevision: expected}}},
	}
	for _, m := range mutations {
		txn.Success = append(txn.Success, m.op())
	}
	if expected != 0 { // kube-apiserver's creates have no failure branch
		txn.Failure = []*pb.RequestOp{{Request: &pb.RequestOp_RequestRange{RequestRange: &pb.RangeRequest{Key: key}}}}
	}
	start := time.Now()
	r, err := pb.NewKVClient(a.conns[n%len(a.conns)]).Txn(ctx, txn)
	if err != nil {
		return fmt.Errorf("write %s: %w", key, err)
	}
	revision := r.Header.GetRevision()
	for _, m := range mutations {
		o := m.object
		if !r.Succeeded || revision <= o.modRevision {
			return fmt.Errorf("incorrect response: the only writer of %s could not replace revision %d", m.key, o.modRevision)
		}
		o.modRevision = revision
		if m.put == nil {
			o.modRevision = 0
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.revision = max(a.revision, revision)
	return a.latencyMicros.RecordValue(time.Since(start).Microseconds())
}

// list lists all pods in pages. It updates the last pod after the first page, so that the server must read the
// other pages at an older revision.
func (a *apiServer) list(ctx context.Context, limit int) error {
	revision := a.revision
	last := len(a.pods) - 1
	updated := a.pods[last]
	defer func() { a.pods[last] = updated }()
	err := a.page(ctx, 0, limit, 0)
	if err == nil {
		err = a.putPod(ctx, last, &updated)
	}
	for first := limit; first <= last && err == nil; first += limit {
		err = a.page(ctx, first, limit, revision)
	}
	return err
}

// page reads up to limit pods, starting at index first.
func (a *apiServer) page(ctx context.Context, first, limit int, revision int64) error {
	key := podPrefix
	if first > 0 {
		key += podName(first-1) + "\x00"
	}
	r, err := a.client.Get(ctx, key,
		clientv3.WithRange(string(prefixEnd(podPrefix))), clientv3.WithLimit(int64(limit)), clientv3.WithRev(revision))
	if err != nil {
		return err
	}
	if left := len(a.pods) - first; len(r.Kvs) != min(limit, left) || r.Count != int64(left) || r.More != (left > limit) {
		return fmt.Errorf("incorrect response: a page of the last %d pods has %d keys, count %d and more=%t", left,
			len(r.Kvs), r.Count, r.More)
	}
	return a.verifyPods(a.pods, first, r.Kvs)
}

// stream reads all pods with one RangeStream RPC.
func (a *apiServer) stream(ctx context.Context) error {
	chunks, err := a.client.GetStream(ctx, podPrefix, clientv3.WithPrefix())
	if err != nil {
		return err
	}
	received := 0
	for r := range chunks { // drained even after an error, so that clientv3's goroutine exits
		if err == nil {
			err = errors.Join(r.Err(), a.verifyPods(a.pods, received, r.GetKvs()))
		}
		received += len(r.GetKvs())
	}
	if err != nil {
		return err
	}
	if received != len(a.pods) {
		return fmt.Errorf("incorrect response: the stream has %d of %d pods", received, len(a.pods))
	}
	return nil
}

// compact compacts the history before revision, and verifies that it is no longer served.
func (a *apiServer) compact(ctx context.Context, revision int64, physical bool) error {
	kv := pb.NewKVClient(a.conns[0])
	if _, err := kv.Compact(ctx, &pb.CompactionRequest{Revision: revision, Physical: physical}); err != nil {
		return err
	}
	_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(podPrefix), Revision: revision - 1})
	if !errors.Is(err, rpctypes.ErrGRPCCompacted) {
		return errors.Join(errors.New("incorrect response: a compacted revision is not reported as compacted"), err)
	}
	return nil
}

// prefixEnd returns the range end for a prefix that ends with a slash.
func prefixEnd(prefix string) []byte { return []byte(prefix[:len(prefix)-1] + "0") }
