package rpc

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/auth"
)

// An Authenticate RPC waits until the limit on concurrent password hashes lets it run, or until the client
// cancels.
func TestLoginsWaitForSlot(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	room := a.s.passwordLimiter.memberSemaphore
	for range cap(room) {
		room <- struct{}{}
	}
	login := func(ctx context.Context) error {
		_, err := a.auth.Authenticate(ctx, &pb.AuthenticateRequest{Name: "u", Password: "secret"})
		return err
	}
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := login(short); status.Code(err) != codes.DeadlineExceeded {
		t.Errorf("a login beyond the limit: %v", err)
	}
	done := make(chan error, 1)
	go func() { done <- login(t.Context()) }()
	<-room
	if err := <-done; err != nil {
		t.Errorf("a login that has waited: %v", err)
	}
}

// A queued Authenticate RPC that is close to its deadline is rejected, so that the next one can run. An RPC
// that did not have to queue always runs.
func TestQueuedLoginNearDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, hold := newPasswordLimiter(), make(chan struct{})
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
		busy, hold := newPasswordLimiter(), make(chan struct{})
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
			_ = busy.newTenantLimiter().runHash(t.Context(), func() error {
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
		member, hold := passwordLimiter{memberSemaphore: make(chan struct{}, 3)}, make(chan struct{})
		busy := member.newTenantLimiter()
		for range 10 {
			go func() { _ = busy.runHash(t.Context(), func() error { <-hold; return nil }) }()
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := member.newTenantLimiter().runHash(ctx, func() error { return nil }); err != nil {
			t.Errorf("another keyspace: %v", err)
		}
		close(hold)
	})
}

// costly returns a password hash that declares the given bcrypt cost, encoded as in a request.
func costly(t *testing.T, cost int) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "$2a$%02d%s", cost, hash[len("$2a$04"):]))
}

// Clients may send the hash of a new password. A hash that takes minutes to check would hold up all
// logins, so it is refused.
func TestCostlyHashesAreRefused(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	root := a.as(t, "root", "top-secret")
	for cost, want := range map[int]codes.Code{
		bcrypt.MinCost: codes.OK, 14: codes.OK, 15: codes.InvalidArgument, bcrypt.MaxCost: codes.InvalidArgument,
	} {
		_, err := a.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", HashedPassword: costly(t, cost)})
		if status.Code(err) != want {
			t.Errorf("cost %d: %v", cost, err)
		}
	}
	hash, err := base64.StdEncoding.DecodeString(costly(t, 15))
	if err := errors.Join(err, auth.CheckPasswordHashCost("u", hash, 15)); err != nil {
		t.Errorf("a cost that the members have, too: %v", err)
	}
}
