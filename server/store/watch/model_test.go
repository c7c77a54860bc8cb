package watch

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"testing"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/store/state"
)

// TestModel runs slow and fast watchers of random ranges, which reconnect at random, against random
// transactions, large revisions, Raft snapshots and tiny send queues. Each watcher must see exactly its
// events from the history, in order.
func TestModel(t *testing.T) {
	seed := testseed.For(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	const revisions, watchers = 600, 24
	m := &model{st: newStore()}
	m.st.large = 2 + rng.Int64N(50)
	m.hub = NewHub(m.st, Options{
		MaxOutboxEvents:    1 + rng.IntN(40),
		MaxOutboxBytes:     200 + rng.IntN(20000),
		MaxReplayStepBytes: 1 + rng.IntN(4000),
	})
	var wg sync.WaitGroup
	for i := range watchers {
		wg.Go(func() { m.watch(t, rand.New(rand.NewPCG(seed, uint64(i+2))), revisions+1) })
	}
	var batch []state.RevisionEvents
	for range revisions {
		batch = append(batch, m.st.write(randomTxn(rng)...))
		switch rng.IntN(50) {
		case 0: // install a Raft snapshot that already contains the unpublished events
			batch = nil
			m.st = m.st.clone()
			m.hub.Reset(m.st)
		case 1:
			runtime.Gosched()
		}
		if rng.IntN(3) == 0 {
			m.hub.Publish(batch)
			batch = nil
		}
	}
	m.hub.Publish(batch)
	wg.Wait()
	if got := m.hub.Stats(); got.StreamCount != 0 || got.WatcherCount != 0 || got.UnsyncedWatcherCount != 0 {
		t.Errorf("left over: %+v", got)
	}
}

type model struct {
	st  *store // the store that the writer changes
	hub *Hub
}

func randomTxn(rng *rand.Rand) []op {
	var ops []op
	for _, k := range rng.Perm(12)[:1+rng.IntN(4)] {
		key := fmt.Sprintf("k%02d", k)
		if rng.IntN(4) == 0 {
			ops = append(ops, del(key))
		} else {
			ops = append(ops, put(key, fmt.Sprint(rng.IntN(1000))))
		}
	}
	return ops
}

// watch follows one random range to revision last, over several connections.
func (m *model) watch(t *testing.T, rng *rand.Rand, last int64) {
	r := CreateRequest{Key: fmt.Appendf(nil, "k%02d", rng.IntN(12)), PrevKV: rng.IntN(2) == 0}
	switch rng.IntN(4) {
	case 0:
		r.RangeEnd = fmt.Appendf(nil, "k%02d", rng.IntN(12))
	case 1:
		r.RangeEnd = []byte{0}
	case 2:
		r.Key, r.RangeEnd = nil, []byte{0}
	}
	if isEmptyRange(r.Key, r.RangeEnd) {
		r.Key, r.RangeEnd = r.RangeEnd, r.Key
		if bytes.Equal(r.Key, r.RangeEnd) {
			r.RangeEnd = nil
		}
	}
	r.NoPut, r.NoDelete = rng.IntN(4) == 0, rng.IntN(4) == 0
	first := 1 + rng.Int64N(m.hub.Rev()+1)
	slow := rng.IntN(3) == 0
	var got []string
	next := first
	for next <= last {
		until := min(last, next+rng.Int64N(300))
		r.StartRevision = next
		next = m.connection(t, r, until, slow, &got)
	}
	want := m.expected(r, first, next)
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			t.Errorf("watch %q %q: event %d of %d differs from %d expected ones:\n got %.200q\nwant %.200q",
				r.Key, r.RangeEnd, i, len(got), len(want), got[min(i, len(got)):], want[min(i, len(want)):])
			return
		}
	}
}

// connection watches from r.StartRevision until a progress notification reaches until, and returns the
// revision to resume from.
func (m *model) connection(t *testing.T, r CreateRequest, until int64, slow bool, got *[]string) int64 {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s := m.hub.NewStream()
	next := r.StartRevision
	if err := s.CreateWatcher(ctx, r); err != nil {
		t.Errorf("create: %v", err)
	}
	ask := make(chan struct{}, 1)
	asked := make(chan struct{})
	go func() { // send progress requests while events arrive
		defer close(asked)
		for range ask {
			if s.RequestProgress(ctx) != nil {
				return
			}
		}
	}()
	defer func() { close(ask); <-asked }()
	ask <- struct{}{}
	_ = s.Run(ctx, func(resp Response) error {
		if slow {
			for range 20 {
				runtime.Gosched()
			}
		}
		for _, ev := range resp.Events() {
			*got = append(*got, showEvent(ev))
			if ev.Kv.ModRevision < next || ev.Kv.ModRevision > resp.Revision {
				t.Errorf("event %s after revision %d, in a response of %d", showEvent(ev), next, resp.Revision)
			}
			next = ev.Kv.ModRevision
		}
		if resp.WatchID == InvalidWatchID || len(resp.EventBatches) > 0 {
			// Both a progress response and an event response guarantee that all events up to their revision
			// were sent.
			next = max(next, resp.Revision+1)
		}
		if next > until {
			cancel()
			return ctx.Err()
		}
		if resp.WatchID == InvalidWatchID {
			select {
			case ask <- struct{}{}:
			default:
			}
		}
		return nil
	})
	return next
}

// expected returns the watcher's events in the final history, from revision first to the one
// before next.
func (m *model) expected(r CreateRequest, first, next int64) []string {
	w := newWatcher(nil, r)
	var want []string
	m.st.mu.Lock()
	defer m.st.mu.Unlock()
	for _, rev := range m.st.revs {
		for _, ev := range rev.Events {
			in := bytes.Compare(ev.Kv.Key, w.key) >= 0 && (w.rangeEnd == nil || bytes.Compare(ev.Kv.Key, w.rangeEnd) < 0)
			if w.isSingleKey {
				in = bytes.Equal(ev.Kv.Key, w.key)
			}
			if !in || w.excludesEvent(ev) || rev.Rev < first || rev.Rev >= next {
				continue
			}
			if !r.PrevKV {
				ev = stripPrevKV(ev)
			}
			want = append(want, showEvent(ev))
		}
	}
	return want
}
