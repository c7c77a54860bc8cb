package rpc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/store/watch"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// modelKeys is the number of keys in the test. It is large enough that deletes are written in several steps,
// and that watch responses are fragmented.
const modelKeys = 5000

// TestWatchModel runs watchers of one key, of hundreds or thousands of keys and of all keys against
// a real store, with large deletes, lease revocations, transactions and compactions. Each response must
// have exactly the events that a model has between the previous response and its own revision.
func TestWatchModel(t *testing.T) {
	rng := testseed.Rand(t)
	s := serve(t, Options{MaxRequestBytes: 32 << 10}, watch.Options{
		MaxOutboxEvents: 1 << rng.IntN(13), MaxReplayStepBytes: 1 << (10 + rng.IntN(8)),
		MaxHistoryReaders: 1 + rng.IntN(2), ProgressNotifyInterval: time.Millisecond,
	})
	must[any](t)(s.FinishUpgrade(t.Context()))
	m := &watchModel{t: t, rng: rng, client: s.client, values: map[string]string{}, events: make([][]modelEvent, 2)}
	streams := make([]*modelStream, 4)
	for i := range streams {
		streams[i] = &modelStream{rawWatch: openWatch(t, t.Context(), s)}
		streams[i].reading.Go(streams[i].read)
	}
	addWatcher := func() { streams[rng.IntN(len(streams))].add(m.randomWatch()) }
	for _, byLease := range []bool{false, true} {
		lease := m.fill()
		for range 6 {
			addWatcher()
		}
		m.deleteAll(lease, byLease)
		for range 100 {
			m.txn(0, rng.IntN(modelKeys), rng.IntN(modelKeys))
			switch rng.IntN(40) {
			case 0, 1:
				addWatcher()
			case 2:
				m.compact()
			}
		}
	}
	for _, stream := range streams {
		stream.add(&pb.WatchCreateRequest{Key: []byte("none")}) // a stream without watchers reports no progress
		stream.send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}})
		stream.reading.Wait()
		m.check(stream)
	}
}

// watchModel writes to a store, and records the events that the writes must cause.
type watchModel struct {
	t      *testing.T
	rng    *rand.Rand
	client *clientv3.Client
	values map[string]string
	// events is indexed by revision.
	events      [][]modelEvent
	compactions []int64
}

// modelEvent is an expected watch event. An empty value stands for a delete.
type modelEvent struct {
	rev              int64
	key, value, prev string
}

func modelKey(i int) string { return fmt.Sprintf("k%05d", i) }

func (m *watchModel) rev() int64 { return int64(len(m.events) - 1) }

func (m *watchModel) record(key, value string) {
	rev := m.rev()
	m.events[rev] = append(m.events[rev], modelEvent{rev, key, value, m.values[key]})
	m.values[key] = value
}

// txn writes the keys in one revision. If lease is 0, it deletes some of the existing keys instead of putting
// them.
func (m *watchModel) txn(lease clientv3.LeaseID, keys ...int) {
	m.events = append(m.events, nil)
	var ops []clientv3.Op
	for _, i := range slices.Compact(keys) {
		key, value := modelKey(i), fmt.Sprintf("%0100d", m.rng.Int())
		op := clientv3.OpPut(key, value, clientv3.WithLease(lease))
		if lease == 0 && m.values[key] != "" && m.rng.IntN(2) == 0 {
			op, value = clientv3.OpDelete(key), ""
		}
		ops = append(ops, op)
		m.record(key, value)
	}
	must[any](m.t)(m.client.Txn(m.t.Context()).Then(ops...).Commit())
}

// fill puts all keys in random order with a new lease.
func (m *watchModel) fill() clientv3.LeaseID {
	lease := must[*clientv3.LeaseGrantResponse](m.t)(m.client.Grant(m.t.Context(), 3600)).ID
	for keys := range slices.Chunk(m.rng.Perm(modelKeys), 128) {
		m.txn(lease, keys...)
	}
	return lease
}

func (m *watchModel) deleteAll(lease clientv3.LeaseID, byLease bool) {
	m.events = append(m.events, nil)
	for i := range modelKeys {
		m.record(modelKey(i), "")
	}
	if byLease {
		must[any](m.t)(m.client.Revoke(m.t.Context(), lease))
	} else {
		must[any](m.t)(m.client.Delete(m.t.Context(), "k", clientv3.WithPrefix()))
	}
}

