package differential

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
)

// watches holds the watch streams of one server, one per user.
type watches struct {
	streams map[string]*watchStream
}

// watchStream receives the responses on a watch stream, and groups them by watcher.
type watchStream struct {
	stream pb.Watch_WatchClient
	cancel context.CancelFunc
	done   chan struct{} // closed when the stream has ended
	// created receives the responses to create requests.
	created chan *pb.WatchResponse

	mu       sync.Mutex
	received sync.Cond // signaled after each response
	logs     map[int64]*watchLog
	// progress is the latest response to a progress request.
	progress *pb.WatchResponse
	err      error
}

// watchLog is what one watcher has received since its log was last taken.
type watchLog struct {
	events   []*mvccpb.Event
	canceled *pb.WatchResponse
}

// open returns a user's stream, opening it if necessary.
func (w *watches) open(ctx context.Context, s *server, user string) (*watchStream, error) {
	if ws := w.streams[user]; ws != nil {
		return ws, nil
	}
	ctx, cancel := context.WithCancel(s.withToken(ctx, user))
	stream, err := pb.NewWatchClient(s.conn).Watch(ctx)
	if err != nil {
		cancel()
		return nil, err
	}
	ws := &watchStream{
		stream: stream, cancel: cancel, done: make(chan struct{}),
		created: make(chan *pb.WatchResponse, 1), logs: map[int64]*watchLog{},
	}
	ws.received.L = &ws.mu
	if w.streams == nil {
		w.streams = map[string]*watchStream{}
	}
	w.streams[user] = ws
	go ws.receive()
	return ws, nil
}

func (ws *watchStream) receive() {
	defer close(ws.done)
	for {
		r, err := ws.stream.Recv()
		ws.mu.Lock()
		if err == nil {
			err = ws.record(r)
		}
		ws.err = err
		ws.received.Broadcast()
		ws.mu.Unlock()
		if err != nil {
			return
		}
		if r.Created {
			ws.created <- r
		}
	}
}

// progressID is the watch ID in responses to progress requests.
const progressID = -1

// record adds a response to its watcher's log. The caller must hold mu.
func (ws *watchStream) record(r *pb.WatchResponse) error {
	if r.WatchId == progressID {
		if !r.Created {
			ws.progress = r
		}
		return nil
	}
	if r.Created {
		ws.logs[r.WatchId] = &watchLog{}
	}
	log := ws.logs[r.WatchId]
	if log == nil {
		return fmt.Errorf("response for a watcher that there is not: %v", r)
	}
	if r.Canceled {
		log.canceled = r
	}
	for _, ev := range r.Events {
		if n := len(log.events); n > 0 && log.events[n-1].Kv.ModRevision > ev.Kv.ModRevision {
			return fmt.Errorf("watcher %d: revision %d after %d", r.WatchId, ev.Kv.ModRevision, log.events[n-1].Kv.ModRevision)
		}
		if ev.Kv.ModRevision > r.Header.Revision {
			return fmt.Errorf("watcher %d: an event of revision %d in a response of %d", r.WatchId, ev.Kv.ModRevision, r.Header.Revision)
		}
		log.events = append(log.events, ev)
	}
	return nil
}

// errStuck reports a response that did not arrive in time.
var errStuck = errors.New("did not come")

func isStuck(err error) bool {
	return errors.Is(err, errStuck) || status.Code(err) == codes.DeadlineExceeded
}

// await waits until ready returns true. ready is called with mu held.
func (ws *watchStream) await(what string, ready func() bool) error {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	late := false
	timer := time.AfterFunc(callTimeout, func() {
		ws.mu.Lock()
		late = true
		ws.received.Broadcast()
		ws.mu.Unlock()
	})
	defer timer.Stop()
	for !ready() {
		switch {
		case ws.err != nil:
			return ws.err
		case late:
			return fmt.Errorf("%s %w", what, errStuck)
		}
		ws.received.Wait()
	}
	return nil
}

// take waits until a watcher's log satisfies wanted, and then returns and resets the log.
func (ws *watchStream) take(id int64, wanted func(*watchLog) bool) (log *watchLog, err error) {
	err = ws.await(fmt.Sprintf("what watcher %d waits for", id), func() bool {
		if log = ws.logs[id]; log == nil || !wanted(log) {
			return false
		}
		ws.logs[id] = &watchLog{}
		return true
	})
	return log, err
}

// createWatch is a step that creates a watcher on its user's stream.
type createWatch struct {
	as      string
	request *pb.WatchCreateRequest
}

func (c createWatch) String() string {
	return fmt.Sprintf("watch as %q: %s", c.as, prototext.MarshalOptions{}.Format(c.request))
}

func (c createWatch) play(ctx context.Context, s *server) result {
	ws, err := s.watches.open(context.WithoutCancel(ctx), s, c.as)
	if err != nil {
		return result{err: err}
	}
	r := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: c.request}}
	if err := ws.stream.Send(r); err != nil {
		return result{err: err}
	}
	select {
	case created := <-ws.created:
		normalizeHeader(created.Header)
		return result{messages: []proto.Message{created}}
	case <-ws.done:
		return result{err: ws.err}
	case <-time.After(callTimeout):
		return result{err: errStuck}
	}
}

