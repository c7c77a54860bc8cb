package member

import (
	"context"
	"errors"
	"maps"
	"net"
	"sync/atomic"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// TestMain also checks for leaked goroutines.
func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// server is a configurable fake member for the RPCs that EtcdClient sends.
type server struct {
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	status  *pb.StatusResponse
	members []*pb.Member
	promote error
	// defragment handles Defragment. If it is nil, the RPC hangs.
	defragment error
	// hang is called by Status, which then hangs.
	hang  func(context.Context)
	added chan *pb.MemberAddRequest
}

func (s *server) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	if s.hang != nil {
		s.hang(ctx)
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return s.status, grpc.SetHeader(ctx, metadata.Pairs(headerVersion, "0.2.0", headerLastLogIndex, "31",
		headerLastLogTerm, "3", headerLastLogEntries, "2:3/7 4:2/9", headerSettings, "{}", headerWriteFingerprint, "7f"))
}

func (s *server) MemberList(_ context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	switch {
	case !r.GetLinearizable():
		return nil, errors.New("the list must be linearizable")
	case s.members == nil:
		return nil, rpctypes.ErrGRPCNoLeader
	}
	return &pb.MemberListResponse{Header: &pb.ResponseHeader{}, Members: s.members}, nil
}

func (s *server) MemberAdd(_ context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	s.added <- r
	return &pb.MemberAddResponse{Header: &pb.ResponseHeader{}, Member: &pb.Member{ID: 7}}, nil
}

func (s *server) MemberPromote(context.Context, *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return nil, s.promote
}

func (s *server) MemberRemove(context.Context, *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return nil, rpctypes.ErrGRPCMemberNotFound
}

func (s *server) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	if s.defragment == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return nil, s.defragment
}

func serve(t *testing.T, s *server) string {
	t.Helper()
	return serveWith(t, s, grpc.NewServer())
}

func serveWith(t *testing.T, s interface {
	pb.ClusterServer
	pb.MaintenanceServer
}, g *grpc.Server) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	pb.RegisterClusterServer(g, s)
	pb.RegisterMaintenanceServer(g, s)
	if a, ok := s.(pb.AuthServer); ok {
		pb.RegisterAuthServer(g, a)
	}
	go func() { _ = g.Serve(l) }()
	t.Cleanup(g.Stop)
	return "http://" + l.Addr().String()
}

func statusResponse(id, applied uint64) *pb.StatusResponse {
	return &pb.StatusResponse{
		Header: &pb.ResponseHeader{ClusterId: 0xc, MemberId: id}, Leader: 1, Version: "3.7.3",
		RaftIndex: applied + 1, RaftAppliedIndex: applied, RaftTerm: 3, DbSize: 9,
	}
}

func TestObserveUsesTheNewestMemberList(t *testing.T) {
	old := serve(t, &server{status: statusResponse(1, 10), members: []*pb.Member{{ID: 1}}})
	ahead := serve(t, &server{status: statusResponse(2, 20), members: []*pb.Member{{ID: 2, IsLearner: true}, {ID: 1, Name: "x-0"}}})
	cut := serve(t, &server{status: statusResponse(3, 30)})
	v := NewEtcdClient(Options{}).Observe(t.Context(), []string{old, ahead, cut})
	if v.MemberListErr != nil || len(v.Members) != 2 || v.Members[0].ID != 1 || !v.Members[1].IsLearner {
		t.Fatalf("members %+v, %v", v.Members, v.MemberListErr)
	}
	if logs := v.StatusByEndpoint[cut].LastLogEntryByGroup; !maps.Equal(logs,
		map[int]RaftLogPosition{2: {Term: 3, Index: 7}, 4: {Term: 2, Index: 9}}) {
		t.Errorf("the logs of the other groups end with %v", logs)
	}
	if len(v.StatusByEndpoint) != 3 || v.StatusByEndpoint[cut].ID != 3 || v.StatusByEndpoint[cut].AppliedIndex != 30 ||
		v.StatusByEndpoint[cut].ClusterID != 0xc || v.StatusByEndpoint[cut].LastLogIndex != 31 ||
		v.StatusByEndpoint[cut].LastLogTerm != 3 ||
		v.StatusByEndpoint[cut].Version != "0.2.0" || v.StatusByEndpoint[cut].WriteFingerprint != "7f" {
		t.Fatalf("status %+v, errors %v", v.StatusByEndpoint, v.ErrByEndpoint)
	}
}