func (m *watchModel) compact() {
	if rev := m.rev() - m.rng.Int64N(100); rev > slices.Max(append(m.compactions, 0)) {
		m.compactions = append(m.compactions, rev)
		must[any](m.t)(m.client.Compact(m.t.Context(), rev))
	}
}

func (m *watchModel) randomWatch() *pb.WatchCreateRequest {
	first := m.rng.IntN(modelKeys)
	r := &pb.WatchCreateRequest{
		Key: []byte(modelKey(first)), StartRevision: max(m.rev()+1-m.rng.Int64N(100)*m.rng.Int64N(2), 1),
		PrevKv: m.rng.IntN(2) == 0, Fragment: m.rng.IntN(2) == 0, ProgressNotify: true,
	}
	switch m.rng.IntN(4) {
	case 0:
		r.RangeEnd = []byte(modelKey(first + 300))
	case 1:
		r.RangeEnd = []byte(modelKey(first + 2000))
	case 2:
		r.Key, r.RangeEnd = []byte{0}, []byte{0}
	}
	if filter := m.rng.IntN(8); filter < 2 {
		r.Filters = append(r.Filters, pb.WatchCreateRequest_FilterType(filter))
	}
	return r
}

// check compares all responses of a stream with the model.
func (m *watchModel) check(s *modelStream) {
	if s.err != nil {
		m.t.Fatal(s.err)
	}
	next := map[int64]int64{} // the next expected revision of each active watcher, by watch ID
	fragments := map[int64][]*mvccpb.Event{}
	for _, r := range s.responses {
		switch id := r.WatchId; {
		case r.Created:
			next[id] = s.watches[id].StartRevision
		case r.Canceled:
			if next[id] >= r.CompactRevision || !slices.Contains(m.compactions, r.CompactRevision) {
				m.t.Fatalf("%v needs revision %d, and got %v", s.watches[id], next[id], r)
			}
			delete(next, id)
		case id == watch.InvalidWatchID:
			for id := range next {
				m.checkEvents(s.watches[id], next[id], m.rev(), nil)
			}
		case r.Fragment && s.watches[id].Fragment:
			fragments[id] = append(fragments[id], r.Events...)
		default:
			m.checkEvents(s.watches[id], next[id], r.Header.Revision, append(fragments[id], r.Events...))
			next[id], fragments[id] = max(next[id], r.Header.Revision+1), nil
		}
	}
}

func (m *watchModel) checkEvents(w *pb.WatchCreateRequest, from, to int64, events []*mvccpb.Event) {
	for rev := from; rev <= to; rev++ {
		for _, want := range m.events[rev] {
			if !want.matches(w) {
				continue
			}
			if len(events) == 0 {
				m.t.Fatalf("%v: the response at %d lacks %+v", w, to, want)
			}
			ev := events[0]
			events = events[1:]
			if !w.PrevKv || ev.PrevKv == nil && slices.Contains(m.compactions, rev) {
				want.prev = ""
			}
			got := modelEvent{ev.Kv.ModRevision, string(ev.Kv.Key), string(ev.Kv.Value), string(ev.PrevKv.GetValue())}
			if got != want || (ev.Type == mvccpb.Event_DELETE) != (want.value == "") {
				m.t.Fatalf("%v: got %v, want %+v", w, ev, want)
			}
		}
	}
	if len(events) > 0 {
		m.t.Fatalf("%v: the response for %d..%d also has %v", w, from, to, events[0])
	}
}

func (e modelEvent) matches(w *pb.WatchCreateRequest) bool {
	filter := pb.WatchCreateRequest_NOPUT
	if e.value == "" {
		filter = pb.WatchCreateRequest_NODELETE
	}
	end := string(w.RangeEnd)
	inRange := e.key == string(w.Key) || e.key > string(w.Key) && (e.key < end || end == "\x00")
	return inRange && !slices.Contains(w.Filters, filter)
}

// modelStream is a watch stream that records its responses until a progress request is answered.
type modelStream struct {
	rawWatch
	// watches is indexed by watch ID.
	watches   []*pb.WatchCreateRequest
	reading   sync.WaitGroup
	responses []*pb.WatchResponse
	err       error
}

func (s *modelStream) add(r *pb.WatchCreateRequest) {
	s.watches = append(s.watches, r)
	s.send(create(r))
}

func (s *modelStream) read() {
	for {
		r, err := s.Recv()
		if s.err = err; err != nil {
			return
		}
		if s.responses = append(s.responses, r); r.WatchId == watch.InvalidWatchID {
			return
		}
	}
}
