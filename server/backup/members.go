package backup

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"slices"
	"strconv"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/rpc/metastorepb"
)

const (
	// statusTimeout is how long a member may take to answer a request for its status.
	statusTimeout = 5 * time.Second
	// A connection is pinged every aliveTime, and is lost if there is no answer within
	// aliveTimeout.
	aliveTime, aliveTimeout = 10 * time.Second, 10 * time.Second
	// leaderPatience is how long the members may take to elect a leader.
	leaderPatience = 5 * time.Second
	// maxTries is how often a member is asked for a snapshot, and roundPause the time
	// until members that have failed are asked again.
	maxTries   = 6
	roundPause = time.Second
	// headerVersion is the header in which a member of MetaStore sends its version.
	headerVersion = "metastore-version"
)

// Members says how the members of the cluster are reached.
type Members struct {
	Endpoints []string
	// TLS is used with https. Without a CA file, the system's CAs are used.
	TLS            transport.TLSInfo
	User, Password string
	// NoProxy connects directly, even if HTTPS_PROXY is set.
	NoProxy bool

	// dial lets tests use names that are in no DNS.
	dial []grpc.DialOption
}

func (m Members) validate() error {
	if len(m.Endpoints) == 0 {
		return failure.Errorf(failure.InvalidArgument, "--endpoints is needed: the client URLs of all members")
	}
	for _, e := range m.Endpoints {
		if u, err := url.Parse(e); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return failure.Errorf(failure.InvalidArgument, "--endpoints=%s is not valid: URLs such as https://10.0.0.1:2379 are allowed", e)
		}
	}
	if (m.TLS.CertFile == "") != (m.TLS.KeyFile == "") {
		return failure.Errorf(failure.InvalidArgument, "--cert and --key go together: give both or none")
	}
	return nil
}

// source is a member that has returned its status.
type source struct {
	endpoint string
	client   *clientv3.Client
	status   *pb.StatusResponse
	version  string
	// caughtUp is the connection over which catchUp was answered; empty if there was no need to ask.
	caughtUp string
}

func (s *source) clusterID() string { return strconv.FormatUint(s.status.Header.ClusterId, 16) }
func (s *source) memberID() string  { return strconv.FormatUint(s.status.Header.MemberId, 16) }

// rank is lower for a member that is better to take a snapshot from: a follower with a
// leader comes first, then the leader, then a member without a leader.
func (s *source) rank() int {
	switch {
	case s.status.Leader == 0:
		return 2
	case s.status.Leader == s.status.Header.MemberId:
		return 1
	}
	return 0
}

// cluster sends requests to the members.
type cluster struct {
	members Members
	tls     *tls.Config
	logger  *slog.Logger
	failed  map[string]bool // endpoints, since the last round began
	// leaderless is set once the only member is taken although it has no leader.
	leaderless bool
	// patience is how long a member may take to accept a connection, and to tell its status.
	patience time.Duration
}

func newCluster(m Members, logger *slog.Logger) (*cluster, error) {
	c := &cluster{members: m, logger: logger, failed: map[string]bool{}, patience: statusTimeout}
	var err error
	if c.tls, err = m.TLS.ClientConfig(); err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--cacert, --cert or --key: %w", err)
	}
	return c, nil
}

func (c *cluster) connect(ctx context.Context, endpoint, user string) (*clientv3.Client, error) {
	dial := append(slices.Clone(c.members.dial), metastorepb.WithLargeResponses())
	if c.members.NoProxy {
		dial = append(dial, grpc.WithNoProxy())
	}
	return clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, TLS: c.tls, Username: user, Password: c.members.Password,
		DialTimeout: c.patience, DialKeepAliveTime: aliveTime, DialKeepAliveTimeout: aliveTimeout,
		Context: ctx, Logger: zap.NewNop(), MaxCallRecvMsgSize: 64 << 20,
		DialOptions: dial,
	})
}

// login connects to a member as the user that was given.
func (c *cluster) login(ctx context.Context, endpoint string) (*clientv3.Client, error) {
	client, err := c.connect(ctx, endpoint, c.members.User)
	if errors.Is(err, context.DeadlineExceeded) {
		err = c.whyNot(ctx, endpoint, err)
	}
	return client, err
}

