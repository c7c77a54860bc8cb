package service

import (
	"context"
	"math"
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
)

// clusterServer implements etcd's Cluster service. As in etcd, its response headers carry no revision.
type clusterServer struct {
	*Keyspace
	pb.UnsafeClusterServer
}

// MemberAdd adds a voter or a learner. As in etcd, it validates the peer URLs before it checks the caller's
// permission.
func (s *clusterServer) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	urls, err := types.NewURLs(r.PeerURLs)
	if err != nil {
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	if err := s.authorizer.AuthorizeAdmin(ctx); err != nil {
		return nil, err
	}
	m := state.Member{ID: s.unusedMemberID(), PeerURLs: urls.StringSlice(), Learner: r.IsLearner}
	kind := state.AddVoter
	if r.IsLearner {
		kind = state.AddLearner
	}
	members, err := s.backend.ChangeMembers(ctx, state.MemberChange{Kind: kind, Member: m})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.MemberAddResponse{Header: s.newResponseHeader(), Member: memberToProto(m), Members: membersToProto(members)}, nil
}

// unusedMemberID returns an ID that no current or removed member has. The top bit is clear because the raft
// library reserves some of the highest IDs.
func (s *clusterServer) unusedMemberID() uint64 {
	m := s.backend.Keyspace()
	for {
		id := 1 + rand.Uint64N(math.MaxInt64)
		if _, taken := m.Member(id); !taken && !m.IsMemberRemoved(id) {
			return id
		}
	}
}

func (s *clusterServer) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	members, err := s.backend.ChangeMembers(ctx, state.MemberChange{Kind: state.RemoveMember, Member: state.Member{ID: r.ID}})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.MemberRemoveResponse{Header: s.newResponseHeader(), Members: membersToProto(members)}, nil
}

func (s *clusterServer) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	members, err := s.backend.ChangeMembers(ctx, state.MemberChange{Kind: state.PromoteLearner, Member: state.Member{ID: r.ID}})
	if err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.MemberPromoteResponse{Header: s.newResponseHeader(), Members: membersToProto(members)}, nil
}

// MemberUpdate changes a member's peer URLs. Unlike etcd, which accepts invalid URLs and then fails to
// restart, it rejects them, but only after the permission and the member ID have been checked.
func (s *clusterServer) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	urls, err := types.NewURLs(r.PeerURLs)
	if err != nil {
		m, err := s.KeyspaceForRead(ctx, false)
		if err != nil {
			return nil, err
		}
		if _, known := m.Member(r.ID); !known {
			return nil, rpctypes.ErrGRPCMemberNotFound
		}
		return nil, rpctypes.ErrGRPCMemberBadURLs
	}
	m := &pb.Member{ID: r.ID, PeerURLs: urls.StringSlice()}
	if _, err := s.propose(ctx, state.KindMemberUpdate, m); err != nil {
		return nil, err
	}
	return &pb.MemberUpdateResponse{Header: s.newResponseHeader(), Members: membersToProto(s.backend.Keyspace().Members())}, nil
}

func (s *clusterServer) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	m, err := s.KeyspaceForRead(ctx, !r.Linearizable)
	if err != nil {
		return nil, err
	}
	members := membersToProto(m.Members())
	s.cluster.RewriteMembers(ctx, members)
	return &pb.MemberListResponse{Header: s.newResponseHeader(), Members: members}, nil
}

func membersToProto(members []state.Member) []*pb.Member {
	out := make([]*pb.Member, len(members))
	for i, m := range members {
		out[i] = memberToProto(m)
	}
	return out
}

func memberToProto(m state.Member) *pb.Member {
	return &pb.Member{ID: m.ID, Name: m.Name, PeerURLs: m.PeerURLs, ClientURLs: m.ClientURLs, IsLearner: m.Learner}
}
