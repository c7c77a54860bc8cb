package service

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"metastore.io/metastore/server/rpc/limits"
)

// A queued Authenticate RPC that is close to its deadline is rejected, so that the next one can run. An RPC
// that did not have to queue always runs.
func TestQueuedLoginNearDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, hold := newPasswordLimiter(make(chan struct{}, 1), new(limits.Default)), make(chan struct{})
		for range cap(p.memberSemaphore) {
			go func() { _ = p.runHash(t.Context(), func() error { <-hold; return nil }) }()
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		late := make(chan error, 1)
		go func() { late <- p.runHash(ctx, func() error { return nil }) }()
		time.Sleep(900 * time.Millisecond)
		close(hold)
		if err := <-late; !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("100 ms before the end of a second: %v", err)
		}
		if err := p.runHash(ctx, func() error { return nil }); err != nil {
			t.Errorf("without a wait: %v", err)
		}
	})
}

// While many Authenticate RPCs queue for one keyspace, one for another keyspace still runs next.
func TestLoginsDoNotStarveOtherKeyspaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		busy, hold := newPasswordLimiter(make(chan struct{}, 1), new(limits.Default)), make(chan struct{})
		for range 10 * cap(busy.memberSemaphore) {
			go func() {
				_ = busy.runHash(t.Context(), func() error {
					<-hold
					return nil
				})
			}()
		}
		synctest.Wait()
		other := false
		go func() {
			_ = newPasswordLimiter(busy.memberSemaphore, new(limits.Tenant)).runHash(t.Context(), func() error {
				other = true
				return nil
			})
		}()
		synctest.Wait()
		hold <- struct{}{}
		synctest.Wait()
		if !other {
			t.Error("the other keyspace has to wait for more than one login")
		}
		close(hold)
	})
}

// Even if the hashes of a keyspace never end, another keyspace can hash its passwords.
func TestSlowHashesDoNotStarveOtherKeyspaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member, hold := make(chan struct{}, 3), make(chan struct{})
		busy := newPasswordLimiter(member, new(limits.Tenant))
		for range 10 {
			go func() { _ = busy.runHash(t.Context(), func() error { <-hold; return nil }) }()
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := newPasswordLimiter(member, new(limits.Tenant)).runHash(ctx, func() error { return nil }); err != nil {
			t.Errorf("another keyspace: %v", err)
		}
		close(hold)
	})
}
