// Package budget bounds the memory of in-flight requests and responses.
//
// A Budget counts the in-flight bytes of all clients. Each RPC holds a Reservation, which grows as the RPC
// reads data and blocks while the Budget is exhausted.
//
// Package service uses one Budget for requests and another for responses.
package budget

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/sys/goheap"
	"metastore.io/metastore/server/sys/pace"
)

// MaxBudgetExemptBytes is the size of the largest request or response that is exempt from the memory
// budget. The exemption ensures that small messages never wait behind large ones.
const MaxBudgetExemptBytes = 16 << 10

// defaultWaitTimeout is the default for Budget.WaitTimeout.
const defaultWaitTimeout = 3 * time.Second

// queuedWaitFactor multiplies Budget.WaitTimeout for an RPC that may be queued behind several large responses.
const queuedWaitFactor = 10

// Budget limits the total memory of the in-flight requests or responses of all clients. It is safe for
// concurrent use.
//
// A connection may hold as much as is free minus a quarter of the limit, and always at least 1/64 of the
// limit. Connections that never release memory therefore leave some for others. Network switches share their
// buffers in the same way (Choudhury and Hahne, Dynamic Queue Length Thresholds, 1998). A single connection
// can reach 3/8 of the limit that way.
//
// A connection may be a proxy's, and carry many clients. An RPC that needs at most 1/64 of the limit may
// therefore exceed its connection's share while 3/8 of the limit stay free, so that it does not wait for the
// large responses of slow clients.
//
// All connections of one keyspace together can reach 7/16 of the limit, so clients that do not read their
// responses stall only their own keyspace. The default keyspace has no such cap, because it is often the only
// keyspace.
//
// If several large responses were built concurrently, they could exhaust the budget before any of them is
// complete. Only the RPC that holds the single largeResponsePermit may therefore grow its reservation freely.
// Each other RPC may reserve up to 1/64 of the limit, and together they share a pool of 1/8 of the limit. A
// tenant keyspace may use only as much of that pool as remains free.
//
// The permit holder may block because other RPCs of its keyspace hold memory. After a short delay, an RPC of
// another keyspace may then take the permit. Without the delay, many responses would be half built while one
// is being sent, and none could complete.
type Budget struct {
	// WaitTimeout is how long an RPC waits for memory. Large responses are built one at a time, so an RPC
	// that is queued behind other large responses waits ten times as long. WaitTimeout may be changed only
	// before the first reservation.
	WaitTimeout time.Duration
	// OversizedSendTimeout is how long a client may take to read an oversized response while others are queued
	// (see ReadOversized). It may be changed only before the first reservation.
	OversizedSendTimeout time.Duration

	limitBytes int64
	// newPacer creates the Pacer of a long read. If it is nil, reads never pause.
	newPacer func() *pace.Pacer
	// isHeapExhausted is goheap.IsExhausted, except in tests.
	isHeapExhausted func() bool

	mu sync.Mutex
	// usedBytes is the total of all reservations, which equals the sum of bytesByClient.
	usedBytes int64
	// bytesByClient holds the reserved bytes of each connection and keyspace. It has no zero entries.
	bytesByClient map[clientKey]int64
	// bytesByKeyspace holds the reserved bytes of each keyspace except the default one. It has no zero entries.
	bytesByKeyspace map[uint32]int64
	// largeResponsePermit belongs to the one RPC that may currently build a large response. It is nil if
	// there is no such RPC.
	largeResponsePermit *largeResponsePermit
	// bytesReservedWithoutPermit is the memory of the responses that are being built without
	// largeResponsePermit. The first amount that each RPC reserves is not counted.
	bytesReservedWithoutPermit int64
	// bytesWithoutPermitByKeyspace breaks bytesReservedWithoutPermit down by keyspace ID.
	bytesWithoutPermitByKeyspace map[uint32]int64
	// awaitedBytes is the total memory that blocked RPCs are waiting for. It never exceeds maxAwaitedBytes.
	awaitedBytes, maxAwaitedBytes int64
	memoryFreedCh                 chan struct{} // closed when memory is released; nil if no RPC is blocked
	// oversizedQueue holds the oversized responses. The first is being built or sent, and does not count
	// toward usedBytes. The others hold no memory.
	oversizedQueue []*oversizedResponse
}

// New creates a Budget of limitBytes. maxAwaitedBytes limits the total memory that blocked RPCs may wait for;
// further RPCs are rejected. newPacer, which may be nil, makes long reads yield to other requests.
func New(limitBytes, maxAwaitedBytes int64, newPacer func() *pace.Pacer) *Budget {
	return &Budget{
		limitBytes: limitBytes, maxAwaitedBytes: maxAwaitedBytes, newPacer: newPacer,
		WaitTimeout: defaultWaitTimeout, OversizedSendTimeout: defaultOversizedSendTimeout, isHeapExhausted: goheap.IsExhausted,
		bytesByClient: map[clientKey]int64{}, bytesByKeyspace: map[uint32]int64{}, bytesWithoutPermitByKeyspace: map[uint32]int64{},
	}
}

