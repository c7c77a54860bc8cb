package budget

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// unpacedBytes is how much an RPC may read before it is paced.
	unpacedBytes = 1 << 20
	// ReadCPUShare is the fraction of time that a long read may run while other requests are being served.
	// Without pacing, a Kubernetes control plane that lists 160 MB of objects at startup quadruples the p99
	// write latency of other clients.
	ReadCPUShare = 0.5
)

// Reservation is the part of a Budget that one RPC holds. Release may be called from any goroutine, and more
// than once. All other methods must be called from a single goroutine.
type Reservation struct {
	b   *Budget
	ctx context.Context // the context of the RPC
	client
	// size is the sum of all calls to Grow. Nothing is reserved until it exceeds ExemptBytes.
	size int64
	// reserved is set once there may be something to release.
	reserved bool
	// pacer is nil until requestedBytes exceeds unpacedBytes.
	pacer *pace.Pacer
	// budget.mu guards heldBytes, tokenlessBytes and largeReadToken. tokenlessBytes is this RPC's share of
	// budget.tokenlessBytes. largeReadToken is the last token that this RPC acquired, and is valid only while
	// it equals budget.largeReadToken.
	heldBytes, partialBytes int64
	token                   *largeReadToken
}

// NewReservation returns an empty reservation for the gRPC call in ctx.
func (b *Budget) NewReservation(ctx context.Context) Reservation { return Reservation{b: b, ctx: ctx} }

// NewReservationForConn returns an empty reservation for a request on the connection with the remote address
// conn.
func (b *Budget) NewReservationForConn(ctx context.Context, conn string) Reservation {
	return Reservation{b: b, ctx: ctx, client: client{conn: conn}}
}

// SetKeyspace attributes the reservation to a keyspace other than the default one. It must be called before
// Grow.
func (d *Reservation) SetKeyspace(keyspace uint32) { d.keyspace = keyspace }

// SizeBytes returns the sum of all calls to Grow.
func (d *Reservation) SizeBytes() int64 { return d.size }

// Grow adds to the reservation. It blocks while the budget is exhausted, and paces long reads while other
// requests are being served. Once the RPC's context is done, Grow returns the context's cause so that a long
// read stops early. All other errors are gRPC status errors. Grow is a no-op on a nil reservation.
func (d *Reservation) Grow(sizeBytes int) error { return d.GrowUpTo(0, sizeBytes) }

// GrowUpTo is like Grow, but allows a total of maxBytes even if that exceeds MaxReservationBytes. The excess
// is accounted for only by DetachWithSize.
func (d *Reservation) GrowUpTo(maxBytes int64, sizeBytes int) error {
	if d == nil {
		return nil
	}
	if d.ctx.Err() != nil {
		return context.Cause(d.ctx)
	}
	d.size += int64(sizeBytes)
	if d.size <= ExemptBytes {
		return nil
	}
	if limit := max(maxBytes, d.b.MaxReservationBytes()); d.size > limit {
		return errTooLarge(d.size, limit)
	}
	d.resolveConn()
	d.reserved = true
	// Reading heldBytes without the lock is safe, because no other goroutine changes it before the RPC ends.
	if err := d.b.reserve(d, min(d.size, d.b.MaxReservationBytes())-d.heldBytes); err != nil {
		return err
	}
	return d.pause()
}

// pause yields to other requests during a long read.
func (d *Reservation) pause() error {
	if d.b.activity == nil || d.size <= unpacedBytes {
		return nil
	}
	if d.pacer == nil {
		d.pacer = pace.NewLingering(ReadCPUShare, d.b.activity)
	}
	if d.pacer.Pause(d.ctx) != nil {
		return context.Cause(d.ctx)
	}
	return nil
}

// Detach moves the reserved bytes into a new reservation of exactly sizeBytes, even if that exceeds the
// budget, and leaves d empty. The new reservation does not refer to the RPC's context, so it can outlive the
// handler.
func (d *Reservation) Detach(sizeBytes int) *Reservation {
	d.resolveConn()
	d.b.mu.Lock()
	defer d.b.mu.Unlock()
	d.b.add(d.client, int64(sizeBytes)-d.heldBytes)
	d.b.finishReading(d)
	d.heldBytes = 0
	return &Reservation{b: d.b, client: d.client, heldBytes: int64(sizeBytes), reserved: true}
}

// Release returns all reserved bytes to the budget.
func (d *Reservation) Release() {
	if !d.reserved {
		return
	}
	d.b.mu.Lock()
	defer d.b.mu.Unlock()
	d.b.finishReading(d)
	if d.heldBytes != 0 {
		d.b.add(d.client, -d.heldBytes)
		d.heldBytes = 0
	}
}

// Reset releases the reservation and sets its size to zero, for an RPC that continues but no longer needs
// what it has read. Reset is a no-op on a nil reservation.
func (d *Reservation) Reset() {
	if d != nil {
		d.Release()
		d.size = 0
	}
}

// resolveConn looks up the remote address of the RPC. This is done lazily, because most RPCs are too small to
// need it.
func (d *Reservation) resolveConn() {
	if d.conn != "" {
		return
	}
	if p, ok := peer.FromContext(d.ctx); ok && p.Addr != nil {
		d.conn = p.Addr.String()
	}
}

// errTooLarge returns gRPC's own error text for a response that can never fit into the budget.
func errTooLarge(size, limit int64) error {
	return status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)", size, limit)
}
