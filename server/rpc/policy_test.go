package rpc

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"metastore.io/metastore/server/rpc/grpcserver"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/rpc/policy"
	"metastore.io/metastore/server/store/watch"
)

// newServerWithTenants returns a Server that has all services, and a transport on which none is registered yet.
func newServerWithTenants(t *testing.T) (*Server, *grpcserver.Server) {
	t.Helper()
	b := newMember(t, watch.Options{})
	s := must[*Server](t)(New(b, Options{Keyspaces: oneKeyspace{b: b}}))
	return s, grpcserver.NewServer(s.TransportOptions(insecure.NewCredentials()))
}

// callMethod sends one request to a unary or streaming method, and returns the error of its first response.
func callMethod(ctx context.Context, conn *grpc.ClientConn, method string, request proto.Message) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := conn.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err != nil {
		return err
	}
	_ = stream.SendMsg(request) // RecvMsg returns the error
	return stream.RecvMsg(&emptypb.Empty{})
}

func TestMethodWithoutPolicyCannotBeRegistered(t *testing.T) {
	_, g := newServerWithTenants(t)
	for _, d := range []*grpc.ServiceDesc{
		{ServiceName: "test.Service", Methods: []grpc.MethodDesc{{MethodName: "New"}}},
		{ServiceName: "test.Service", Streams: []grpc.StreamDesc{{StreamName: "New", ServerStreams: true}}},
	} {
		func() {
			defer func() {
				if got := fmt.Sprint(recover()); !strings.Contains(got, "cannot register /test.Service/New") {
					t.Errorf("registering %+v: panic %s", d, got)
				}
			}()
			g.RegisterService(d, nil)
		}()
	}
}

func TestZeroPolicyDeniesUnaryInlineAndStreamingCalls(t *testing.T) {
	rows := map[string]*policy.Row{
		pb.Maintenance_Status_FullMethodName: {Audit: policy.AuditRead},
		pb.KV_Range_FullMethodName:           {Audit: policy.AuditRead},
		pb.KV_RangeStream_FullMethodName:     {Audit: policy.AuditRead},
		pb.Cluster_MemberList_FullMethodName: {Caller: policy.Anyone},
	}
	original := maps.Clone(policy.ByMethod)
	maps.Copy(policy.ByMethod, rows)
	defer maps.Copy(policy.ByMethod, original)
	conn := dial(t, serve(t, Options{}, watch.Options{}).addr)
	for method := range rows {
		err := callMethod(t.Context(), conn, method, &pb.RangeRequest{Key: []byte("k")})
		wantErr(t, method, err, rpctypes.ErrGRPCPermissionDenied)
	}
}

func TestPolicyTableMatchesServices(t *testing.T) {
	s, g := newServerWithTenants(t)
	s.Register(g)
	tenant := s.findTenant("a")
	for name, p := range policy.ByMethod {
		service := g.GetServiceInfo()[path.Dir(name)[1:]]
		i := slices.IndexFunc(service.Methods, func(m grpc.MethodInfo) bool { return m.Name == path.Base(name) })
		switch {
		case i < 0:
			t.Errorf("%s has a row, but is not registered", name)
		case p.Audit.Level == 0:
			t.Errorf("%s has no audit rule", name)
		case p.Tenants && tenant.target.ServiceOf(name) == nil:
			t.Errorf("%s allows tenants, but they do not have its service", name)
		case p.Tenants && strings.Contains(name, ".Keyspaces/") && name != metastorepb.Keyspaces_Import_FullMethodName:
			t.Errorf("%s allows tenants, but their service has only Import", name)
		case strings.HasPrefix(name, "/metastore.v1.Usage/"): // any user may call it, for the keys that they may read
		case strings.HasPrefix(name, "/metastore.") && !p.AdminCA:
			t.Errorf("%s ignores --admin-trusted-ca-file", name)
		}
	}
}

// This test covers the rows that leave the check to the handler or the state machine, too.
func TestOnlyPublicMethodsServeAnonymousCallers(t *testing.T) {
	skipped := []string{
		pb.Auth_Authenticate_FullMethodName, pb.Auth_AuthStatus_FullMethodName, healthpb.Health_Check_FullMethodName,
		healthpb.Health_List_FullMethodName, healthpb.Health_Watch_FullMethodName,
		// These report a denial in a response or by ending the stream, as in etcd.
		pb.Watch_Watch_FullMethodName, v3electionpb.Election_Observe_FullMethodName,
	}
	s := serve(t, Options{Keyspaces: oneKeyspace{}}, watch.Options{})
	// Some handlers validate the request first. All other methods get an empty one.
	key := []byte("k")
	leader := &v3electionpb.LeaderKey{Name: key, Key: key, Lease: 1}
	valid := map[string]proto.Message{
		pb.KV_Range_FullMethodName:                    &pb.RangeRequest{Key: key},
		pb.KV_RangeStream_FullMethodName:              &pb.RangeRequest{Key: key},
		pb.KV_Put_FullMethodName:                      &pb.PutRequest{Key: key},
		pb.KV_DeleteRange_FullMethodName:              &pb.DeleteRangeRequest{Key: key},
		pb.KV_Txn_FullMethodName:                      &pb.TxnRequest{Compare: []*pb.Compare{{Key: key}}},
		pb.Cluster_MemberAdd_FullMethodName:           &pb.MemberAddRequest{PeerURLs: []string{"http://" + s.addr}},
		pb.Auth_UserGet_FullMethodName:                &pb.AuthUserGetRequest{Name: "root"},
		v3lockpb.Lock_Unlock_FullMethodName:           &v3lockpb.UnlockRequest{Key: key},
		v3electionpb.Election_Proclaim_FullMethodName: &v3electionpb.ProclaimRequest{Leader: leader},
		v3electionpb.Election_Resign_FullMethodName:   &v3electionpb.ResignRequest{Leader: leader},
		metastorepb.Replicas_Start_FullMethodName: &metastorepb.ReplicaStartRequest{
			Source: &metastorepb.ReplicaSource{Endpoints: []string{"http://" + s.addr}},
		},
	}
	conn := dial(t, s.addr)
	users, ctx := pb.NewAuthClient(conn), t.Context()
	root := &pb.AuthUserAddRequest{Name: "root", Options: &authpb.UserAddOptions{NoPassword: true}}
	must[*pb.AuthUserAddResponse](t)(users.UserAdd(ctx, root))
	grant := &pb.AuthUserGrantRoleRequest{User: "root", Role: "root"}
	must[*pb.AuthUserGrantRoleResponse](t)(users.UserGrantRole(ctx, grant))
	must[*pb.AuthEnableResponse](t)(users.AuthEnable(ctx, &pb.AuthEnableRequest{}))
	for method := range policy.ByMethod {
		if slices.Contains(skipped, method) {
			continue
		}
		request := cmp.Or[proto.Message](valid[method], &emptypb.Empty{})
		err := callMethod(ctx, conn, method, request)
		if status.Convert(err).Message() != rpctypes.ErrUserEmpty.Error() {
			t.Errorf("%s: %v, want %v", method, err, rpctypes.ErrUserEmpty)
		}
	}
}
