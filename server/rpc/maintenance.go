package rpc

import (
	"context"
	"fmt"
	"hash/fnv"
	"strconv"
	"strings"
	"time"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/requests"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"

	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// maintenanceServer is etcdserverpb.Maintenance.
type maintenanceServer struct {
	*Server
	pb.UnsafeMaintenanceServer
}

// The gRPC header of a Status also has these fields, even if the call is refused because there is no
// leader.
const (
	headerCluster   = "metastore-cluster"
	headerMember    = "metastore-member"
	headerVersion   = "metastore-version"
	headerCommitted = "metastore-committed"
	// The operator compares the ends of the logs when members have lost their quorum.
	headerLogIndex = "metastore-log-index"
	headerLogTerm  = "metastore-log-term"
	// These are of the first group. The other groups follow in one text, see Server.otherLogs.
	headerOtherLogs = "metastore-other-logs"
	headerSettings  = "metastore-settings" // Options.Settings
	headerLevel     = "metastore-level"    // of the cluster
	headerWritten   = "metastore-written"  // see Server.written
)

// tellStatus sends these fields.
func (s *Server) tellStatus(ctx context.Context) {
	if s.keyspace != nil {
		return // clients of a keyspace must not see the cluster
	}
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	index, term := s.b.LogEnd()
	st := s.b.Status()
	// This never fails for a call over a connection.
	_ = grpc.SetHeader(ctx, metadata.Pairs(headerCluster, number(st.ClusterID), headerMember, number(st.ID),
		headerVersion, Version, headerCommitted, number(st.Committed),
		headerLevel, number(uint64(s.b.Keyspace().Level())),
		headerLogIndex, number(index), headerLogTerm, number(term), headerOtherLogs, s.otherLogs(), headerSettings, s.o.Settings, headerWritten, s.written()))
}

// otherLogs tells where the logs of the other groups end: "2:7/31 3:6/40" says that the one of group 2 ends with
// index 31 of term 7.
func (s *Server) otherLogs() string {
	var logs []string
	if s.router != nil {
		for _, g := range s.o.Keyspaces.GroupStatus() {
			if g.Group != state.FirstGroup {
				logs = append(logs, fmt.Sprintf("%d:%d/%d", g.Group, g.LogTerm, g.LogIndex))
			}
		}
	}
	return strings.Join(logs, " ")
}

// written returns a text that changes with every write to another keyspace, and to users and roles.
// The revision of the default keyspace does not show these writes.
func (s *Server) written() string {
	sum := fnv.New64a()
	add := func(id state.KeyspaceID, revision int64, users uint64) {
		_, _ = fmt.Fprintln(sum, id, revision, users) // a hash takes everything
	}
	add(0, 0, admin.UsersRevision(s.b.Keyspace()))
	if s.router != nil {
		if last := s.o.Keyspaces.LastDeletion(); last > 0 { // the keyspace may be back, and in no backup from between
			add(0, int64(last), 0)
		}
		for _, k := range s.o.Keyspaces.Keyspaces() {
			if k.Ready() {
				add(k.ID(), k.KV().Rev(), admin.UsersRevision(k))
			}
		}
	}
	return strconv.FormatUint(sum.Sum64(), 16)
}

// Status answers with what this member knows, even without a leader.
func (s *maintenanceServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	s.tellStatus(ctx)
	m, st := s.b.Keyspace(), s.b.Status()
	size := m.Size()
	resp := &pb.StatusResponse{
		Header:           s.headerAt(m.KV().Rev()),
		Version:          EtcdVersion,
		StorageVersion:   s.storageVersion(),
		DbSize:           size.TotalBytes,
		DbSizeInUse:      size.UsedBytes,
		DbSizeQuota:      s.quotaBytes(),
		Leader:           st.Leader,
		RaftIndex:        st.Committed,
		RaftAppliedIndex: st.Applied,
		RaftTerm:         st.Term,
		IsLearner:        st.Learner,
		DowngradeInfo:    &pb.DowngradeInfo{Enabled: m.Downgrade() != "", TargetVersion: m.Downgrade()},
	}
	if st.Leader == 0 {
		resp.Errors = append(resp.Errors, rpctypes.ErrNoLeader.Error())
	}
	for _, a := range m.Alarms() {
		resp.Errors = append(resp.Errors, a.String())
	}
	if s.router != nil {
		for _, g := range s.o.Keyspaces.GroupStatus() {
			if g.Leaderless && g.Group != state.FirstGroup {
				resp.Errors = append(resp.Errors, fmt.Sprintf("group %d has no leader", g.Group))
			}
		}
	}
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
	// hashShare is how much of one core a hash takes while other requests are served. It is more
	// than for a snapshot, since clients wait for a hash with their usual timeout.
	hashShare = 0.4
	// maxHashes is how many hashes the member makes at a time, each for another keyspace.
	maxHashes = 4
)

// hashInTurn waits for its turn, and then calls hash. hash has to call pause between its steps.
func (s *maintenanceServer) hashInTurn(ctx context.Context, took prometheus.Observer, hash func(k *state.Keyspace, pause func() error) error) error {
	err := within(ctx, s.hashing, func() error {
		return within(ctx, s.hashes, func() error {
			defer func(begin time.Time) { took.Observe(time.Since(begin).Seconds()) }(time.Now())
			k := s.b.Keyspace()
			return k.RetryWhileDeleting(ctx, func() error {
				pacer := pace.New(hashShare, s.served)
				return hash(k, func() error { return pacer.Pause(ctx) })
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
	err := s.hashInTurn(ctx, s.calls.Hash, func(k *state.Keyspace, pause func() error) (err error) {
		rev = k.KV().Rev()
		hash, err = k.HashInSteps(pause)
		return err
	})
	if err != nil {
		return nil, err
	}
	return &pb.HashResponse{Header: s.headerAt(rev), Hash: hash}, nil
}

func (s *maintenanceServer) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	var hash uint32
	var compact, current int64
	err := s.hashInTurn(ctx, s.calls.HashRev, func(k *state.Keyspace, pause func() error) (err error) {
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
	return &pb.HashKVResponse{Header: s.headerAt(current), Hash: hash, CompactRevision: compact, HashRevision: hashed}, nil
}

// Defragment runs alone: a second one waits for the first.
func (s *maintenanceServer) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	select {
	case s.defragmenting <- struct{}{}:
		defer func() { <-s.defragmenting }()
	case <-ctx.Done():
		return nil, rpcerr.ToGRPC(ctx.Err())
	}
	if s.o.StopOnDefrag && s.keyspace == nil { // for a keyspace, Defragment does nothing
		s.setServing(false, "defrag is active")
		defer s.setServing(true, "")
	}
	if err := s.b.Defragment(); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.DefragmentResponse{}, nil
}

func (s *maintenanceServer) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if !s.b.Status().IsLeader() {
		return nil, rpctypes.ErrGRPCNotLeader
	}
	if m, ok := s.b.Keyspace().Member(r.TargetID); !ok || m.Learner {
		return nil, rpctypes.ErrGRPCBadLeaderTransferee
	}
	if err := s.b.MoveLeader(ctx, r.TargetID); err != nil {
		return nil, rpcerr.ToGRPC(err)
	}
	return &pb.MoveLeaderResponse{}, nil
}
