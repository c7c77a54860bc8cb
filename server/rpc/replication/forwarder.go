package replication

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/connectivity"

	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// reconnectInterval is the minimum time between two failed attempts to connect for forwarding.
const reconnectInterval = 200 * time.Millisecond

// forwarder holds the connection over which this member forwards the requests for one replica.
type forwarder struct {
	mu      sync.Mutex
	current *connection
	// connecting is closed when the attempt in progress has ended. It is nil if there is none.
	connecting chan struct{}
	// err is the result of the last attempt, which ended at endedAt.
	err     error
	endedAt time.Time

	// outdatedUsers is set while renewals are authorized with users and roles that the source has changed.
	outdatedUsers atomic.Pointer[outdatedUsers]
}

func (m *Manager) forwarderFor(k keyspace) *forwarder {
	f, ok := m.forwarders.Load(k.id())
	if !ok {
		f, _ = m.forwarders.LoadOrStore(k.id(), new(forwarder))
	}
	return f.(*forwarder)
}

func (m *Manager) closeForwardersExcept(replicas map[state.KeyspaceID]bool) {
	m.forwarders.Range(func(id, f any) bool {
		if !replicas[id.(state.KeyspaceID)] && f.(*forwarder).close() {
			m.forwarders.Delete(id)
		}
		return true
	})
}

// close closes the current connection after a delay that lets its requests finish. It reports whether the
// forwarder is idle.
func (f *forwarder) close() (isIdle bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closeLocked()
	return f.connecting == nil
}

func (f *forwarder) closeLocked() {
	if f.current != nil {
		time.AfterFunc(requestTimeout, f.current.close)
		f.current = nil
	}
}

// connection returns a usable connection, and connects if there is none. Concurrent callers share one attempt.
// If ctx ends during an attempt, it returns the error of the previous one.
func (f *forwarder) connection(ctx context.Context, m *Manager, k keyspace, r *state.Replication) (*connection, error) {
	config, err := m.sourceConfig(r)
	if err != nil {
		return nil, err
	}
	for {
		f.mu.Lock()
		if c := f.current; c != nil && !c.isAbandoned.Load() && c.conn.GetState() == connectivity.Ready && isSameSource(c.config, config) {
			f.mu.Unlock()
			return c, nil
		}
		isBackingOff := f.connecting != nil || time.Since(f.endedAt) < reconnectInterval
		if err := f.err; err != nil && isBackingOff {
			f.mu.Unlock()
			return nil, err
		}
		if f.connecting == nil {
			f.closeLocked()
			f.connecting = make(chan struct{})
			go f.connect(m, k, r)
		}
		connecting := f.connecting
		previous := f.err
		f.mu.Unlock()
		select {
		case <-connecting:
		case <-ctx.Done():
			return nil, cmp.Or(previous, fmt.Errorf("connect to the source: %w", ctx.Err()))
		}
	}
}

// connect does not use the context of a request, because others wait for the result too.
func (f *forwarder) connect(m *Manager, k keyspace, r *state.Replication) {
	src, err := m.connect(m.lifetime, k, r)
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		unregister := context.AfterFunc(m.lifetime, src.close)
		context.AfterFunc(src.lifetime, func() { unregister() })
		f.current = &connection{source: src}
	}
	close(f.connecting)
	f.connecting = nil
	f.err = err
	f.endedAt = time.Now()
}

// connection is a connection to a source that the requests of many clients share.
type connection struct {
	*source
	isAbandoned atomic.Bool
	// readMu is held while a revisionRead is in flight.
	readMu sync.Mutex
	// nextRead is the read that new callers of sharedRevision join, or nil.
	nextRead atomic.Pointer[revisionRead]
	// lastAuthStatus is the latest result of authStatusReads, or nil.
	lastAuthStatus  atomic.Pointer[authStatus]
	authStatusReads singleflight.Group
}

// revisionRead is one call of source.revision. Its other fields are valid once done is closed.
type revisionRead struct {
	done chan struct{}
	rev  int64
	err  error
}

// abandon makes later requests use a new connection, possibly to another member.
func (c *connection) abandon() { c.isAbandoned.Store(true) }

// sharedRevision is like revision, but all calls that arrive during one request share the next.
func (c *connection) sharedRevision(ctx context.Context) (int64, error) {
	r := c.nextRead.Load()
	for ; r == nil; r = c.nextRead.Load() {
		next := &revisionRead{done: make(chan struct{})}
		if c.nextRead.CompareAndSwap(nil, next) {
			go c.read(next)
			r = next
			break
		}
	}
	select {
	case <-r.done:
		return r.rev, r.err
	case <-ctx.Done():
		return 0, rpcerr.ToGRPC(ctx.Err())
	}
}

func (c *connection) read(r *revisionRead) {
	c.readMu.Lock()
	defer c.readMu.Unlock()
	c.nextRead.Store(nil) // a later caller must not get the result of a read that began before its call
	r.rev, r.err = c.revision(context.Background())
	close(r.done)
}
