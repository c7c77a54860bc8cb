package rpc

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"golang.org/x/crypto/bcrypt"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/rpc/access"
	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// authEnabledServer is a member with authentication enabled. Its users are root and u, who may read and write
// the range [a, c).
type authEnabledServer struct {
	*testServer
	raw  *grpc.ClientConn // a connection without the retries of etcd's client
	auth pb.AuthClient
	kv   pb.KVClient
}

func serveAuthed(t *testing.T, scheme auth.TokenScheme) *authEnabledServer {
	t.Helper()
	s := serve(t, Options{Auth: authz.Options{TokenScheme: scheme, BcryptCost: bcrypt.MinCost}}, watch.Options{})
	a := &authEnabledServer{testServer: s, raw: dial(t, s.addr)}
	a.auth, a.kv = pb.NewAuthClient(a.raw), pb.NewKVClient(a.raw)
	ctx := t.Context()
	perm := &authpb.Permission{PermType: authpb.Permission_READWRITE, Key: []byte("a"), RangeEnd: []byte("c")}
	for _, err := range []error{
		failure(a.auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "root", Password: "top-secret"})),
		failure(a.auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"})),
		failure(a.auth.UserAdd(ctx, &pb.AuthUserAddRequest{Name: "u", Password: "secret"})),
		failure(a.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "r"})),
		failure(a.auth.UserGrantRole(ctx, &pb.AuthUserGrantRoleRequest{User: "u", Role: "r"})),
		failure(a.auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm})),
		failure(a.auth.AuthEnable(ctx, &pb.AuthEnableRequest{})),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	return a
}

// as returns a context with a token for the user.
func (a *authEnabledServer) as(t *testing.T, user, password string) context.Context {
	t.Helper()
	r, err := a.auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: user, Password: password})
	if err != nil {
		t.Fatal(err)
	}
	return metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, r.Token)
}

func wantErr(t *testing.T, what string, got, want error) {
	t.Helper()
	if w := status.Convert(want); status.Code(got) != w.Code() || status.Convert(got).Message() != w.Message() {
		t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

// A member may have to catch up before it knows a token that another member issued. That wait must not block
// other RPCs on the same connection.
func TestUnknownTokenDoesNotBlockConnection(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	root := a.as(t, "root", "top-secret")
	hold := make(chan struct{})
	a.mu.Lock()
	a.hold = hold
	a.mu.Unlock()
	done := make(chan error, 1)
	go func() {
		ctx := metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, auth.FormatSimpleToken("elsewhere", 1<<40))
		done <- failure(a.kv.Put(ctx, &pb.PutRequest{Key: []byte("a")}))
	}()
	for range 100 {
		if err := failure(a.kv.Range(root, &pb.RangeRequest{Key: []byte("a"), Serializable: true})); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case err := <-done:
		t.Fatalf("did not wait: %v", err)
	default:
	}
	close(hold)
	wantErr(t, "a token that nobody knows", <-done, rpctypes.ErrGRPCInvalidAuthToken)
}

// A password is never in a command, so no log contains it.
func TestPasswordsAreHashedBeforeTheyAreProposed(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	root := a.as(t, "root", "top-secret")
	for _, err := range []error{
		failure(a.auth.UserChangePassword(root, &pb.AuthUserChangePasswordRequest{Name: "u", Password: "better"})),
		failure(a.auth.UserAdd(root,
			&pb.AuthUserAddRequest{Name: "cert", Password: "unused-secret", Options: &authpb.UserAddOptions{NoPassword: true}})),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	a.as(t, "u", "better")
	bodies := a.proposed()
	if len(bodies) < 10 {
		t.Fatalf("%d commands were seen", len(bodies))
	}
	for _, password := range []string{"secret", "better"} {
		for _, body := range bodies {
			if bytes.Contains(body, []byte(password)) {
				t.Errorf("a command holds %q: %q", password, body)
			}
		}
	}
}

func TestAnonymousRequestsAreRejected(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	u := a.as(t, "u", "secret")
	get := func(ctx context.Context, key, end string) error {
		return failure(a.kv.Range(ctx, &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}))
	}
	wantErr(t, "nobody", get(t.Context(), "a", ""), rpctypes.ErrGRPCUserEmpty)
	wantErr(t, "own", get(u, "a", "c"), nil)
	wantErr(t, "beyond", get(u, "a", "d"), rpctypes.ErrGRPCPermissionDenied)
	for _, token := range []string{"", "x", "x.1", "x.999999", ".1"} {
		ctx := metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, token)
		wantErr(t, fmt.Sprintf("token %q", token), get(ctx, "a", ""), rpctypes.ErrGRPCInvalidAuthToken)
	}
	stream, err := a.kv.RangeStream(u, &pb.RangeRequest{Key: []byte("a"), RangeEnd: []byte{0}})
	if err == nil {
		_, err = stream.Recv()
	}
	wantErr(t, "stream", err, rpctypes.ErrGRPCPermissionDenied)
	snapshot, err := pb.NewMaintenanceClient(a.raw).Snapshot(t.Context(), &pb.SnapshotRequest{})
	if err == nil {
		_, err = snapshot.Recv()
	}
	wantErr(t, "snapshot", err, rpctypes.ErrGRPCUserEmpty)
	_, err = a.auth.UserGet(u, &pb.AuthUserGetRequest{Name: "u"})
	wantErr(t, "own roles", err, nil)
	_, err = a.auth.UserGet(u, &pb.AuthUserGetRequest{Name: "root"})
	wantErr(t, "root's roles", err, rpctypes.ErrGRPCPermissionDenied)
	long := strings.Repeat("x", 73)
	_, err = a.auth.UserAdd(a.as(t, "root", "top-secret"), &pb.AuthUserAddRequest{Name: "long", Password: long})
	wantErr(t, "long password", err, rpcerr.ToGRPC(bcrypt.ErrPasswordTooLong))
}

