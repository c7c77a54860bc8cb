package service

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// maintenanceServer implements etcd's Maintenance service.
type maintenanceServer struct {
	*Keyspace
	pb.UnsafeMaintenanceServer
}

// Status reports this member's local view and works without a leader.
func (s *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	s.cluster.SetStatusHeaders(ctx)
	m, err := s.KeyspaceForRead(ctx, true)
	if err != nil {
		return nil, err
	}
	st := s.backend.Status()
	size := m.Size()
	resp := &pb.StatusResponse{
		Header:           s.newResponseHeaderAt(m.KV().Rev()),
		Version:          s.member.EtcdVersion,
		StorageVersion:   s.storageVersion(),
		DbSize:           size.TotalBytes,
		DbSizeInUse:      size.UsedBytes,
		DbSizeQuota:      s.limits.QuotaBytes(),
		Leader:           st.LeaderID,
		RaftIndex:        st.CommitIndex,
		RaftAppliedIndex: st.AppliedIndex,
		RaftTerm:         st.Term,
		IsLearner:        st.IsLearner,
		DowngradeInfo:    &pb.DowngradeInfo{Enabled: m.DowngradeTargetVersion() != "", TargetVersion: m.DowngradeTargetVersion()},
	}
	if st.LeaderID == 0 {
		resp.Errors = append(resp.Errors, rpctypes.ErrNoLeader.Error())
	}
	for _, a := range m.Alarms() {
		resp.Errors = append(resp.Errors, a.String())
	}
	s.cluster.ExtendStatus(resp)
	return resp, nil
}

func (s *maintenanceServer) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if err := requests.CheckAlarm(r); err != nil {
		return nil, err
	}
	m, err := s.propose(ctx, state.KindAlarm, r)
	resp, _ := m.(*pb.AlarmResponse)
	return resp, err
}

const (
	// maxConcurrentHashes limits how many keyspaces a member hashes concurrently.
	maxConcurrentHashes = 4
)

// runThrottledHash calls hash as background work, once no other hash of this keyspace is running and
// the member is below maxConcurrentHashes. hash must call pause between its steps.
func (s *maintenanceServer) runThrottledHash(
	ctx context.Context, duration prometheus.Observer, hash func(k *state.Keyspace, pause func() error) error,
) error {
	err := withSemaphoreSlot(ctx, s.hashLock, func() error {
		return withSemaphoreSlot(ctx, s.member.hashSemaphore, func() error {
			defer func(begin time.Time) { duration.Observe(time.Since(begin).Seconds()) }(time.Now())
			return s.readKeyspace(ctx, func(k *state.Keyspace) error {
				return k.RetryWhileDeletePending(ctx, func() error {
					pacer := pace.New()
					return notFoundIfDeleted(k, hash(k, func() error { return pacer.Pause(ctx) }))
				})
			})
		})
	})
	if err != nil {
		return rpcerr.ToGRPC(err)
	}
	return nil
}

func (s *maintenanceServer) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	var rev int64
	var hash uint32
	err := s.runThrottledHash(ctx, s.member.RequestMetrics.HashDuration, func(k *state.Keyspace, pause func() error) (err error) {
		rev = k.KV().Rev()
		hash, err = k.HashInSteps(pause)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: s.newResponseHeaderAt(rev), Hash: hash}, nil
}

func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	var hash uint32
	var compact, current int64
	err := s.runThrottledHash(ctx, s.member.RequestMetrics.HashKVDuration, func(k *state.Keyspace, pause func() error) (err error) {
		hash, compact, current, err = k.KV().HashKVInSteps(r.Revision, pause)
		return err
	})
	if err != nil {
		return nil, err
	}
	hashed := r.Revision
	if hashed == 0 {
		hashed = current
	}
	return &pb.HashKVResponse{Header: s.newResponseHeaderAt(current), Hash: hash, CompactRevision: compact, HashRevision: hashed}, nil
}

// Defragment runs one defragmentation at a time. Concurrent requests queue.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	select {
	case s.defragLock <- struct{}{}:
		defer func() { <-s.defragLock }()
	case <-ctx.Done():
		return nil, rpcerr.ToGRPC(ctx.Err())
	}
	defer s.cluster.BeginDefragment()()
	if err := s.backend.Defragment(); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.DefragmentResponse{}, nil
}

func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if !s.backend.Status().IsLeader() {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	if m, ok := s.backend.Keyspace().Member(r.TargetID); !ok || m.Learner {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err := s.backend.MoveLeader(ctx, r.TargetID); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.MoveLeaderResponse{}, nil
}

// storageVersion returns the storage version that etcd would report at the current cluster version.
func (s *Keyspace) storageVersion() string {
	return etcdsnap.StorageVersionForCluster(s.backend.Keyspace().ClusterVersion())
}
