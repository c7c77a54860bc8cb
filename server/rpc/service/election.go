package service

import (
	"context"
	"errors"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/rpcerr"
)

// errMissingLeaderKey is returned for a Proclaim or Resign request without a leader key.
var errMissingLeaderKey = errors.New(`"leader" field must be provided`)

// electionServer implements etcd's Election service. The oldest key under the election's prefix belongs to
// the leader and holds the proclaimed value.
type electionServer struct {
	*Keyspace
	v3electionpb.UnsafeElectionServer
}

// Campaign blocks until the caller is elected.
func (s *electionServer) Campaign(ctx context.Context, r *v3electionpb.CampaignRequest) (*v3electionpb.CampaignResponse, error) {
	ctx = authz.WithIdentityCache(ctx)
	session, err := s.newSession(ctx, r.Lease)
	if err != nil {
		return nil, err
	}
	e := concurrency.NewElection(session, string(r.Name))
	if err := e.Campaign(ctx, string(r.Value)); err != nil {
		s.revokeSessionLease(ctx, session, r.Lease)
		return nil, err
	}
	leader := &v3electionpb.LeaderKey{Name: r.Name, Key: []byte(e.Key()), Rev: e.Rev(), Lease: int64(session.Lease())}
	return &v3electionpb.CampaignResponse{Header: e.Header(), Leader: leader}, nil
}

// Proclaim updates the leader's value without a new election.
func (s *electionServer) Proclaim(ctx context.Context, r *v3electionpb.ProclaimRequest) (*v3electionpb.ProclaimResponse, error) {
	e, err := s.resumeElection(ctx, r.Leader)
	if err != nil {
		return nil, err
	}
	if err := e.Proclaim(ctx, string(r.Value)); err != nil {
		return nil, err
	}
	return &v3electionpb.ProclaimResponse{Header: e.Header()}, nil
}

// Resign releases leadership. It is a no-op if the caller is not the leader.
func (s *electionServer) Resign(ctx context.Context, r *v3electionpb.ResignRequest) (*v3electionpb.ResignResponse, error) {
	e, err := s.resumeElection(ctx, r.Leader)
	if err != nil {
		return nil, err
	}
	if err := e.Resign(ctx); err != nil {
		return nil, err
	}
	return &v3electionpb.ResignResponse{Header: e.Header()}, nil
}

func (s *electionServer) resumeElection(ctx context.Context, l *v3electionpb.LeaderKey) (*concurrency.Election, error) {
	if l == nil {
		return nil, errMissingLeaderKey
	}
	session, err := s.newSession(ctx, l.Lease)
	if err != nil {
		return nil, err
	}
	return concurrency.ResumeElection(session, string(l.Name), string(l.Key), l.Rev), nil
}

// newReadOnlyElection returns a handle on the election for a caller that is not a candidate.
func (s *electionServer) newReadOnlyElection(ctx context.Context, name []byte) (*concurrency.Election, error) {
	const noLease = -1
	session, err := s.newSession(ctx, noLease)
	if err != nil {
		return nil, err
	}
	return concurrency.NewElection(session, string(name)), nil
}

// Leader returns the current leader's key and value.
func (s *electionServer) Leader(ctx context.Context, r *v3electionpb.LeaderRequest) (*v3electionpb.LeaderResponse, error) {
	e, err := s.newReadOnlyElection(ctx, r.Name)
	if err != nil {
		return nil, err
	}
	resp, err := e.Leader(ctx)
	if err != nil {
		return nil, err
	}
	return newLeaderResponse(resp), nil
}

// Observe streams the current leader's key and value, followed by every change.
func (s *electionServer) Observe(r *v3electionpb.LeaderRequest, stream grpc.ServerStreamingServer[v3electionpb.LeaderResponse]) error {
	ctx, cancel := context.WithCancel(authz.WithIdentityCache(stream.Context()))
	defer cancel()
	e, err := s.newReadOnlyElection(ctx, r.Name)
	if err != nil {
		return err
	}
	for resp := range e.Observe(ctx) {
		if _, err := s.authorizer.AuthorizeRange(ctx, resp.Kvs[0].Key, nil); err != nil { // the permission may have been revoked
			return err
		}
		if err := stream.Send(newLeaderResponse(resp)); err != nil {
			return err
		}
	}
	if ctx.Err() != nil {
		return rpcerr.FromContext(stream.Context())
	}
	// Observe hides the error that stopped it. A deleted keyspace must not look like an election without a leader.
	_, err = s.KeyspaceForRead(ctx, true)
	return err
}

func newLeaderResponse(r *clientv3.GetResponse) *v3electionpb.LeaderResponse {
	return &v3electionpb.LeaderResponse{Header: r.Header, Kv: r.Kvs[0]}
}