// MaxReservationBytes returns the most that a single RPC can reserve.
func (b *Budget) MaxReservationBytes() int64 { return b.limitBytes / 8 * 3 }

// UsedBytes returns the sum of all reservations.
func (b *Budget) UsedBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.usedBytes
}

// clientKey identifies a connection and the keyspace that it uses. Keyspace 0 is the default keyspace.
type clientKey struct {
	remoteAddr string
	keyspaceID uint32
}

// largeResponsePermit is the exclusive right to build a large response. Only one RPC holds it at a time,
// because several half-built responses could otherwise exhaust the memory budget.
type largeResponsePermit struct {
	holderKeyspaceID uint32
	// preemptibleAfter is the earliest time at which another RPC may take the permit from its holder.
	preemptibleAfter time.Time
	// isPreemptible is set if an RPC of another keyspace may take the permit, because its holder is blocked
	// waiting for memory.
	isPreemptible bool
}

// reserveBytes adds n bytes to a reservation, and blocks until that memory is available. It fails instead of
// blocking if the total that blocked RPCs are waiting for would exceed maxAwaitedBytes.
func (b *Budget) reserveBytes(d *Reservation, n int64) error {
	freed, err := b.tryReserveBytes(d, n, false)
	if freed == nil {
		return err
	}
	defer b.subtractAwaitedBytes(n)
	wait := b.WaitTimeout
	// Large responses are built one at a time, and this RPC may be queued behind several others.
	if d.heldBytes > 0 && d.heldBytes <= b.limitBytes/64 {
		wait *= queuedWaitFactor
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	preempt := b.permitPreemptionTimer(d)
	for freed != nil {
		select {
		case <-freed:
		case <-preempt:
			b.allowPermitPreemption(d)
		case <-timeout.C:
			return rpctypes.ErrGRPCRequestTooManyRequests
		case <-d.ctx.Done():
			return context.Cause(d.ctx)
		}
		freed, _ = b.tryReserveBytes(d, n, true)
	}
	return nil
}

// tryReserveBytes reserves n bytes if possible. Otherwise, it returns a channel that is closed when the
// caller should retry. The first attempt (isRetry is false) returns an error if too many bytes are already
// being waited for; retries never return an error.
func (b *Budget) tryReserveBytes(d *Reservation, n int64, isRetry bool) (freed <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	needsPermit := false
	if d.heldBytes > 0 {
		isLarge := d.heldBytes+n > b.limitBytes/64
		needsPermit = isLarge || !b.canReserveWithoutPermit(d.keyspaceID, n)
	}
	hasPermit := b.holdsLargeResponsePermit(d)
	switch {
	case !b.fitsClientLimits(d, n):
		// The client has not read an earlier response yet, so this RPC must wait for memory. Give up the
		// permit, so that another RPC can build a large response in the meantime.
		if hasPermit && b.bytesByClient[d.clientKey] > d.heldBytes {
			b.finishBuildingResponse(d)
		}
	case needsPermit && !hasPermit && !b.canTakeLargeResponsePermit(d.keyspaceID):
	default:
		b.addUsedBytes(d.clientKey, n)
		switch {
		case hasPermit:
			b.largeResponsePermit.isPreemptible = false
		case needsPermit:
			b.finishBuildingResponse(d)
			d.largeResponsePermit = &largeResponsePermit{
				holderKeyspaceID: d.keyspaceID, preemptibleAfter: time.Now().Add(b.WaitTimeout / 10),
			}
			b.largeResponsePermit = d.largeResponsePermit
		case d.heldBytes > 0:
			b.addBytesWithoutPermit(d, n)
		}
		d.heldBytes += n
		return nil, nil
	}
	if !isRetry {
		if b.awaitedBytes+n > b.maxAwaitedBytes {
			return nil, rpctypes.ErrGRPCRequestTooManyRequests
		}
		b.awaitedBytes += n
	}
	if b.memoryFreedCh == nil {
		b.memoryFreedCh = make(chan struct{})
	}
	return b.memoryFreedCh, nil
}

// fitsClientLimits reports whether d's connection and keyspace may hold n more bytes. The caller holds mu.
func (b *Budget) fitsClientLimits(d *Reservation, n int64) bool {
	c := d.clientKey
	free := b.limitBytes - b.usedBytes
	fitsConnShare := b.bytesByClient[c]+n <= max(b.limitBytes/64, free-b.limitBytes/4)
	mayExceedConnShare := d.heldBytes+n <= b.limitBytes/64 && free-n >= b.limitBytes/8*3
	fitsConnLimit := fitsConnShare || mayExceedConnShare
	if n > free || !fitsConnLimit {
		return false
	}
	return c.keyspaceID == 0 || b.bytesByKeyspace[c.keyspaceID]+n <= max(b.limitBytes/64, free-b.limitBytes/8)
}

// canReserveWithoutPermit reports whether an RPC may reserve n more bytes without acquiring
// largeResponsePermit, the exclusive right to build a large response. The caller holds mu.
func (b *Budget) canReserveWithoutPermit(keyspace uint32, n int64) bool {
	free := b.limitBytes/8 - b.bytesReservedWithoutPermit
	if n > free {
		return false
	}
	return keyspace == 0 || b.bytesWithoutPermitByKeyspace[keyspace]+n <= free
}

// addBytesWithoutPermit counts n bytes that an RPC reserved without holding largeResponsePermit, the
// exclusive right to build a large response. A negative n releases bytes. The caller holds mu.
func (b *Budget) addBytesWithoutPermit(d *Reservation, n int64) {
	d.bytesReservedWithoutPermit += n
	b.bytesReservedWithoutPermit += n
	if b.bytesWithoutPermitByKeyspace[d.keyspaceID] += n; b.bytesWithoutPermitByKeyspace[d.keyspaceID] <= 0 {
		delete(b.bytesWithoutPermitByKeyspace, d.keyspaceID)
	}
}

// holdsLargeResponsePermit reports whether d belongs to the one RPC that may currently build a large response. The
// caller holds mu.
func (b *Budget) holdsLargeResponsePermit(d *Reservation) bool {
	return d.largeResponsePermit != nil && d.largeResponsePermit == b.largeResponsePermit
}

// canTakeLargeResponsePermit reports whether an RPC of the given keyspace can acquire the exclusive right to build
// a large response now. The caller holds mu.
func (b *Budget) canTakeLargeResponsePermit(keyspace uint32) bool {
	if b.largeResponsePermit == nil {
		return true
	}
	return b.largeResponsePermit.isPreemptible && b.largeResponsePermit.holderKeyspaceID != keyspace
}

// permitPreemptionTimer returns a channel that fires when the blocked RPC d has held largeResponsePermit so
// long that another keyspace may take the permit. It returns nil if d does not hold the permit.
func (b *Budget) permitPreemptionTimer(d *Reservation) <-chan time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.holdsLargeResponsePermit(d) {
		return nil
	}
	return time.After(time.Until(d.largeResponsePermit.preemptibleAfter))
}

