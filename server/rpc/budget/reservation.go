package budget

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// unpacedBytes is how much a call reads without pauses.
	unpacedBytes = 1 << 20
	// ReadShare is how much of its time a longer read may take while others are served. Without
	// pauses, a control plane that starts with 160 MB of objects makes others' writes wait four
	// times as long (p99).
	ReadShare = 0.5
)

// Reservation is the part of a Budget that one call holds. Any goroutine may call Release, also more
// than once. All other methods belong to one goroutine.
type Reservation struct {
	b   *Budget
	ctx context.Context // the reservation lives as long as the call
	client
	// size is the sum that Grow was told. Up to FreeBytes, nothing is reserved.
	size int64
	// reserved: there may be something to release.
	reserved bool
	// pacer is nil until the size is above unpacedBytes.
	pacer *pace.Pacer
	// held, begun and turn are guarded by b.mu. begun is the call's part of b.begun. turn is the last one
	// that the call has got; it is over unless it is b.turn.
	held, begun int64
	turn        *turn
}

// Reservation begins the reservation of a gRPC call. It is empty.
func (b *Budget) Reservation(ctx context.Context) Reservation { return Reservation{b: b, ctx: ctx} }

// ReservationOf begins the reservation of a call that comes over the connection conn.
func (b *Budget) ReservationOf(ctx context.Context, conn string) Reservation {
	return Reservation{b: b, ctx: ctx, client: client{conn: conn}}
}

// In names the keyspace of the call. Without it, that is the default one. Call it before Grow.
func (d *Reservation) In(keyspace uint32) { d.keyspace = keyspace }

// SizeBytes is the sum that Grow was told.
func (d *Reservation) SizeBytes() int64 { return d.size }

// Grow adds to the size. It waits when the budget is used up, and after much was read while others
// are served. It fails once the call is over, so that a long read ends soon. The error is then the
// cause of the call's context. All other errors are ready for the client. Without a reservation,
// Grow does nothing.
func (d *Reservation) Grow(sizeBytes int) error { return d.GrowUpTo(0, sizeBytes) }

// GrowUpTo is Grow for an answer that may have mostBytes, even if that is more than LargestBytes. The
// bytes beyond that are reserved only by HandOver.
func (d *Reservation) GrowUpTo(mostBytes int64, sizeBytes int) error {
	if d == nil {
		return nil
	}
	if d.ctx.Err() != nil {
		return context.Cause(d.ctx)
	}
	d.size += int64(sizeBytes)
	if d.size <= FreeBytes {
		return nil
	}
	if most := max(mostBytes, d.b.LargestBytes()); d.size > most {
		return tooLarge(d.size, most)
	}
	d.findConnection()
	d.reserved = true
	// No other goroutine changes held before the call ends.
	if err := d.b.reserve(d, min(d.size, d.b.LargestBytes())-d.held); err != nil {
		return err
	}
	return d.pause()
}

// pause makes way for others' requests.
func (d *Reservation) pause() error {
	if d.b.served == nil || d.size <= unpacedBytes {
		return nil
	}
	if d.pacer == nil {
		d.pacer = pace.NewCrowded(ReadShare, d.b.served)
	}
	if d.pacer.Pause(d.ctx) != nil {
		return context.Cause(d.ctx)
	}
	return nil
}

// HandOver returns a reservation of the real size, even if there is no room for it. This reservation
// is empty then. The new one does not keep the context of the call, so it may live longer.
func (d *Reservation) HandOver(sizeBytes int) *Reservation {
	d.findConnection()
	d.b.mu.Lock()
	defer d.b.mu.Unlock()
	d.b.add(d.client, int64(sizeBytes)-d.held)
	d.b.endReading(d)
	d.held = 0
	return &Reservation{b: d.b, client: d.client, held: int64(sizeBytes), reserved: true}
}

// Release gives everything back.
func (d *Reservation) Release() {
	if !d.reserved {
		return
	}
	d.b.mu.Lock()
	defer d.b.mu.Unlock()
	d.b.endReading(d)
	if d.held != 0 {
		d.b.add(d.client, -d.held)
		d.held = 0
	}
}

// Reset gives everything back and begins anew, for a call that goes on without what it has read.
// Without a reservation, it does nothing.
func (d *Reservation) Reset() {
	if d != nil {
		d.Release()
		d.size = 0
	}
}

// findConnection names the connection of a gRPC call. Most calls are small and need no name.
func (d *Reservation) findConnection() {
	if d.conn != "" {
		return
	}
	if p, ok := peer.FromContext(d.ctx); ok && p.Addr != nil {
		d.conn = p.Addr.String()
	}
}

// tooLarge is the error of a response that can never fit the budget, in gRPC's words.
func tooLarge(size, limit int64) error {
	return status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)", size, limit)
}
