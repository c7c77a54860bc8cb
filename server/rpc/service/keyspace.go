// Package service implements etcd's gRPC services, and MetaStore's per-keyspace ones, for one keyspace. There is one
// file per service. A handler authorizes its caller, reads from the Backend or proposes to it (propose.go), and
// returns etcd's errors. The package holds no store state. Only rare and expensive RPCs, such as Hash and Snapshot,
// queue behind each other.
//
// A handler does not know how its RPC was routed, nor whether the keyspace is a tenant's. What differs between
// keyspaces is behind Limits and ClusterView.
package service

import (
	"context"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"metastore.io/metastore/server/rpc/authz"
	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/call"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// Keyspace is the state that the services of one keyspace share. It is safe for concurrent use.
type Keyspace struct {
	member     *Member
	backend    Backend
	authorizer *authz.Authorizer
	limits     Limits
	cluster    ClusterView

	readBatcher     call.ReadBatcher
	inlineProposer  call.InlineProposer
	passwordLimiter passwordLimiter
	usageLimiter    *usageLimiter
	// defragLock is held while a defragmentation runs, and hashLock while a Hash or HashKV RPC does.
	defragLock, hashLock chan struct{}
	// changeFeedReadSemaphore limits the concurrent change feed reads.
	changeFeedReadSemaphore chan struct{}

	// These counters are the keyspace's metrics.
	RangeCount, TxnCount, FailedProposalCount atomic.Uint64
}

// NewKeyspace returns the services of a keyspace. While idle, they have no goroutines or timers.
func (m *Member) NewKeyspace(b Backend, a *authz.Authorizer, l Limits, v ClusterView) *Keyspace {
	s := &Keyspace{
		member:                  m,
		backend:                 b,
		authorizer:              a,
		limits:                  l,
		cluster:                 v,
		readBatcher:             call.ReadBatcher{Raft: b},
		passwordLimiter:         newPasswordLimiter(m.PasswordSemaphore, l),
		usageLimiter:            newUsageLimiter(&m.usageSlots),
		defragLock:              make(chan struct{}, 1),
		hashLock:                make(chan struct{}, 1),
		changeFeedReadSemaphore: make(chan struct{}, maxConcurrentChangeFeedReads),
	}
	s.inlineProposer = call.InlineProposer{Raft: b, BuildResponse: s.finishProposal}
	return s
}

// Register registers the services that every keyspace offers.
func (s *Keyspace) Register(g grpc.ServiceRegistrar) {
	pb.RegisterKVServer(g, &kvServer{Keyspace: s})
	pb.RegisterWatchServer(g, &watchServer{Keyspace: s})
	pb.RegisterLeaseServer(g, &leaseServer{Keyspace: s})
	pb.RegisterClusterServer(g, &clusterServer{Keyspace: s})
	pb.RegisterMaintenanceServer(g, &maintenanceServer{Keyspace: s})
	pb.RegisterAuthServer(g, &authServer{Keyspace: s})
	v3lockpb.RegisterLockServer(g, &lockServer{Keyspace: s})
	v3electionpb.RegisterElectionServer(g, &electionServer{Keyspace: s})
	metastorepb.RegisterChangesServer(g, &changesServer{Keyspace: s})
	metastorepb.RegisterUsageServer(g, &usageServer{Keyspace: s})
	metastorepb.RegisterFencesServer(g, &fencesServer{Keyspace: s})
	metastorepb.RegisterTopServer(g, &topServer{Keyspace: s})
	healthpb.RegisterHealthServer(g, s.member.Health)
}

// newMemoryReservation returns an empty reservation that counts against the keyspace.
func (s *Keyspace) newMemoryReservation(ctx context.Context, from *budget.Budget) budget.Reservation {
	r := from.NewReservation(ctx)
	r.SetKeyspaceID(s.limits.BudgetID())
	return r
}

// newResponseHeader returns a response header without a revision.
func (s *Keyspace) newResponseHeader() *pb.ResponseHeader {
	st := s.backend.Status()
	return &pb.ResponseHeader{ClusterId: st.ClusterID, MemberId: st.ID, RaftTerm: st.Term}
}

// newResponseHeaderAt returns a response header with the given revision.
func (s *Keyspace) newResponseHeaderAt(rev int64) *pb.ResponseHeader {
	h := s.newResponseHeader()
	h.Revision = rev
	return h
}

// fillResponseHeader sets the cluster ID, member ID and Raft term, which the state machine does not know.
func (s *Keyspace) fillResponseHeader(h *pb.ResponseHeader) {
	st := s.backend.Status()
	h.ClusterId = st.ClusterID
	h.MemberId = st.ID
	h.RaftTerm = st.Term
}