// allowPermitPreemption lets an RPC of another keyspace take largeResponsePermit from the blocked RPC d, if
// other RPCs of d's keyspace hold memory. A keyspace that has used up its own share of the budget thus cannot
// stall other keyspaces.
func (b *Budget) allowPermitPreemption(d *Reservation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.holdsLargeResponsePermit(d) && b.bytesByKeyspace[d.keyspaceID] > d.heldBytes {
		b.largeResponsePermit.isPreemptible = true
		b.wakeBlockedRPCs()
	}
}

// finishBuildingResponse records that the RPC d has stopped building its response, and wakes the RPCs that
// wait to build theirs. It releases largeResponsePermit if d holds it, and subtracts d's bytes from
// bytesReservedWithoutPermit. The caller holds mu.
func (b *Budget) finishBuildingResponse(d *Reservation) {
	if b.holdsLargeResponsePermit(d) {
		b.largeResponsePermit = nil
	} else if d.bytesReservedWithoutPermit == 0 {
		return
	}
	b.addBytesWithoutPermit(d, -d.bytesReservedWithoutPermit)
	b.wakeBlockedRPCs()
}

// wakeBlockedRPCs makes all blocked RPCs retry. The caller holds mu.
func (b *Budget) wakeBlockedRPCs() {
	if b.memoryFreedCh != nil {
		close(b.memoryFreedCh)
		b.memoryFreedCh = nil
	}
}

func (b *Budget) subtractAwaitedBytes(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.awaitedBytes -= n
}

// addUsedBytes accounts for n bytes without checking any limit. A negative n releases bytes. The caller holds mu.
func (b *Budget) addUsedBytes(c clientKey, n int64) {
	b.usedBytes += n
	if b.bytesByClient[c] += n; b.bytesByClient[c] <= 0 {
		delete(b.bytesByClient, c)
	}
	if c.keyspaceID != 0 {
		if b.bytesByKeyspace[c.keyspaceID] += n; b.bytesByKeyspace[c.keyspaceID] <= 0 {
			delete(b.bytesByKeyspace, c.keyspaceID)
		}
	}
	if n < 0 {
		b.wakeBlockedRPCs()
	}
}
