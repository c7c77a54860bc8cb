// Package budget bounds the memory of requests and responses.
//
// A Budget counts the bytes that are under way for all clients together. Each call has a
// Reservation of the Budget, which grows while the call reads. If there is no room, the call waits.
//
// rpc has a Budget for requests and another one for responses.
package budget

import (
	"context"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
)

// FreeBytes is the size up to which requests and responses need no budget. So small ones never wait
// for large ones.
const FreeBytes = 16 << 10

// defaultWait is how long a call waits for room.
const defaultWait = 3 * time.Second

// Budget bounds the bytes that are under way for all clients together. Each connection may hold as
// much as is free, less a quarter of the limit. It may always hold a 64th of the limit. So
// connections that give nothing back leave room for others. Network switches share their buffers in
// this way (Choudhury and Hahne, Dynamic Queue Length Thresholds, 1998). A single connection gets
// 3/8 of the limit.
//
// All connections of one keyspace together get at most 7/16 of the limit. So many clients that do not
// read their answers hold up their own keyspace only. The default keyspace has no such limit, since it
// is often the only one.
//
// If several large answers were read at the same time, they could fill the budget before any of them
// is complete. So one at a time has the turn. The others read up to a 64th of the limit each, and an
// eighth together. Of this eighth, a keyspace other than the default one may use as much as it leaves free.
//
// The call with the turn may have to wait for room while other calls of its keyspace hold some. After a
// moment, a call of another keyspace may then take the turn. If it could do so at once, many answers
// would be half read while one is being sent, and none of them could be completed.
//
// All methods may run concurrently.
type Budget struct {
	// Wait is how long a call waits for room. A large answer whose turn has not come waits ten times as
	// long. Wait may be changed before the first call.
	Wait time.Duration

	limitBytes int64
	// served counts requests, so that long reads make way for them; nil: they don't.
	served func() uint64

	mu sync.Mutex
	// used is the sum of held, which has the clients that hold something. ofKeyspace has the
	// keyspaces that hold something, without the default one.
	used       int64
	held       map[client]int64
	ofKeyspace map[uint32]int64
	// turn is nil while no call reads a large answer. begun is what the other calls have read since
	// their first piece. It is the sum of begunOf, which has the keyspaces with such calls.
	turn    *turn
	begun   int64
	begunOf map[uint32]int64
	// wanted are the bytes that calls wait for. Invariant: at most maxWanted.
	wanted, maxWanted int64
	freed             chan struct{} // closed when there is more room; nil when nobody waits
}

// New makes a Budget. Calls can wait for up to maxWantedBytes together, and others are refused. If
// served is set, it grows while others are served, and long reads make way for them.
func New(limitBytes, maxWantedBytes int64, served func() uint64) *Budget {
	return &Budget{
		limitBytes: limitBytes, maxWanted: maxWantedBytes, served: served, Wait: defaultWait,
		held: map[client]int64{}, ofKeyspace: map[uint32]int64{}, begunOf: map[uint32]int64{},
	}
}

// LargestBytes is the most that a single call can reserve.
func (b *Budget) LargestBytes() int64 { return b.limitBytes / 8 * 3 }

// UsedBytes is the sum of all reservations.
func (b *Budget) UsedBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// client is a connection, and the keyspace that it uses. 0 is the default one.
type client struct {
	conn     string
	keyspace uint32
}

// turn is the right of one call to read a large answer.
type turn struct {
	keyspace uint32
	// safeUntil is the time before which no other call takes the turn.
	safeUntil time.Time
	// offered: the call waits for room, and a call of another keyspace may take the turn.
	offered bool
}

// reserve takes more bytes for a call. It waits for room, unless too many bytes are waited for
// already.
func (b *Budget) reserve(d *Reservation, n int64) error {
	freed, err := b.try(d, n, false)
	if freed == nil {
		return err
	}
	defer b.endWait(n)
	wait := b.Wait
	if d.held > 0 && d.held <= b.limitBytes/64 { // others have the turn first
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

// try takes bytes if there is room. If not, it returns a channel that is closed when the caller
// should try again. waits: it is not the caller's first try. Only the first one can fail.
func (b *Budget) try(d *Reservation, n int64, waits bool) (freed <-chan struct{}, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	needsTurn := d.held > 0 && (d.held+n > b.limitBytes/64 || !b.mayBegin(d.keyspace, n))
	reads := b.hasTurn(d)
	switch {
	case !b.hasRoom(d.client, n):
		if reads && b.held[d.client] > d.held { // the client has not taken another answer yet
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

// mayBegin tells whether a call without the turn may read n more bytes. The caller holds mu.
func (b *Budget) mayBegin(keyspace uint32, n int64) bool {
	free := b.limitBytes/8 - b.begun
	return n <= free && (keyspace == 0 || b.begunOf[keyspace]+n <= free)
}

// addBegun counts what a call reads without the turn. A negative n gives bytes back. The caller holds mu.
func (b *Budget) addBegun(d *Reservation, n int64) {
	d.begun += n
	b.begun += n
	if b.begunOf[d.keyspace] += n; b.begunOf[d.keyspace] <= 0 {
		delete(b.begunOf, d.keyspace)
	}
}

// hasTurn tells whether it is the call's turn. The caller holds mu.
func (b *Budget) hasTurn(d *Reservation) bool { return d.turn != nil && d.turn == b.turn }

// mayTakeTurn tells whether a call of a keyspace can get the turn now. The caller holds mu.
func (b *Budget) mayTakeTurn(keyspace uint32) bool {
	return b.turn == nil || b.turn.offered && b.turn.keyspace != keyspace
}

// offerTime says when a waiting call has to offer its turn. It is nil if the call does not have the turn.
func (b *Budget) offerTime(d *Reservation) <-chan time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.hasTurn(d) {
		return nil
	}
	return time.After(time.Until(d.turn.safeUntil))
}

// offerTurn lets other keyspaces take the turn of a waiting call, if other calls of its own keyspace hold room.
func (b *Budget) offerTurn(d *Reservation) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hasTurn(d) && b.ofKeyspace[d.keyspace] > d.held {
		b.turn.offered = true
		b.wake()
	}
}

// endReading gives back the turn and what the call has begun to read. The caller holds mu.
func (b *Budget) endReading(d *Reservation) {
	if b.hasTurn(d) {
		b.turn = nil
	} else if d.begun == 0 {
		return
	}
	b.addBegun(d, -d.begun)
	b.wake()
}

// wake lets those who wait try again. The caller holds mu.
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

// add counts bytes, even if there is no room for them. A negative n gives bytes back. The caller
// holds mu.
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