// If a token is newer than this member's state, the member catches up before it rejects the token.
func TestTokenFromAnotherMember(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	a.setFail(raftgroup.ErrNoLeader)
	ctx := metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, "x.999999")
	_, err := a.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true})
	wantErr(t, "without a leader", err, rpctypes.ErrGRPCNoLeader)
	ctx = metadata.AppendToOutgoingContext(t.Context(), rpctypes.TokenFieldNameGRPC, "x.1")
	_, err = a.kv.Range(ctx, &pb.RangeRequest{Key: []byte("a"), Serializable: true})
	wantErr(t, "of the past", err, rpctypes.ErrGRPCInvalidAuthToken)
}

// A JWT is valid only until users or roles change. Its owner must then authenticate again.
func TestJWTExpiresOnAuthChange(t *testing.T) {
	key := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(key, []byte("0123456789abcdef0123456789abcdef"), 0o600); err != nil {
		t.Fatal(err)
	}
	scheme, err := auth.ParseTokenScheme("jwt,sign-method=HS256,ttl=1m,priv-key=" + key)
	if err != nil {
		t.Fatal(err)
	}
	a := serveAuthed(t, scheme)
	u := a.as(t, "u", "secret")
	put := func() error { return failure(a.kv.Put(u, &pb.PutRequest{Key: []byte("a")})) }
	wantErr(t, "new", put(), nil)
	if _, err := a.auth.RoleAdd(a.as(t, "root", "top-secret"), &pb.AuthRoleAddRequest{Name: "other"}); err != nil {
		t.Fatal(err)
	}
	wantErr(t, "put", put(), rpctypes.ErrGRPCAuthOldRevision)
	wantErr(t, "get", failure(a.kv.Range(u, &pb.RangeRequest{Key: []byte("a")})), rpctypes.ErrGRPCAuthOldRevision)
	u = a.as(t, "u", "secret")
	wantErr(t, "again", put(), nil)
	a.s.authentication.Now = func() time.Time { return time.Now().Add(2 * time.Minute) }
	wantErr(t, "over", put(), rpctypes.ErrGRPCInvalidAuthToken)
}

func TestNoTokens(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{TokensDisabled: true})
	_, err := a.auth.Authenticate(t.Context(), &pb.AuthenticateRequest{Name: "u", Password: "secret"})
	wantErr(t, "authenticate", err, rpctypes.ErrGRPCAuthFailed)
}

// If the permissions change while data is read, the data is not sent.
func TestPermissionsAreCheckedAgain(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	u := a.as(t, "u", "secret")
	md, _ := metadata.FromOutgoingContext(u)
	granted, err := a.s.defaultKeyspace.authorizer.AuthorizeRange(metadata.NewIncomingContext(t.Context(), md), []byte("a"), nil)
	if err != nil || granted.RecheckAuthRevision() != nil {
		t.Fatal(err)
	}
	if _, err := a.auth.RoleAdd(a.as(t, "root", "top-secret"), &pb.AuthRoleAddRequest{Name: "other"}); err != nil {
		t.Fatal(err)
	}
	wantErr(t, "after a change", granted.RecheckAuthRevision(), rpctypes.ErrGRPCAuthOldRevision)

	if _, err := a.auth.AuthDisable(a.as(t, "root", "top-secret"), &pb.AuthDisableRequest{}); err != nil {
		t.Fatal(err)
	}
	granted, err = a.s.defaultKeyspace.authorizer.AuthorizeRange(t.Context(), []byte("a"), nil)
	if err != nil || granted.RecheckAuthRevision() != nil {
		t.Fatal(err)
	}
	if _, err := a.auth.AuthEnable(t.Context(), &pb.AuthEnableRequest{}); err != nil {
		t.Fatal(err)
	}
	wantErr(t, "after authentication was switched on", granted.RecheckAuthRevision(), rpctypes.ErrGRPCUserEmpty)
}

