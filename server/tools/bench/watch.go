package bench

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// watchSet manages a set of watch streams. It verifies that every watcher receives all its events, in order
// and exactly once.
type watchSet struct {
	r *run
	// onEvent, if not nil, performs additional checks on each event.
	onEvent func(w *watcher, e *mvccpb.Event) error

	clients []client
	cancel  []context.CancelFunc
	readers sync.WaitGroup

	mu        sync.Mutex
	got, want int64
	changed   chan struct{} // signaled when receivedEventCount increases
	failed    chan struct{} // closed when failureErr is set
	failure   error
}

// watcher is one watcher of a stream. Only the goroutine that reads the stream uses it.
type watcher struct {
	request *pb.WatchCreateRequest
	key     int
	shard   *shard
	lastRev int64 // revision of the most recent event
	// consecutive is set if the watcher must see every revision: it covers all written keys, and each
	// revision changes one key.
	consecutive bool
}

func newWatchSet(r *run) *watchSet {
	return &watchSet{r: r, changed: make(chan struct{}, 1), failed: make(chan struct{})}
}

// count returns the number of events received.
func (w *watchSet) count() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.got
}

// openStream opens a watch stream on a new connection and creates the given watchers on it.
func (w *watchSet) openStream(ctx context.Context, list []*watcher) error {
	clients, err := w.r.connect(ctx, 1)
	if err != nil {
		return err
	}
	w.clients = append(w.clients, clients...)
	ctx, cancel := context.WithCancel(ctx)
	w.cancel = append(w.cancel, cancel)
	s, err := clients[0].open(ctx, pb.Watch_Watch_FullMethodName)
	if err != nil {
		return err
	}
	for i, one := range list {
		one.request.WatchId = int64(i)
		if err := s.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: one.request}}); err != nil {
			return err
		}
	}
	for range list {
		var reply pb.WatchResponse
		if err := s.Receive(&reply); err != nil {
			return err
		}
		if !reply.Created || reply.Canceled {
			return fmt.Errorf("a watcher was not created: %s", reply.CancelReason)
		}
	}
	w.readers.Go(func() {
		defer s.Close()
		for {
			var reply pb.WatchResponse
			err := s.Receive(&reply)
			if ctx.Err() != nil {
				return
			}
			if err == nil {
				err = w.handleResponse(&reply, list)
			}
			if err != nil {
				w.fail(err)
				return
			}
		}
	})
	return nil
}

// handleResponse verifies and counts the events in one response.
func (w *watchSet) handleResponse(reply *pb.WatchResponse, list []*watcher) error {
	if reply.Canceled {
		return fmt.Errorf("a watcher was canceled: %s", reply.CancelReason)
	}
	if reply.WatchId < 0 || reply.WatchId >= int64(len(list)) {
		return badResponse("received events for an unknown watcher")
	}
	one := list[reply.WatchId]
	for _, e := range reply.Events {
		if e.Kv.ModRevision <= one.lastRev {
			return badResponse("an event was duplicated or out of order")
		}
		if one.consecutive && e.Kv.ModRevision != one.lastRev+1 {
			return badResponse("an event is missing")
		}
		one.lastRev = e.Kv.ModRevision
		if w.onEvent == nil {
			continue
		}
		if err := w.onEvent(one, e); err != nil {
			return err
		}
	}
	w.mu.Lock()
	w.got += int64(len(reply.Events))
	w.mu.Unlock()
	w.notify()
	return nil
}

func (w *watchSet) notify() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

func (w *watchSet) fail(err error) {
	w.mu.Lock()
	if w.failure == nil {
		w.failure = err
		close(w.failed)
	}
	w.mu.Unlock()
	w.r.errors.add(err)
}

// expect adds n to the number of expected events.
func (w *watchSet) expect(n int) {
	w.mu.Lock()
	w.want += int64(n)
	w.mu.Unlock()
}

// wait blocks until all expected events have arrived, or until none arrives within the timeout. The first
// event may take initialDelay longer.
func (w *watchSet) wait(ctx context.Context, initialDelay time.Duration) error {
	timeout := time.NewTimer(initialDelay + w.r.config.Timeout)
	defer timeout.Stop()
	for {
		w.mu.Lock()
		got, want, failure := w.got, w.want, w.failure
		w.mu.Unlock()
		switch {
		case failure != nil:
			return nil // fail has already counted the error
		case got > want:
			return badResponse("received %d events, expected %d", got, want)
		case got == want:
			return nil
		}
		select {
		case <-w.changed:
			timeout.Reset(w.r.config.Timeout)
		case <-w.failed:
		case <-timeout.C:
			return badResponse("%d of %d events did not arrive within %v", want-got, want, w.r.config.Timeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// close cancels all streams and waits for their reader goroutines.
func (w *watchSet) close() {
	for _, cancel := range w.cancel {
		cancel()
	}
	w.readers.Wait()
	for _, c := range w.clients {
		_ = c.Close() // its stream has already returned any errors
	}
}

// timestampedValue returns a value for key i that starts with a timestamp. It reuses b.
func (d *dataset) timestampedValue(b []byte, i int, age time.Duration) []byte {
	b = append(b[:0], d.value(i, 0)...)
	binary.BigEndian.PutUint64(b, uint64(age))
	return b
}

// parseTimestamp verifies a value from timestampedValue and returns its timestamp.
func (d *dataset) parseTimestamp(b []byte, i int) (time.Duration, error) {
	want := d.value(i, 0)
	if len(b) != len(want) {
		return 0, badResponse("the value of an event does not match what was written")
	}
	return time.Duration(binary.BigEndian.Uint64(b)), verifyBytes("the value of an event", b[minValueSize:], want[minValueSize:])
}
