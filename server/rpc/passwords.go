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

// passwords limits how many password hashes are computed at the same time. Each takes a core for
// about 50 ms, and after a restart all clients log in at once. Without a limit, Raft would have to
// wait for a processor.
type passwords struct {
	// all holds a token for each hash that the member computes now. own holds a token for each hash of
	// this keyspace that is computed now, or waits for a place in all. So the hashes of other keyspaces
	// wait for a few hashes of this keyspace at most.
	all, own chan struct{}
}

// loginTime is what a login may need after its turn has come. If a login has waited and has less
// time left, its client could give up before the answer. So another login gets the turn.
const loginTime = 500 * time.Millisecond

func newPasswords() passwords {
	n := max(runtime.GOMAXPROCS(0)/2, 1)
	return passwords{all: make(chan struct{}, n), own: make(chan struct{}, n)}
}

// another returns the limits for another keyspace. With more
// than one place, its hashes always leave one for others, however slow they are.
func (p passwords) another() passwords {
	return passwords{all: p.all, own: make(chan struct{}, max(cap(p.all)-1, 1))}
}

// inTurn computes a hash when its turn has come, unless the client gives up before.
func (p passwords) inTurn(ctx context.Context, hash func() error) error {
	came := time.Now()
	return within(ctx, p.own, func() error {
		return within(ctx, p.all, func() error {
			if end, ok := ctx.Deadline(); ok && time.Until(end) < min(loginTime, time.Since(came)) {
				return context.DeadlineExceeded
			}
			pace.Step()
			defer pace.Step()
			return hash()
		})
	})
}

// within calls do while it holds a token of room. It waits for the token until ctx ends.
func within(ctx context.Context, room chan struct{}, do func() error) error {
	select {
	case room <- struct{}{}:
		defer func() { <-room }()
		return do()
	case <-ctx.Done():
		return ctx.Err()
	}
}

// checkHash refuses a password hash that would take too long to check. The hash comes from a client
// or an import.
func (s *Server) checkHash(user string, hash []byte) error {
	if err := auth.CheckHash(user, hash, auth.Cost(s.o.Auth.BcryptCost)); err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}