// Gateway clients send their token in an HTTP header.
func TestGatewayPassesTokens(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	g := grpcserver.NewServer(a.s.TransportOptions(insecure.NewCredentials()))
	a.s.Register(g)
	gateway, err := a.s.NewGateway(g)
	if err != nil {
		t.Fatal(err)
	}
	defer g.Stop()
	defer func() { _ = gateway.Close() }()
	md, _ := metadata.FromOutgoingContext(a.as(t, "u", "secret"))
	for token, want := range map[string]int{
		md.Get(rpctypes.TokenFieldNameGRPC)[0]: http.StatusOK, "x.1": http.StatusUnauthorized, "": http.StatusBadRequest,
	} {
		body := fmt.Sprintf(`{"key":%q}`, base64.StdEncoding.EncodeToString([]byte("a")))
		r := httptest.NewRequest(http.MethodPost, "/v3/kv/range", strings.NewReader(body))
		if token != "" {
			r.Header.Set("Authorization", token)
		}
		w := httptest.NewRecorder()
		gateway.ServeHTTP(w, r)
		if w.Code != want {
			t.Errorf("token %q: %d %s", token, w.Code, w.Body)
		}
	}
}

// proposed returns the bodies of all commands so far.
func (a *authEnabledServer) proposed() [][]byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.bodies
}

// The last permission granted for a range wins, even if the role has other ranges with the same start key, in
// any order.
func TestLastGrantWins(t *testing.T) {
	a := serveAuthed(t, auth.TokenScheme{})
	upgrades := metastorepb.NewUpgradesClient(a.raw)
	if _, err := upgrades.Finish(a.as(t, "u", "secret"), &metastorepb.UpgradeFinishRequest{}); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a user who is no administrator finished an upgrade: %v", err)
	}
	a.testLastGrant(t)
	r, err := upgrades.Finish(a.as(t, "root", "top-secret"), &metastorepb.UpgradeFinishRequest{})
	if err != nil || r.Level != uint32(state.MaxSupportedFeatureLevel) {
		t.Fatalf("finished: %v, %v", r, err)
	}
	a.testLastGrant(t)
}

func (a *authEnabledServer) testLastGrant(t *testing.T) {
	t.Helper()
	ctx, ends := a.as(t, "root", "top-secret"), []string{"", "c", "e", "\x00"}
	grant := func(kind authpb.Permission_Type, end string) {
		t.Helper()
		perm := &authpb.Permission{PermType: kind, Key: []byte("a"), RangeEnd: []byte(end)}
		if _, err := a.auth.RoleGrantPermission(ctx, &pb.AuthRoleGrantPermissionRequest{Name: "many", Perm: perm}); err != nil {
			t.Fatal(err)
		}
	}
	for _, end := range ends {
		if err := failure(a.auth.RoleAdd(ctx, &pb.AuthRoleAddRequest{Name: "many"})); err != nil {
			t.Fatal(err)
		}
		for _, e := range ends {
			grant(authpb.Permission_READWRITE, e)
		}
		grant(authpb.Permission_READ, end)
		r, err := a.auth.RoleGet(ctx, &pb.AuthRoleGetRequest{Role: "many"})
		if err != nil || len(r.Perm) != len(ends) {
			t.Fatalf("the role has %v, %v", r, err)
		}
		for _, p := range r.Perm {
			if isRead := p.PermType == authpb.Permission_READ; isRead != (string(p.RangeEnd) == end) {
				t.Errorf("after [a, %q) was made read-only: %v", end, p)
			}
		}
		if err := failure(a.auth.RoleDelete(ctx, &pb.AuthRoleDeleteRequest{Role: "many"})); err != nil {
			t.Fatal(err)
		}
	}
}

// Every auth change copies all users and roles of a keyspace and blocks other commands, so their size is
// limited.
func TestTenantAuthStoreSizeLimit(t *testing.T) {
	b := newMember(t, watch.Options{})
	s, err := New(b, Options{Keyspaces: withInfo{oneKeyspace{b: b}, &state.KeyspaceInfo{}}, KeyspaceDomains: []string{"example.org"}})
	if err != nil {
		t.Fatal(err)
	}
	owner, keyspace := authOf(s.defaultKeyspace), authOf(s.findTenant("a").keyspace)
	must[*pb.AuthRoleAddResponse](t)(keyspace.RoleAdd(t.Context(), &pb.AuthRoleAddRequest{Name: "r"}))
	grant := func(to pb.AuthServer, key byte) error {
		perm := &authpb.Permission{PermType: authpb.Permission_READ, Key: bytes.Repeat([]byte{key}, access.MaxAuthStoreBytes/2)}
		return failure(to.RoleGrantPermission(t.Context(), &pb.AuthRoleGrantPermissionRequest{Name: "r", Perm: perm}))
	}
	if err := grant(keyspace, 'a'); err != nil {
		t.Fatal(err)
	}
	if err := grant(keyspace, 'b'); status.Code(err) != codes.ResourceExhausted {
		t.Errorf("beyond the limit: %v", err)
	}
	if err := grant(owner, 'c'); err != nil {
		t.Errorf("in the default keyspace: %v", err)
	}
	must[*pb.AuthRoleDeleteResponse](t)(keyspace.RoleDelete(t.Context(), &pb.AuthRoleDeleteRequest{Role: "r"}))
}