func TestObserveWithoutQuorumHasNoList(t *testing.T) {
	cut := serve(t, &server{status: statusResponse(3, 30)})
	v := NewEtcdClient(Options{}).Observe(t.Context(), []string{cut})
	if v.MemberListErr == nil || len(v.Members) != 0 || v.StatusByEndpoint[cut].ID != 3 {
		t.Fatalf("%+v", v)
	}
}

func TestObserveCostsOneTimeoutHoweverManyMembersHang(t *testing.T) {
	endpoints := []string{"http://127.0.0.1:1"}
	var first atomic.Pointer[context.Context]
	hang := func(ctx context.Context) {
		if !first.CompareAndSwap(nil, &ctx) && (*first.Load()).Err() != nil {
			t.Error("a member was asked only after another one had timed out")
		}
	}
	for range 5 {
		endpoints = append(endpoints, serve(t, &server{hang: hang, members: []*pb.Member{{ID: 1}}}))
	}
	alive := serve(t, &server{status: statusResponse(1, 10), members: []*pb.Member{{ID: 1}}})
	v := NewEtcdClient(Options{}).Observe(t.Context(), append(endpoints, alive))
	if len(v.ErrByEndpoint) != 6 || v.StatusByEndpoint[alive].ID != 1 || v.MemberListErr != nil {
		t.Errorf("%+v", v)
	}
}

func TestMembershipErrorsAreTranslated(t *testing.T) {
	s := &server{promote: rpctypes.ErrGRPCLearnerNotReady, added: make(chan *pb.MemberAddRequest, 1)}
	endpoint := serve(t, s)
	e := NewEtcdClient(Options{})
	if err := e.PromoteLearner(t.Context(), []string{endpoint}, 1); !errors.Is(err, ErrTemporarilyRejected) {
		t.Errorf("promote: %v", err)
	}
	if err := e.RemoveMember(t.Context(), []string{endpoint}, 1); !errors.Is(err, ErrMemberNotFound) {
		t.Errorf("remove: %v", err)
	}
	id, err := e.AddLearner(t.Context(), []string{endpoint}, "http://x-1.x-peers.ns.svc:2380")
	if err != nil || id != 7 {
		t.Fatalf("add: %v, %v", id, err)
	}
	if r := <-s.added; !r.GetIsLearner() || r.GetPeerURLs()[0] != "http://x-1.x-peers.ns.svc:2380" {
		t.Errorf("added %v", r)
	}
}

func TestNoEndpointIsAnError(t *testing.T) {
	if err := NewEtcdClient(Options{}).PromoteLearner(t.Context(), nil, 1); err == nil {
		t.Error("promoted without an endpoint")
	}
	if v := NewEtcdClient(Options{}).Observe(t.Context(), nil); v.MemberListErr == nil {
		t.Error("a list from nobody")
	}
}

// An older member does not report the logs of additional Raft groups. That must be distinguishable from a
// member that reports having no such groups.
func TestGroupLogsOfOlderMembers(t *testing.T) {
	if logs := parseLastLogEntriesHeader(metadata.Pairs(headerLastLogIndex, "31")); logs != nil {
		t.Errorf("an older member has %v", logs)
	}
	if logs := parseLastLogEntriesHeader(metadata.Pairs(headerLastLogEntries, "")); logs == nil || len(logs) > 0 {
		t.Errorf("a member without other groups has %#v", logs)
	}
}

func TestOnlyTransientErrorsAreErrNotReady(t *testing.T) {
	for refusal, want := range map[error]bool{
		rpctypes.ErrGRPCUnhealthy: true, rpctypes.ErrGRPCMemberNotEnoughStarted: true, rpctypes.ErrGRPCNoLeader: true,
		rpctypes.ErrGRPCNotLeader: true,
		rpctypes.ErrGRPCTimeout:   false, rpctypes.ErrGRPCMemberNotLearner: false,
	} {
		err := NewEtcdClient(Options{}).PromoteLearner(t.Context(), []string{serve(t, &server{promote: refusal})}, 1)
		if errors.Is(err, ErrTemporarilyRejected) != want || !errors.Is(err, rpctypes.Error(refusal)) {
			t.Errorf("%v became %v", refusal, err)
		}
	}
}
