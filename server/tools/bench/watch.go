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

// watchStreamSet manages a set of watch streams. It verifies that every watcher receives all its events, in order
// and exactly once.
type watchStreamSet struct {
	run *benchmarkRun
	// onEvent, if not nil, performs additional checks on each event.
	onEvent func(w *watcher, e *mvccpb.Event) error

	clients           []rpcClient
	streamCancelFuncs []context.CancelFunc
	readerWaitGroup   sync.WaitGroup

	mu                                     sync.Mutex
	receivedEventCount, expectedEventCount int64
	eventReceivedCh                        chan struct{} // This channel is signaled when receivedEventCount increases.
	failedCh                               chan struct{} // This channel is closed when failureErr is set.
	failureErr                             error
}

// watcher is one watcher of a stream. Only the goroutine that reads the stream uses it.
type watcher struct {
	request      *pb.WatchCreateRequest
	keyIndex     int
	latencyShard *latencyShard
	lastEventRev int64 // lastEventRev is the revision of the last event that this watcher received.
	// expectsOneEventPerRevision is true if this watcher must receive exactly one event per revision, because it
	// watches all written keys and each revision changes one key.
	expectsOneEventPerRevision bool
}

func newWatchStreamSet(r *benchmarkRun) *watchStreamSet {
	return &watchStreamSet{run: r, eventReceivedCh: make(chan struct{}, 1), failedCh: make(chan struct{})}
}

// eventCount returns the number of events received.
func (w *watchStreamSet) eventCount() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.receivedEventCount
}

// openStream opens a watch stream on a new connection and creates the given watchers on it.
func (w *watchStreamSet) openStream(ctx context.Context, list []*watcher) error {
	clients, err := w.run.openConnections(ctx, 1)
	if err != nil {
		return err
	}
	w.clients = append(w.clients, clients...)
	ctx, cancel := context.WithCancel(ctx)
	w.streamCancelFuncs = append(w.streamCancelFuncs, cancel)
	s, err := clients[0].openStream(ctx, pb.Watch_Watch_FullMethodName)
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
	w.readerWaitGroup.Go(func() {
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
func (w *watchStreamSet) handleResponse(reply *pb.WatchResponse, list []*watcher) error {
	if reply.Canceled {
		return fmt.Errorf("a watcher was canceled: %s", reply.CancelReason)
	}
	if reply.WatchId < 0 || reply.WatchId >= int64(len(list)) {
		return newBadResponseError("received events for an unknown watcher")
	}
	one := list[reply.WatchId]
	for _, e := range reply.Events {
		if e.Kv.ModRevision <= one.lastEventRev {
			return newBadResponseError("an event was duplicated or out of order")
		}
		if one.expectsOneEventPerRevision && e.Kv.ModRevision != one.lastEventRev+1 {
			return newBadResponseError("an event is missing")
		}
		one.lastEventRev = e.Kv.ModRevision
		if w.onEvent == nil {
			continue
		}
		if err := w.onEvent(one, e); err != nil {
			return err
		}
	}
	w.mu.Lock()
	w.receivedEventCount += int64(len(reply.Events))
	w.mu.Unlock()
	w.signalEventReceived()
	return nil
}

func (w *watchStreamSet) signalEventReceived() {
	select {
	case w.eventReceivedCh <- struct{}{}:
	default:
	}
}

func (w *watchStreamSet) fail(err error) {
	w.mu.Lock()
	if w.failureErr == nil {
		w.failureErr = err
		close(w.failedCh)
	}
	w.mu.Unlock()
	w.run.errorCounter.add(err)
}

// addExpectedEvents adds n to the number of expected events.
func (w *watchStreamSet) addExpectedEvents(n int) {
	w.mu.Lock()
	w.expectedEventCount += int64(n)
	w.mu.Unlock()
}

// waitForExpectedEvents blocks until all expected watch events have arrived. It fails if no event arrives for
// ResponseTimeout. The timeout for the first event is extended by initialDelay.
func (w *watchStreamSet) waitForExpectedEvents(ctx context.Context, initialDelay time.Duration) error {
	timeout := time.NewTimer(initialDelay + w.run.config.ResponseTimeout)
	defer timeout.Stop()
	for {
		w.mu.Lock()
		got := w.receivedEventCount
		want := w.expectedEventCount
		failure := w.failureErr
		w.mu.Unlock()
		switch {
		case failure != nil:
			return nil // Do not return the failure: it was added to the run's error count when it occurred.
		case got > want:
			return newBadResponseError("received %d events, expected %d", got, want)
		case got == want:
			return nil
		}
		select {
		case <-w.eventReceivedCh:
			timeout.Reset(w.run.config.ResponseTimeout)
		case <-w.failedCh:
		case <-timeout.C:
			return newBadResponseError("%d of %d events did not arrive within %v", want-got, want, w.run.config.ResponseTimeout)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// close cancels all streams and waits for their reader goroutines.
func (w *watchStreamSet) close() {
	for _, cancel := range w.streamCancelFuncs {
		cancel()
	}
	w.readerWaitGroup.Wait()
	for _, c := range w.clients {
		_ = c.Close() // Ignore the close error, because the watch stream on this connection has already reported any failure.
	}
}

// timestampedValue returns a value for the key with index i whose first bytes encode age, the time since the
// scenario started. It reuses b's memory.
func (d *dataset) timestampedValue(b []byte, i int, age time.Duration) []byte {
	b = append(b[:0], d.valueForNthWrite(i, 0)...)
	binary.BigEndian.PutUint64(b, uint64(age))
	return b
}

// parseTimestamp verifies a value from timestampedValue and returns its timestamp.
func (d *dataset) parseTimestamp(b []byte, i int) (time.Duration, error) {
	want := d.valueForNthWrite(i, 0)
	if len(b) != len(want) {
		return 0, newBadResponseError("the value of an event does not match what was written")
	}
	return time.Duration(binary.BigEndian.Uint64(b)), verifyBytes("the value of an event", b[minValueSize:], want[minValueSize:])
}
