package member

import (
	"context"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// authServer is a fake member with authentication. Like the real server, it rejects requests without a token.
type authServer struct {
	pb.UnimplementedAuthServer
	server
	mu       sync.Mutex
	enabled  bool
	password string
	// issuer starts the server's tokens. Like members with different --auth-token flags, it rejects all others.
	issuer string
	// asked counts the login attempts that the server has received.
	asked int
	calls []string
}

func (g *authServer) intercept(ctx context.Context, r any, info *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	name := info.FullMethod[strings.LastIndex(info.FullMethod, "/")+1:]
	md, _ := metadata.FromIncomingContext(ctx)
	token := strings.Join(md.Get(rpctypes.TokenFieldNameGRPC), ",")
	g.mu.Lock()
	good := !g.enabled || token == g.issuer+"token of "+g.password
	g.calls = append(g.calls, name)
	g.mu.Unlock()
	switch {
	case good || name == "Authenticate" || name == "AuthStatus" && token == "":
		return next(ctx, r)
	case token == "":
		return nil, rpctypes.ErrGRPCUserEmpty
	}
	return nil, rpctypes.ErrGRPCInvalidAuthToken
}

func (g *authServer) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return &pb.AuthStatusResponse{Enabled: g.enabled}, nil
}

func (g *authServer) Authenticate(_ context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.asked++
	if r.Name != "root" || r.Password != g.password {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Token: g.issuer + "token of " + r.Password}, nil
}

func (g *authServer) UserAdd(context.Context, *pb.AuthUserAddRequest) (*pb.AuthUserAddResponse, error) {
	return nil, rpctypes.ErrGRPCUserAlreadyExist
}

func (g *authServer) UserChangePassword(
	_ context.Context, r *pb.AuthUserChangePasswordRequest,
) (*pb.AuthUserChangePasswordResponse, error) {
	g.set(g.enabled, r.Password)
	return &pb.AuthUserChangePasswordResponse{}, nil
}

func (g *authServer) RoleAdd(context.Context, *pb.AuthRoleAddRequest) (*pb.AuthRoleAddResponse, error) {
	return nil, rpctypes.ErrGRPCRoleAlreadyExist
}

func (g *authServer) UserGrantRole(context.Context, *pb.AuthUserGrantRoleRequest) (*pb.AuthUserGrantRoleResponse, error) {
	return &pb.AuthUserGrantRoleResponse{}, nil
}

func (g *authServer) AuthEnable(context.Context, *pb.AuthEnableRequest) (*pb.AuthEnableResponse, error) {
	g.set(true, g.password)
	return &pb.AuthEnableResponse{}, nil
}

func (g *authServer) AuthDisable(context.Context, *pb.AuthDisableRequest) (*pb.AuthDisableResponse, error) {
	g.set(false, g.password)
	return &pb.AuthDisableResponse{}, nil
}

func (g *authServer) set(enabled bool, password string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.enabled, g.password = enabled, password
}

func (g *authServer) tried() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.asked
}

func TestAuthAdmin(t *testing.T) {
	g := &authServer{server: server{status: statusResponse(1, 10), members: []*pb.Member{{ID: 1}}}, password: "old"}
	endpoint := []string{serveWith(t, g, grpc.NewServer(grpc.UnaryInterceptor(g.intercept)))}
	all := NewEtcdClient(Options{})
	look := func(passwords ...string) ClusterView {
		return all.WithCredentials(Credentials{TokenCacheKey: "c", RootPasswords: passwords}).Observe(t.Context(), endpoint)
	}
	if v := look("new"); v.MemberListErr != nil || v.Auth != (AuthState{IsKnown: true}) {
		t.Fatalf("open: %+v", v)
	}
	e := all.WithCredentials(Credentials{TokenCacheKey: "c", RootPasswords: []string{"new", "old"}})
	if err := e.EnableAuth(t.Context(), endpoint, "old"); err != nil {
		t.Fatal(err)
	}
	if v := all.Observe(t.Context(), endpoint); v.MemberListErr == nil || v.Auth != (AuthState{IsKnown: true, Enabled: true}) {
		t.Errorf("without a password: %+v", v)
	}
	if v := look("wrong"); v.MemberListErr == nil || v.Auth != (AuthState{IsKnown: true, Enabled: true}) {
		t.Errorf("with a wrong one: %+v", v)
	}
	for range 3 {
		if v := look("new", "old"); v.MemberListErr != nil || len(v.StatusByEndpoint) != 1 || v.Auth.AcceptedRootPassword != "old" {
			t.Fatalf("with the right one: %+v", v)
		}
	}
	if n := g.tried(); n != 3 {
		t.Errorf("%d passwords were tried; the token is not used again", n)
	}
	if err := e.ChangePassword(t.Context(), endpoint, "new"); err != nil {
		t.Fatal(err)
	}
	if v := look("new", "old"); v.MemberListErr != nil || v.Auth.AcceptedRootPassword != "new" {
		t.Errorf("with the changed one: %+v", v)
	}
	g.set(true, "old") // another client changes the password, which invalidates the token
	if v := look("new", "old"); v.MemberListErr != nil || v.Auth.AcceptedRootPassword != "old" {
		t.Errorf("with the one of before: %+v", v)
	}
	if err := e.DisableAuth(t.Context(), endpoint); err != nil {
		t.Fatal(err)
	}
	if v := look("new", "old"); v.MemberListErr != nil || v.Auth != (AuthState{IsKnown: true}) {
		t.Errorf("open again: %+v", v)
	}
}

func TestMembersWithDifferentTokenProvidersAreAllReached(t *testing.T) {
	var endpoints []string
	for i, issuer := range []string{"simple ", "simple ", "jwt "} {
		g := &authServer{server: server{status: statusResponse(uint64(i+1), 10)}, enabled: true, password: "pw", issuer: issuer}
		endpoints = append(endpoints, serveWith(t, g, grpc.NewServer(grpc.UnaryInterceptor(g.intercept))))
	}
	e := NewEtcdClient(Options{}).WithCredentials(Credentials{TokenCacheKey: "c", RootPasswords: []string{"pw"}})
	e.Observe(t.Context(), endpoints) // logs in with one of the providers
	for range 3 {
		if v := e.Observe(t.Context(), endpoints); len(v.ErrByEndpoint) > 0 {
			t.Fatal(v.ErrByEndpoint)
		}
	}
	for range 10 {
		if err := e.DisableAuth(t.Context(), endpoints); err != nil {
			t.Fatal(err)
		}
	}
}
