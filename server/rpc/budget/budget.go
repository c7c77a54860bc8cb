// Package budget bounds the memory of in-flight requests and responses.
//
// A Budget counts the in-flight bytes of all clients. Each RPC holds a Reservation, which grows as the RPC
// reads data and blocks while the Budget is exhausted.
//
// Package rpc uses one Budget for requests and another for responses.
package budget

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// ExemptBytes is the size up to which a request or response needs no reservation, so that small messages
// never wait behind large ones.
const FreeBytes = 16 << 10

// defaultTimeout is the default for Budget.Timeout.
const defaultWait = 3 * time.Second

// Budget bounds the in-flight bytes of all clients together. It is safe for concurrent use.
//
// A connection may hold as much as is free minus a quarter of the limit, and always at least 1/64 of the
// limit. Connections that never release memory therefore leave some for others. Network switches share their
// buffers in the same way (Choudhury and Hahne, Dynamic Queue Length Thresholds, 1998). A single connection
// can reach 3/8 of the limit.
//
// All connections of one keyspace together can reach 7/16 of the limit, so clients that do not read their
// responses stall only their own keyspace. The default keyspace has no such cap, because it is often the only
// keyspace.
//
// If several large responses were built concurrently, they could exhaust the budget before any of them is
// complete. Only the RPC that holds the large-read token may therefore grow freely. The others may each read
// up to 1/64 of the limit, and 1/8 in total. Of that eighth, a tenant keyspace may use only as much as it
// leaves free.
//
// The token holder may block because other RPCs of its keyspace hold memory. After a short delay, an RPC of
// another keyspace may then take the token. Without the delay, many responses would be half built while one
// is being sent, and none could complete.
type Budget struct {
	// Timeout is how long an RPC waits for memory. A large response that is queued for the token waits ten
	// times as long. Timeout may be changed only before the first reservation.
	Wait time.Duration

	limitBytes int64
	// activity is a counter that grows while requests are served, and makes long reads yield to them. If it
	// is nil, reads are not paced.
	served func() uint64

	mu sync.Mutex
	// usedBytes is the sum of bytesByClient. bytesByKeyspace omits the default keyspace. Neither map has zero
	// entries.
	used       int64
	held       map[client]int64
	ofKeyspace map[uint32]int64
	// token is nil while no RPC is reading a large response. partialBytes is what the other RPCs have
	// reserved beyond their first chunk, and is the sum of partialByKeyspace.
	turn    *turn
	begun   int64
	begunOf map[uint32]int64
	// waitingBytes is the total that blocked RPCs have asked for. It never exceeds maxWaitingBytes.
	wanted, maxWanted int64
	freed             chan struct{} // closed when memory is released; nil if no RPC is blocked
}

// New creates a Budget. Blocked RPCs may ask for maxWaitingBytes in total, and further ones are rejected. If
// activity is not nil, long reads are paced while its value keeps changing.
func New(limitBytes, maxWantedBytes int64, served func() uint64) *Budget {
	return &Budget{
		limitBytes: limitBytes, maxWanted: maxWantedBytes, served: served, Wait: defaultWait,
		held: map[client]int64{}, ofKeyspace: map[uint32]int64{}, begunOf: map[uint32]int64{},
	}
}

// MaxReservationBytes returns the most that a single RPC can reserve.
func (b *Budget) LargestBytes() int64 { return b.limitBytes / 8 * 3 }

// UsedBytes returns the sum of all reservations.
func (b *Budget) UsedBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// client identifies a connection and the keyspace that it uses. Keyspace 0 is the default keyspace.
type client struct {
	conn     string
	keyspace uint32
}

// largeReadToken is the exclusive right of one RPC to read a large response.
type turn struct {
	keyspace uint32
	// protectedUntil is the earliest time at which another RPC may take the token.
	safeUntil time.Time
	// preemptible is set while the holder is blocked and an RPC of another keyspace may take the token.
	offered bool
}

