package rpc

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"testing"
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
	room := a.s.services.PasswordSemaphore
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
