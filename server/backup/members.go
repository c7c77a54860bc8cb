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
	// statusTimeout limits how long a member may take to respond to a Status request.
	statusTimeout = 5 * time.Second
	// Connections are pinged every keepAliveTime, and closed if there is no response within keepAliveTimeout.
	aliveTime, aliveTimeout = 10 * time.Second, 10 * time.Second
	// leaderWaitTimeout is how long a backup waits for the cluster to elect a leader.
	leaderPatience = 5 * time.Second
	// maxSnapshotAttempts limits the number of snapshot requests. memberRetryDelay is the delay before
	// members that failed are tried again.
	maxTries   = 6
	roundPause = time.Second
	// versionHeader is the gRPC header in which a MetaStore member sends its version.
	headerVersion = "metastore-version"
)

// Members holds the endpoints and credentials for connecting to a cluster.
type Members struct {
	Endpoints []string
	// TLS applies to https endpoints. Without a CA file, the system's CAs are used.
	TLS            transport.TLSInfo
	User, Password string
	// NoProxy makes connections ignore HTTPS_PROXY.
	NoProxy bool

	// dialOptions lets tests connect to names that are not in DNS.
	dial []grpc.DialOption
}

func (m Members) validate() error {
	if len(m.Endpoints) == 0 {
		return failure.Errorf(failure.InvalidArgument, "--endpoints is required: specify the client URLs of all members")
	}
	for _, e := range m.Endpoints {
		if u, err := url.Parse(e); err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" {
			return failure.Errorf(failure.InvalidArgument, "--endpoints=%s is not valid: expected URLs such as https://10.0.0.1:2379", e)
		}
	}
	if (m.TLS.CertFile == "") != (m.TLS.KeyFile == "") {
		return failure.Errorf(failure.InvalidArgument, "--cert and --key must be specified together")
	}
	return nil
}

// sourceMember is a connected member and its status.
type source struct {
	endpoint string
	client   *clientv3.Client
	status   *pb.StatusResponse
	version  string
	// caughtUpPeer identifies the connection on which catchUp succeeded. It is empty if catchUp was skipped.
	caughtUp string
}

func (s *source) clusterID() string { return strconv.FormatUint(s.status.Header.ClusterId, 16) }
func (s *source) memberID() string  { return strconv.FormatUint(s.status.Header.MemberId, 16) }

// rank orders members as snapshot sources, lowest first: a follower that has a leader, then the leader, then
// a member without a leader.
func (s *source) rank() int {
	switch {
	case s.status.Leader == 0:
		return 2
	case s.status.Leader == s.status.Header.MemberId:
		return 1
	}
	return 0
}

