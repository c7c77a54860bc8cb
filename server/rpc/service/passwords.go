package service

import (
	"context"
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
	// memberSemaphore limits the concurrent password hash computations on this member. keyspaceSemaphore is
	// acquired first and limits those of one keyspace, so that a burst of logins in one keyspace barely
	// delays the others.
	memberSemaphore, keyspaceSemaphore chan struct{}
}

// minTimeToAuthenticate is the time that an Authenticate RPC is assumed to need for hashing the password and
// responding. A queued RPC with less time left before its deadline would probably time out, so it fails early
// and lets the next one run.
const minTimeToAuthenticate = 500 * time.Millisecond

func newPasswordLimiter(memberSemaphore chan struct{}, l Limits) passwordLimiter {
	slots := l.PasswordHashSlots(cap(memberSemaphore))
	return passwordLimiter{memberSemaphore: memberSemaphore, keyspaceSemaphore: make(chan struct{}, slots)}
}

// runHash waits until the concurrency limits allow another password hash, and then calls hash. It fails
// instead if the RPC is canceled or about to time out.
func (p passwordLimiter) runHash(ctx context.Context, hash func() error) error {
	queuedAt := time.Now()
	return withSemaphoreSlot(ctx, p.keyspaceSemaphore, func() error {
		return withSemaphoreSlot(ctx, p.memberSemaphore, func() error {
			if end, ok := ctx.Deadline(); ok && time.Until(end) < min(minTimeToAuthenticate, time.Since(queuedAt)) {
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

// CheckPasswordHash rejects a password hash whose bcrypt cost would make logins too expensive. Such a hash
// can come from a client or from an imported snapshot.
func (s *Keyspace) CheckPasswordHash(user string, hash []byte) error {
	if err := auth.CheckPasswordHashCost(user, hash, auth.BcryptCostOrDefault(s.member.Auth.BcryptCost)); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}
