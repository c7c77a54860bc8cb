package rpc

import (
	"context"
	"runtime"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/sys/pace"
)

// passwordLimiter limits how many password hashes are computed concurrently. Each hash occupies a core for
// about 50 ms, and after a restart all clients authenticate at once. Without a limit, they would starve Raft
// of CPU.
type passwordLimiter struct {
	// memberSemaphore limits the hashes that run on this member. keyspaceSemaphore limits this keyspace's
	// hashes that run or wait for memberSemaphore. Together they ensure that other keyspaces queue behind
	// only a few hashes of this one.
	memberSemaphore, keyspaceSemaphore chan struct{}
}

// minLoginTimeRemaining is how long a login may take once it has a slot. A queued login with less time left before its
// deadline would probably time out, so it yields the slot to the next one.
const minLoginTimeRemaining = 500 * time.Millisecond

func newPasswordLimiter() passwordLimiter {
	n := max(runtime.GOMAXPROCS(0)/2, 1)
	return passwordLimiter{memberSemaphore: make(chan struct{}, n), keyspaceSemaphore: make(chan struct{}, n)}
}

// newTenantLimiter returns the limiter for another keyspace. If the member has more than one slot, that keyspace
// always leaves one free for others, however slow its hashes are.
func (p passwordLimiter) newTenantLimiter() passwordLimiter {
	return passwordLimiter{memberSemaphore: p.memberSemaphore, keyspaceSemaphore: make(chan struct{}, max(cap(p.memberSemaphore)-1, 1))}
}

// runHash calls hash once a slot is free, unless the RPC is canceled or about to time out.
func (p passwordLimiter) runHash(ctx context.Context, hash func() error) error {
	queuedAt := time.Now()
	return withSemaphoreSlot(ctx, p.keyspaceSemaphore, func() error {
		return withSemaphoreSlot(ctx, p.memberSemaphore, func() error {
			if end, ok := ctx.Deadline(); ok && time.Until(end) < min(minLoginTimeRemaining, time.Since(queuedAt)) {
				return context.DeadlineExceeded
			}
			pace.SignalLongTask()
			defer pace.SignalLongTask()
			return hash()
		})
	})
}

// withSemaphoreSlot acquires a slot of the semaphore, calls do and releases the slot. It returns the context's error
// if ctx is done before a slot is free.
func withSemaphoreSlot(ctx context.Context, semaphore chan struct{}, do func() error) error {
	select {
	case semaphore <- struct{}{}:
		defer func() { <-semaphore }()
		return do()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkPasswordHash rejects a hash, from a client or an import, that would be too expensive to verify.
func (s *Server) checkPasswordHash(user string, hash []byte) error {
	if err := auth.CheckPasswordHashCost(user, hash, auth.BcryptCostOrDefault(s.opts.Auth.BcryptCost)); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}