// reserve adds n bytes to a reservation. It blocks until memory is available, unless too many bytes are
// already being waited for.
func (b *Budget) reserve(d *Reservation, n int64) error {
	freed, err := b.try(d, n, false)
	if freed == nil {
		return err
	}
	defer b.endWait(n)
	wait := b.Wait
	if d.held > 0 && d.held <= b.limitBytes/64 { // queued for the token behind other RPCs
		wait *= 10
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	offer := b.offerTime(d)
	for freed != nil {
		select {
		case <-freed:
		case <-offer:
			b.offerTurn(d)
		case <-timeout.C:
			return rpctypes.ErrGRPCRequestTooManyRequests
		case <-d.ctx.Done():
			return context.Cause(d.ctx)
		}
		freed, _ = b.try(d, n, true)
	}
	return nil
}

// tryReserve reserves n bytes if possible. Otherwise, it returns a channel that is closed when the caller
// should retry. isRetry is false on the first attempt, which is the only one that can fail.
func (b *Budget) try(d *Reservation, n int64, waits bool) (freed <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	needsTurn := d.held > 0 && (d.held+n > b.limitBytes/64 || !b.mayBegin(d.keyspace, n))
	reads := b.hasTurn(d)
	switch {
	case !b.hasRoom(d.client, n):
		if reads && b.held[d.client] > d.held { // the client has not read an earlier response yet
			b.endReading(d)
		}
	case needsTurn && !reads && !b.mayTakeTurn(d.keyspace):
	default:
		b.add(d.client, n)
		switch {
		case reads:
			b.turn.offered = false
		case needsTurn:
			b.endReading(d)
			d.turn = &turn{keyspace: d.keyspace, safeUntil: time.Now().Add(b.Wait / 10)}
			b.turn = d.turn
		case d.held > 0:
			b.addBegun(d, n)
		}
		d.held += n
		return nil, nil
	}
	if !waits {
		if b.wanted+n > b.maxWanted {
			return nil, rpctypes.ErrGRPCRequestTooManyRequests
		}
		b.wanted += n
	}
	if b.freed == nil {
		b.freed = make(chan struct{})
	}
	return b.freed, nil
}

func (b *Budget) hasRoom(c client, n int64) bool {
	free := b.limitBytes - b.used
	if n > free || b.held[c]+n > max(b.limitBytes/64, free-b.limitBytes/4) {
		return false
	}
	return c.keyspace == 0 || b.ofKeyspace[c.keyspace]+n <= max(b.limitBytes/64, free-b.limitBytes/8)
}

// canReadWithoutToken reports whether an RPC that lacks the token may read n more bytes. The caller holds mu.
func (b *Budget) mayBegin(keyspace uint32, n int64) bool {
	free := b.limitBytes/8 - b.begun
	return n <= free && (keyspace == 0 || b.begunOf[keyspace]+n <= free)
}

// addPartialBytes accounts for bytes read without the token. A negative n releases them. The caller holds mu.
func (b *Budget) addBegun(d *Reservation, n int64) {
	d.begun += n
	b.begun += n
	if b.begunOf[d.keyspace] += n; b.begunOf[d.keyspace] <= 0 {
		delete(b.begunOf, d.keyspace)
	}
}

// holdsToken reports whether the reservation holds the large-read token. The caller holds mu.
func (b *Budget) hasTurn(d *Reservation) bool { return d.turn != nil && d.turn == b.turn }

// canTakeToken reports whether an RPC of the given keyspace can take the token now. The caller holds mu.
func (b *Budget) mayTakeTurn(keyspace uint32) bool {
	return b.turn == nil || b.turn.offered && b.turn.keyspace != keyspace
}

// preemptionTimer returns a channel that fires when a blocked token holder must make its token preemptible.
// It returns nil if the reservation does not hold the token.
func (b *Budget) offerTime(d *Reservation) <-chan time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.hasTurn(d) {
		return nil
	}
	return time.After(time.Until(d.turn.safeUntil))
}

// allowPreemption lets other keyspaces take the token from a blocked holder, provided that other RPCs of the
// holder's keyspace hold memory.
func (b *Budget) offerTurn(d *Reservation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hasTurn(d) && b.ofKeyspace[d.keyspace] > d.held {
		b.turn.offered = true
		b.wake()
	}
}

// finishReading releases the token and the reservation's share of partialBytes. The caller holds mu.
func (b *Budget) endReading(d *Reservation) {
	if b.hasTurn(d) {
		b.turn = nil
	} else if d.begun == 0 {
		return
	}
	b.addBegun(d, -d.begun)
	b.wake()
}

// wake makes all blocked RPCs retry. The caller holds mu.
func (b *Budget) wake() {
	if b.freed != nil {
		close(b.freed)
		b.freed = nil
	}
}

func (b *Budget) endWait(n int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wanted -= n
}

// add accounts for n bytes without checking any limit. A negative n releases bytes. The caller holds mu.
func (b *Budget) add(c client, n int64) {
	b.used += n
	if b.held[c] += n; b.held[c] <= 0 {
		delete(b.held, c)
	}
	if c.keyspace != 0 {
		if b.ofKeyspace[c.keyspace] += n; b.ofKeyspace[c.keyspace] <= 0 {
			delete(b.ofKeyspace, c.keyspace)
		}
	}
	if n < 0 {
		b.wake()
	}
}