// memberSelector connects to the members and selects the one to read from.
type cluster struct {
	members Members
	tls     *tls.Config
	logger  *slog.Logger
	failed  map[string]bool // endpoints that failed since the last backoff
	// allowLeaderless is set once the only endpoint has been accepted despite having no leader.
	leaderless bool
	// timeout limits how long a member may take to accept a connection, and to return its status.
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

// login connects to a member and authenticates as the configured user.
func (c *cluster) login(ctx context.Context, endpoint string) (*clientv3.Client, error) {
	client, err := c.connect(ctx, endpoint, c.members.User)
	if errors.Is(err, context.DeadlineExceeded) {
		err = c.whyNot(ctx, endpoint, err)
	}
	return client, err
}

// probe connects to a member and requests its status. It rejects learners and members with a CORRUPT alarm.
func (c *cluster) ask(ctx context.Context, endpoint string) (*source, error) {
	client, err := c.login(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	var header metadata.MD
	st, err := c.askStatus(ctx, client, grpc.Header(&header))
	if err == nil && st.IsLearner {
		err = errors.New("the member is a learner")
	}
	if err == nil && slices.ContainsFunc(st.Errors, isCorruptAlarm(st.Header.MemberId)) {
		err = errors.New("the member has a CORRUPT alarm")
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

// explainLoginTimeout adds the underlying cause to an authentication timeout, which the etcd client does not
// report. It obtains the cause by sending an unauthenticated Status request.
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

// isCorruptAlarm returns a predicate that matches the member's CORRUPT alarm in StatusResponse.Errors.
func isCorruptAlarm(member uint64) func(string) bool {
	a := &pb.AlarmMember{MemberID: member, Alarm: pb.AlarmType_CORRUPT}
	return func(s string) bool { return s == a.String() }
}

// selectForSnapshot selects the member to take a snapshot from. The caller must close the member's client.
//
// A member without a leader may lack acknowledged writes. It is accepted only if it is the only endpoint,
// which is how users back up the last surviving member. The address of a keyspace is never accepted without a
// leader, because it may route to a different member on each connection.
func (c *cluster) next(ctx context.Context) (*source, error) {
	for begin := time.Now(); ; {
		s, err := c.nextRound(ctx)
		if err != nil || s.status.Leader != 0 || c.leaderless {
			return s, err
		}
		if time.Since(begin) >= leaderPatience {
			keyspace, err := s.isKeyspace(ctx)
			if keyspace {
				err = failure.Errorf(failure.Unreachable, "no reachable member has a leader, so a backup of the keyspace could miss acknowledged writes")
			}
			if err != nil {
				return nil, errors.Join(err, s.client.Close())
			}
			if c.leaderless = len(c.members.Endpoints) == 1; c.leaderless {
				c.logger.Warn("the member has no leader; the backup may miss writes that only other members have", "endpoint", s.endpoint)
				return s, nil
			}
			err = failure.Errorf(failure.Unreachable, "no reachable member has a leader, so a backup could miss acknowledged writes; "+
				"to back up one member anyway, pass only that member in --endpoints")
			return nil, errors.Join(err, s.client.Close())
		}
		_ = s.client.Close() // the selection is repeated
		if err := c.pause(ctx); err != nil {
			return nil, err
		}
	}
}

// selectWithRetry selects the best member. If no other member is available, it backs off and retries the
// members that failed earlier.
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

// backOff waits for memberRetryDelay and makes all members eligible again.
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
			_ = s.client.Close() // another member was selected
		}
	}
	if best == nil {
		return nil, failure.Errorf(memberReason(errs...), "no member is available: %w", orNone(errors.Join(errs...)))
	}
	return best, nil
}

func orNone(err error) error {
	if err == nil {
		return errors.New("all endpoints have failed")
	}
	return err
}

func better(a, b *source) bool {
	if a.rank() != b.rank() {
		return a.rank() < b.rank()
	}
	return a.status.RaftAppliedIndex > b.status.RaftAppliedIndex
}

// memberFailureReason returns AccessDenied if any member denied access, and otherwise Unreachable, because
// other errors may be transient.
func memberReason(errs ...error) failure.Reason {
	if slices.ContainsFunc(errs, refused) {
		return failure.AccessDenied
	}
	return failure.Unreachable
}

// isAccessDenied reports whether a member denied access. etcd returns InvalidArgument for a wrong password or
// a missing user.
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

// catchUp waits until the member has applied all writes that were acknowledged before the call.
func (s *source) catchUp(ctx context.Context) error {
	if s.status.Leader == 0 {
		return nil // selectForSnapshot accepted a member without a leader
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var by peer.Peer
	_, err := clientv3.RetryKVClient(s.client).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true}, grpc.Peer(&by)) // a linearizable read
	if err != nil {
		return fmt.Errorf("the member failed to catch up with the cluster: %w", err)
	}
	s.caughtUp = by.String()
	return nil
}

// snapshot starts receiving the member's snapshot. If ctx is canceled, reads fail with the cancellation
// cause.
//
// An endpoint can route to several members, as a keyspace's address does. The snapshot must therefore use the
// same connection as catchUp; after a reconnect, it could come from a member that is behind.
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
		return nil, errors.Join(errors.New("the connection was lost before the snapshot started"), in.close())
	}
	return in, nil
}

// errCompacted indicates that a compaction happened after the member created its snapshot.
var errCompacted = errors.New("the member compacted its history during the snapshot")

// hashAndCount returns the member's HashKV and key count at a revision. It returns errCompacted if the
// member's compact revision is no longer compactRev.
func (s *source) describe(ctx context.Context, rev, compactRev int64) (hash uint32, keys int64, err error) {
	// clientv3's HashKV would open a new connection, possibly to a member that lacks the revision.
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