// ask connects to a member and requests its status.
func (c *cluster) ask(ctx context.Context, endpoint string) (*source, error) {
	client, err := c.login(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	var header metadata.MD
	st, err := c.askStatus(ctx, client, grpc.Header(&header))
	if err == nil && st.IsLearner {
		err = errors.New("it is a learner")
	}
	if err == nil && slices.ContainsFunc(st.Errors, isCorruptAlarm(st.Header.MemberId)) {
		err = errors.New("an alarm says that its data is damaged")
	}
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	s := &source{endpoint: endpoint, client: client, status: st}
	if v := header.Get(headerVersion); len(v) > 0 {
		s.version = v[0]
	}
	return s, nil
}

// whyNot adds the reason why authentication timed out, since the client does not return it. It
// sends a request without a user, and adds the error of that request.
func (c *cluster) whyNot(ctx context.Context, endpoint string, because error) error {
	client, err := c.connect(ctx, endpoint, "")
	if err != nil {
		return errors.Join(because, err)
	}
	_, err = c.askStatus(ctx, client)
	return errors.Join(because, err, client.Close())
}

func (c *cluster) askStatus(ctx context.Context, client *clientv3.Client, o ...grpc.CallOption) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	return pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{}, o...)
}

// isCorruptAlarm returns a function that recognizes the text of the member's CORRUPT alarm
// among the errors of a status.
func isCorruptAlarm(member uint64) func(string) bool {
	a := &pb.AlarmMember{MemberID: member, Alarm: pb.AlarmType_CORRUPT}
	return func(s string) bool { return s == a.String() }
}

// next chooses the member to take a snapshot from. The caller closes the client of the source.
//
// A member without a leader cannot tell what the cluster has acknowledged. It is taken only if
// the user has named no other one, which is how the last survivor is saved. The address of a
// keyspace names no member: it may lead to another one the next time.
func (c *cluster) next(ctx context.Context) (*source, error) {
	for begin := time.Now(); ; {
		s, err := c.nextRound(ctx)
		if err != nil || s.status.Leader != 0 || c.leaderless {
			return s, err
		}
		if time.Since(begin) >= leaderPatience {
			keyspace, err := s.isKeyspace(ctx)
			if keyspace {
				err = failure.Errorf(failure.Unreachable, "no member that can be reached has a leader, so that a backup of the keyspace could lack what was acknowledged")
			}
			if err != nil {
				return nil, errors.Join(err, s.client.Close())
			}
			if c.leaderless = len(c.members.Endpoints) == 1; c.leaderless {
				c.logger.Warn("the member has no leader; the backup can lack what only other members have", "endpoint", s.endpoint)
				return s, nil
			}
			err = failure.Errorf(failure.Unreachable, "no member that can be reached has a leader, so that a backup could lack what was acknowledged; to save what one member has, name it alone in --endpoints")
			return nil, errors.Join(err, s.client.Close())
		}
		_ = s.client.Close() // another one will be asked
		if err := c.pause(ctx); err != nil {
			return nil, err
		}
	}
}

// nextRound chooses the best member. Those that have failed are asked again if there is no other.
func (c *cluster) nextRound(ctx context.Context) (*source, error) {
	s, err := c.choose(ctx)
	if err == nil || len(c.failed) == 0 {
		return s, err
	}
	if err := c.pause(ctx); err != nil {
		return nil, err
	}
	return c.choose(ctx)
}

