package corruption

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// KeyspaceView is a member's view of one keyspace. Package driver implements it.
type KeyspaceView interface {
	Keyspace() *state.Keyspace
	Propose(ctx context.Context, c state.Command) (state.CommandResult, uint64, error)
	KeysHash(ctx context.Context, rev int64) (driver.KeysHash, error)
	PeerHashes(ctx context.Context, p driver.PeerTransport, rev int64, silent map[uint64]error) []driver.PeerHash
	ReadBarrier(ctx context.Context) error
}

// UnresponsivePeers records, by member ID, the peers that failed to respond to a hash request. After a peer's
// first timeout, its entry is nil and it gets another chance. After its second timeout, or if it is
// unreachable, the entry holds the error and the peer is no longer queried. A nil map disables the tracking.
type UnresponsivePeers map[uint64]error

// Options configures a Checker.
type Options struct {
	// LocalMemberID is the ID of this member.
	LocalMemberID uint64
	View          KeyspaceView
	Peers         driver.PeerTransport
	// UnresponsivePeers, if not nil, is shared by checkers that run sequentially, so that they do not all
	// wait for the same unresponsive peer.
	UnresponsivePeers UnresponsivePeers
	// RequestTimeout is the timeout of an ordinary client request. The timeout for a peer's hash is a
	// multiple of it.
	RequestTimeout time.Duration
	Logger         *slog.Logger
}

// New returns a Checker for one keyspace.
func New(o Options) *Checker {
	return &Checker{
		localMemberID: o.LocalMemberID, hashSource: keyspaceHashSource{o.View, o.Peers, o.UnresponsivePeers},
		log: o.Logger, minPeerTimeout: requestTimeoutMultiplier * o.RequestTimeout,
	}
}

// keyspaceHashSource adapts a KeyspaceView to hashSource.
type keyspaceHashSource struct {
	KeyspaceView
	peers             driver.PeerTransport
	unresponsivePeers UnresponsivePeers
}

func (v keyspaceHashSource) PeerHashes(ctx context.Context, rev int64) []driver.PeerHash {
	hashes := v.KeyspaceView.PeerHashes(ctx, v.peers, rev, v.unresponsivePeers)
	for _, h := range hashes {
		if v.unresponsivePeers == nil {
			continue
		}
		late := errors.Is(h.Err, context.DeadlineExceeded)
		_, again := v.unresponsivePeers[h.MemberID]
		timedOutTwice := late && again
		if h.Unresponsive || timedOutTwice {
			v.unresponsivePeers[h.MemberID] = h.Err
		} else if late {
			v.unresponsivePeers[h.MemberID] = nil
		}
	}
	return hashes
}

func (v keyspaceHashSource) CompactionHashes() []mvcc.KVHash {
	return v.Keyspace().KV().CompactionHashes()
}

// RaiseCorruptAlarm raises the alarm in this keyspace only. Other keyspaces keep serving.
func (v keyspaceHashSource) RaiseCorruptAlarm(ctx context.Context, member uint64) error {
	for _, a := range v.Keyspace().Alarms() {
		if a.Alarm == pb.AlarmType_CORRUPT && a.MemberID == member {
			return nil
		}
	}
	body, err := proto.Marshal(&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: member, Alarm: pb.AlarmType_CORRUPT})
	if err != nil {
		return err
	}
	r, _, err := v.Propose(ctx, state.Command{Kind: state.KindAlarm, Body: body})
	if err = errors.Join(err, r.Err); err != nil {
		return fmt.Errorf("raise the CORRUPT alarm of member %x: %w", member, err)
	}
	return nil
}