// cancelWatch is a step that cancels an existing watcher.
type cancelWatch struct {
	as string
	id int64
}

func (c cancelWatch) String() string { return fmt.Sprintf("cancel watcher %d of %q", c.id, c.as) }

func (c cancelWatch) play(_ context.Context, s *server) result {
	ws := s.watches.streams[c.as]
	r := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: c.id}}}
	if err := ws.stream.Send(r); err != nil {
		return result{err: err}
	}
	log, err := ws.take(c.id, func(l *watchLog) bool { return l.canceled != nil })
	if err != nil {
		return result{err: err}
	}
	normalizeHeader(log.canceled.Header)
	return result{messages: []proto.Message{log.canceled}}
}

// requestProgress is a step that sends progress requests on a stream until its watchers have reached rev.
// There is no response while a watcher is unsynced.
type requestProgress struct {
	as  string
	rev int64
}

func (p requestProgress) String() string {
	return fmt.Sprintf("progress of the watchers of %q to revision %d", p.as, p.rev)
}

func (p requestProgress) play(_ context.Context, s *server) result {
	ws := s.watches.streams[p.as]
	stop, asked := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(asked)
		r := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}
		for ws.stream.Send(r) == nil {
			select {
			case <-stop:
				return
			case <-time.After(50 * time.Millisecond): // Retry.
			}
		}
	}()
	var got *pb.WatchResponse
	err := ws.await("progress", func() bool {
		got = ws.progress
		return got != nil && got.Header.Revision >= p.rev
	})
	close(stop)
	<-asked
	if err != nil {
		return result{err: err}
	}
	normalizeHeader(got.Header)
	return result{messages: []proto.Message{got}}
}

// expectEvents is a step that waits until a watcher has received a number of events and, if canceled is set,
// was canceled.
type expectEvents struct {
	as       string
	id       int64
	events   int
	canceled bool
	// ignorePrevKV excludes previous values from the comparison. etcd may send historical events without
	// them, because it starts to catch a watcher up before it records that they were requested.
	ignorePrevKV bool
}

func (e expectEvents) String() string {
	return fmt.Sprintf("events of watcher %d of %q: %d, cancelled %v", e.id, e.as, e.events, e.canceled)
}

func (e expectEvents) play(_ context.Context, s *server) result {
	log, err := s.watches.streams[e.as].take(e.id, func(l *watchLog) bool {
		return len(l.events) >= e.events && (l.canceled != nil || !e.canceled)
	})
	if err != nil {
		return result{err: err}
	}
	if e.ignorePrevKV {
		for _, ev := range log.events {
			ev.PrevKv = nil
		}
	}
	got := &pb.WatchResponse{WatchId: e.id, Events: log.events}
	if c := log.canceled; c != nil {
		got.Header, got.Canceled, got.CancelReason, got.CompactRevision = c.Header, true, c.CancelReason, c.CompactRevision
		normalizeHeader(got.Header)
	}
	return result{messages: []proto.Message{got}}
}

// witness is the user of a permanent watcher of all keys, which provides the reference history.
const witness = "witness"

// catchUp is a step that waits until the witness has seen a revision.
type catchUp struct{ rev int64 }

func (c catchUp) String() string { return fmt.Sprintf("all events up to revision %d", c.rev) }

func (c catchUp) play(_ context.Context, s *server) result {
	log, err := s.watches.streams[witness].take(0, func(l *watchLog) bool {
		return len(l.events) > 0 && l.events[len(l.events)-1].Kv.ModRevision >= c.rev
	})
	if err != nil {
		return result{err: err}
	}
	return result{messages: []proto.Message{&pb.WatchResponse{Events: log.events}}}
}

// mayRevokeWatchPermission reports whether a step may revoke the permission for an existing watch. MetaStore
// then cancels the watch, but etcd does not.
func mayRevokeWatchPermission(s step) bool {
	c, ok := s.(call)
	if !ok {
		return false
	}
	switch c.method {
	case pb.Auth_UserDelete_FullMethodName, pb.Auth_UserChangePassword_FullMethodName, pb.Auth_UserRevokeRole_FullMethodName,
		pb.Auth_RoleDelete_FullMethodName, pb.Auth_RoleRevokePermission_FullMethodName, pb.Auth_RoleGrantPermission_FullMethodName:
		return true
	}
	return false
}

// closeWatches is a step that closes all watch streams. If nonRootOnly is set, it closes only those of users
// who may lose permissions.
type closeWatches struct{ nonRootOnly bool }

func (c closeWatches) String() string {
	return fmt.Sprintf("close the watch streams (non-root only: %v)", c.nonRootOnly)
}

func (c closeWatches) affects(user string) bool {
	return !c.nonRootOnly || user != "root" && user != witness
}

func (c closeWatches) play(_ context.Context, s *server) result {
	for user, ws := range s.watches.streams {
		if !c.affects(user) {
			continue
		}
		ws.cancel()
		<-ws.done
		delete(s.watches.streams, user)
	}
	return result{}
}