// pause waits for the next round, in which all members are asked.
func (c *cluster) pause(ctx context.Context) error {
	clear(c.failed)
	select {
	case <-time.After(roundPause):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *cluster) choose(ctx context.Context) (*source, error) {
	found, errs := make([]*source, len(c.members.Endpoints)), make([]error, len(c.members.Endpoints))
	var asked sync.WaitGroup
	for i, e := range c.members.Endpoints {
		if c.failed[e] {
			continue
		}
		asked.Go(func() {
			if found[i], errs[i] = c.ask(ctx, e); errs[i] != nil {
				errs[i] = fmt.Errorf("%s: %w", e, errs[i])
			}
		})
	}
	asked.Wait()
	var best *source
	for _, s := range found {
		if s != nil && (best == nil || better(s, best)) {
			best, s = s, best
		}
		if s != nil {
			_ = s.client.Close() // another member is better
		}
	}
	if best == nil {
		return nil, failure.Errorf(memberReason(errs...), "no member can be asked: %w", orNone(errors.Join(errs...)))
	}
	return best, nil
}

func orNone(err error) error {
	if err == nil {
		return errors.New("all have failed")
	}
	return err
}

func better(a, b *source) bool {
	if a.rank() != b.rank() {
		return a.rank() < b.rank()
	}
	return a.status.RaftAppliedIndex > b.status.RaftAppliedIndex
}

// memberReason returns AccessDenied if a member has refused a request, and Unreachable
// for other errors, which may be temporary.
func memberReason(errs ...error) failure.Reason {
	if slices.ContainsFunc(errs, refused) {
		return failure.AccessDenied
	}
	return failure.Unreachable
}

// refused tells whether a member has denied access. For a wrong password or a missing
// user, etcd returns InvalidArgument.
func refused(err error) bool {
	code := codes.OK
	var known rpctypes.EtcdError
	var other interface{ GRPCStatus() *status.Status }
	switch {
	case errors.As(err, &known):
		code = known.Code()
	case errors.As(err, &other):
		code = other.GRPCStatus().Code()
	}
	return code == codes.PermissionDenied || code == codes.Unauthenticated || code == codes.InvalidArgument
}

// catchUp waits until the member has all that the cluster had acknowledged before.
func (s *source) catchUp(ctx context.Context) error {
	if s.status.Leader == 0 {
		return nil // next has accepted a member without a leader
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var by peer.Peer
	_, err := clientv3.RetryKVClient(s.client).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true}, grpc.Peer(&by)) // linearizable
	if err != nil {
		return fmt.Errorf("it does not catch up with the cluster: %w", err)
	}
	s.caughtUp = by.String()
	return nil
}

// snapshot begins to receive the member's snapshot. If ctx ends, the snapshot ends with its cause.
//
// The address may lead to several members, as a keyspace's address does. So the snapshot has to come
// over the connection on which the member has caught up: after another one, it could be from a
// member that lacks something.
func (s *source) snapshot(ctx context.Context, file string) (*incoming, error) {
	stream, err := pb.NewMaintenanceClient(s.client.ActiveConnection()).Snapshot(ctx, &pb.SnapshotRequest{})
	if err != nil {
		return nil, err
	}
	in, err := receiveSnapshot(stream.Header, func() ([]byte, uint64, error) {
		r, err := stream.Recv()
		if cause := context.Cause(ctx); err != nil && cause != nil {
			err = cause
		}
		return r.GetBlob(), r.GetRemainingBytes(), err
	}, file)
	if err != nil {
		return nil, err
	}
	if by, ok := peer.FromContext(stream.Context()); s.caughtUp != "" && (!ok || by.String() != s.caughtUp) {
		return nil, errors.Join(errors.New("the connection was lost before the snapshot"), in.close())
	}
	return in, nil
}

// errCompacted says that the member was compacted after it made its snapshot.
var errCompacted = errors.New("the member was compacted meanwhile")

// describe asks the member for the hash and the number of keys at a revision. It returns
// errCompacted if the member's compact revision is not compactRev any more.
func (s *source) describe(ctx context.Context, rev, compactRev int64) (hash uint32, keys int64, err error) {
	// The client's own HashKV would make another connection, perhaps to a member that lacks the revision.
	h, err := clientv3.RetryMaintenanceClient(s.client, s.client.ActiveConnection()).HashKV(ctx, &pb.HashKVRequest{Revision: rev})
	if err == nil && max(h.CompactRevision, 0) != compactRev {
		err = errCompacted
	}
	if err != nil {
		return 0, 0, wasCompacted(err)
	}
	r, err := s.client.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly(), clientv3.WithRev(rev), clientv3.WithSerializable())
	if err != nil {
		return 0, 0, wasCompacted(err)
	}
	return h.Hash, r.Count, nil
}

func wasCompacted(err error) error {
	if errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
		return errCompacted
	}
	return err
}
