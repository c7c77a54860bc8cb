package budget

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/sys/pace"
)

const (
	// pacingThresholdBytes is how much an RPC may read before it starts to pause in favor of other requests.
	pacingThresholdBytes = 1 << 20
)

// Reservation is the part of a Budget that one RPC holds. Release may be called from any goroutine, and more
// than once. All other methods must be called from a single goroutine.
type Reservation struct {
	budget *Budget
	ctx    context.Context // the context of the RPC
	clientKey
	// requestedBytes is the total size that was passed to Grow. No memory is reserved until it exceeds
	// MaxBudgetExemptBytes.
	requestedBytes int64
	// needsRelease is set once the reservation may hold memory. Until then, Release returns without locking
	// the budget.
	needsRelease bool
	// pacer pauses a long read in favor of other requests. It is nil until requestedBytes exceeds
	// pacingThresholdBytes.
	pacer *pace.Pacer
	// heldBytes is the memory that this RPC has reserved. bytesReservedWithoutPermit is the RPC's share of
	// the Budget field of the same name. budget.mu guards both.
	heldBytes, bytesReservedWithoutPermit int64
	// largeResponsePermit is the last permit to build a large response that this RPC acquired. If it differs
	// from budget.largeResponsePermit, the RPC has since released or lost the permit. budget.mu guards the
	// field.
	largeResponsePermit *largeResponsePermit
	// oversized is this RPC's element of budget.oversizedQueue, or nil. heldBytes is 0 while it is set. It
	// changes only under budget.mu.
	oversized *oversizedResponse
	// isOverdraft never changes after DetachWithSize has created the reservation.
	isOverdraft bool
}

// NewReservation returns an empty reservation for the gRPC call in ctx.
func (b *Budget) NewReservation(ctx context.Context) Reservation {
	return Reservation{budget: b, ctx: ctx}
}

// NewReservationForConn returns an empty reservation for a request on the connection with the remote address
// conn.
func (b *Budget) NewReservationForConn(ctx context.Context, conn string) Reservation {
	return Reservation{budget: b, ctx: ctx, clientKey: clientKey{remoteAddr: conn}}
}

// SetKeyspaceID attributes the reservation to a keyspace; 0 is the default one. It must be called before Grow.
func (d *Reservation) SetKeyspaceID(keyspace uint32) { d.keyspaceID = keyspace }

// SizeBytes returns the total size that was passed to Grow.
func (d *Reservation) SizeBytes() int64 { return d.requestedBytes }

// Grow adds to the reservation. It blocks while the budget is exhausted, and paces long reads while the CPUs
// are contended. Once the RPC's context is done, Grow returns the context's cause so that a long
// read stops early. All other errors are gRPC status errors. Grow is a no-op on a nil reservation.
func (d *Reservation) Grow(sizeBytes int) error { return d.GrowUpTo(0, sizeBytes) }

// GrowUpTo is like Grow, but allows the reservation to exceed MaxReservationBytes, up to a total of maxBytes.
// The excess does not count against the budget until DetachWithSize is called.
func (d *Reservation) GrowUpTo(maxBytes int64, sizeBytes int) error {
	if d == nil {
		return nil
	}
	if err := d.addRequestedBytes(maxBytes, sizeBytes); err != nil || d.requestedBytes <= MaxBudgetExemptBytes {
		return err
	}
	d.resolveRemoteAddr()
	d.needsRelease = true
	// Reading heldBytes without the lock is safe, because no other goroutine changes it before the RPC ends.
	if err := d.budget.reserveBytes(d, min(d.requestedBytes, d.budget.MaxReservationBytes())-d.heldBytes); err != nil {
		return err
	}
	return d.pauseLongRead()
}

// addRequestedBytes adds to the size of the response. It fails if the RPC's context is done, or if the size
// exceeds both maxBytes and MaxReservationBytes.
func (d *Reservation) addRequestedBytes(maxBytes int64, sizeBytes int) error {
	if d.ctx.Err() != nil {
		return context.Cause(d.ctx)
	}
	d.requestedBytes += int64(sizeBytes)
	if limit := max(maxBytes, d.budget.MaxReservationBytes(), MaxBudgetExemptBytes); d.requestedBytes > limit {
		return errResponseTooLarge(d.requestedBytes, limit)
	}
	return nil
}

// pauseLongRead yields to other requests during a long read.
func (d *Reservation) pauseLongRead() error {
	if d.budget.newPacer == nil || d.requestedBytes <= pacingThresholdBytes {
		return nil
	}
	if d.pacer == nil {
		d.pacer = d.budget.newPacer()
	}
	if d.pacer.Pause(d.ctx) != nil {
		return context.Cause(d.ctx)
	}
	return nil
}

// DetachWithSize transfers d's memory to a new reservation, and resizes that reservation to sizeBytes even if
// the budget is then exceeded. The new reservation does not refer to the RPC's context, so it can outlive the
// handler.
func (d *Reservation) DetachWithSize(sizeBytes int) *Reservation {
	d.resolveRemoteAddr()
	d.budget.mu.Lock()
	defer d.budget.mu.Unlock()
	if r := d.oversized; r != nil {
		d.oversized = nil
		if !d.budget.fitsClientLimits(d, int64(sizeBytes)) || int64(sizeBytes) > d.budget.MaxReservationBytes() {
			d.budget.armSendTimeout(r)
			return &Reservation{budget: d.budget, oversized: r, needsRelease: true}
		}
		d.budget.dequeueOversized(r)
	}
	extra := int64(sizeBytes) - d.heldBytes
	isOverdraft := extra > MaxBudgetExemptBytes && !d.budget.fitsClientLimits(d, extra)
	d.budget.addUsedBytes(d.clientKey, extra)
	d.budget.finishBuildingResponse(d)
	d.heldBytes = 0
	return &Reservation{
		budget: d.budget, clientKey: d.clientKey, heldBytes: int64(sizeBytes), needsRelease: true,
		isOverdraft: isOverdraft,
	}
}

// IsOverdraft reports whether DetachWithSize took memory for d that Grow would have refused. The budget does not
// bound such reservations, so the caller must.
func (d *Reservation) IsOverdraft() bool { return d.isOverdraft }

// Release returns all reserved bytes to the budget.
func (d *Reservation) Release() {
	if !d.needsRelease {
		return
	}
	d.budget.mu.Lock()
	defer d.budget.mu.Unlock()
	d.budget.finishBuildingResponse(d)
	if d.oversized != nil {
		d.budget.dequeueOversized(d.oversized)
		d.oversized = nil
	}
	if d.heldBytes != 0 {
		d.budget.addUsedBytes(d.clientKey, -d.heldBytes)
		d.heldBytes = 0
	}
}

// Reset releases the reservation and sets its size to zero, for an RPC that continues but no longer needs
// what it has read. Reset is a no-op on a nil reservation.
func (d *Reservation) Reset() {
	if d != nil {
		d.Release()
		d.requestedBytes = 0
	}
}

// resolveRemoteAddr looks up the remote address of the RPC. This is done lazily, because most RPCs are too small to
// need it.
func (d *Reservation) resolveRemoteAddr() {
	if d.remoteAddr != "" {
		return
	}
	if p, ok := peer.FromContext(d.ctx); ok && p.Addr != nil {
		d.remoteAddr = p.Addr.String()
	}
}

// errResponseTooLarge returns the error for a response that can never fit into the budget. It uses gRPC's
// text for an oversized message.
func errResponseTooLarge(size, limit int64) error {
	return status.Errorf(codes.ResourceExhausted, "grpc: trying to send message larger than max (%d vs. %d)", size, limit)
}
