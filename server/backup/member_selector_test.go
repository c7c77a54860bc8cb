package backup

import (
	"context"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// laggingMember acts as a follower that serves another member's stale state and never catches up.
type laggingMember struct {
	pb.UnimplementedKVServer
	pb.UnimplementedMaintenanceServer
	state pb.MaintenanceClient
	// leader is 0 if the member has none.
	cluster, leader uint64
	// keyspaces is nil if the member does not implement the Keyspaces service.
	keyspaces metastorepb.KeyspacesServer
}

// failingKeyspaces fails the request that determines whether an endpoint is a keyspace's address.
type failingKeyspaces struct {
	metastorepb.UnimplementedKeyspacesServer
}

func (failingKeyspaces) List(context.Context, *metastorepb.KeyspaceListRequest) (*metastorepb.KeyspaceListResponse, error) {
	return nil, status.Error(codes.Unavailable, "try again")
}

func (l *laggingMember) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	s, err := l.state.Status(ctx, r)
	if err == nil {
		s.Header.ClusterId, s.Leader = l.cluster, l.leader
	}
	return s, err
}

func (l *laggingMember) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if r.Serializable {
		return &pb.RangeResponse{Header: &pb.ResponseHeader{}}, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func (l *laggingMember) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	return l.state.HashKV(ctx, r)
}

func (l *laggingMember) Snapshot(r *pb.SnapshotRequest, to grpc.ServerStreamingServer[pb.SnapshotResponse]) error {
	from, err := l.state.Snapshot(to.Context(), r)
	for err == nil {
		var part *pb.SnapshotResponse
		if part, err = from.Recv(); err == nil {
			err = to.Send(part)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

func (l *laggingMember) serve(t *testing.T) (endpoint string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	pb.RegisterKVServer(s, l)
	pb.RegisterMaintenanceServer(s, l)
	if l.keyspaces != nil {
		metastorepb.RegisterKeyspacesServer(s, l.keyspaces)
	}
	go func() { _ = s.Serve(listener) }() // Serve returns when Stop is called
	t.Cleanup(s.Stop)
	return "http://" + listener.Addr().String()
}

// startLaggingPair starts an up-to-date member and a lagging member with fewer keys.
func startLaggingPair(t *testing.T, leader uint64) (ahead string, current *clientv3.Client, lag *laggingMember) {
	t.Helper()
	ahead, current = startMember(t, 30)
	_, old := startMember(t, 1)
	st, err := current.Status(t.Context(), ahead)
	if err != nil {
		t.Fatal(err)
	}
	return ahead, current, &laggingMember{
		state: pb.NewMaintenanceClient(old.ActiveConnection()), cluster: st.Header.ClusterId, leader: leader,
	}
}

// A backup contains all writes acknowledged before it started. It is therefore not taken from a lagging
// follower, although followers are preferred.
func TestBackupHasWhatWasAcknowledged(t *testing.T) {
	t.Parallel()
	ahead, current, lag := startLaggingPair(t, 7)
	now, err := current.Get(t.Context(), "k0")
	if err != nil {
		t.Fatal(err)
	}
	m := take(t, ahead, "b", t.TempDir(), func(o *TakeOptions) { o.Connection.Endpoints = []string{lag.serve(t), ahead} })
	if m.Revision < now.Header.Revision {
		t.Errorf("the backup has revision %d, acknowledged was %d", m.Revision, now.Header.Revision)
	}
}

// HashKV at the compact revision returns the hash from before the compaction, which a restore cannot reproduce.
func TestBackupOfFullyCompactedStoreHasHash(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 30)
	last, err := client.Put(t.Context(), "k0", "overwritten")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Compact(t.Context(), last.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
	want, err := pb.NewMaintenanceClient(client.ActiveConnection()).HashKV(t.Context(), &pb.HashKVRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if m := take(t, endpoint, "b", t.TempDir(), nil); m.KVHash != want.Hash {
		t.Errorf("the backup has hash %x, want %x", m.KVHash, want.Hash)
	}
}

// One endpoint can route to several members. If the connection to the member that caught up is lost, a new
// connection may reach a lagging member, whose snapshot must be rejected.
func TestSnapshotIsFromTheMemberThatCaughtUp(t *testing.T) {
	t.Parallel()
	ahead, _, lag := startLaggingPair(t, 7)
	behindIt := lag.serve(t)
	var first net.Conn
	again := make(chan struct{})
	dialsAgain := sync.OnceFunc(func() { close(again) })
	c, err := newMemberSelector(
		ClusterConnection{dialOptions: []grpc.DialOption{grpc.WithContextDialer(
			func(ctx context.Context, _ string) (conn net.Conn, err error) {
				if first != nil {
					dialsAgain()
					return (&net.Dialer{}).DialContext(ctx, "tcp", strings.TrimPrefix(behindIt, "http://"))
				}
				first, err = (&net.Dialer{}).DialContext(ctx, "tcp", strings.TrimPrefix(ahead, "http://"))
				return first, err
			})}}, discardLogger)
	if err != nil {
		t.Fatal(err)
	}
	s, err := c.probeMember(t.Context(), "http://stores.test:2379")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.client.Close() })
	if err := s.waitUntilCaughtUp(t.Context()); err != nil {
		t.Fatal(err)
	}
	_ = first.Close()
	<-again // wait until the client has noticed the lost connection
	if _, err := s.openSnapshotStream(t.Context(), filepath.Join(t.TempDir(), "snapshot")); err == nil ||
		!strings.Contains(err.Error(), "the connection was lost before the snapshot started") {
		t.Errorf("the snapshot of a member that lags behind: %v", err)
	}
}

// A member without a leader is backed up only if it is the only endpoint.
func TestBackupWithoutLeader(t *testing.T) {
	t.Parallel()
	_, _, lag := startLaggingPair(t, 0)
	o := takeOptions(t, lag.serve(t), "b", t.TempDir())
	o.Connection.Endpoints = append(o.Connection.Endpoints, lag.serve(t))
	_, err := Take(t.Context(), o)
	wantReason(t, "a member without a leader beside another one", err, failure.Unreachable)
	if m := take(t, lag.serve(t), "b", t.TempDir(), nil); m.Revision != 2 {
		t.Errorf("the only member has revision 2, its backup has %d", m.Revision)
	}
	lag.keyspaces = failingKeyspaces{}
	_, err = Take(t.Context(), takeOptions(t, lag.serve(t), "b", t.TempDir()))
	wantReason(t, "a member without a leader that may be one of a keyspace's address", err, failure.Unreachable)
}
