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
	// memberStatusTimeout limits how long a member may take to respond to a Status request.
	memberStatusTimeout = 5 * time.Second
	// Connections are pinged every keepAliveTime, and closed if there is no response within keepAliveTimeout.
	keepAliveTime, keepAliveTimeout = 10 * time.Second, 10 * time.Second
	// leaderWaitTimeout is how long a backup waits for the cluster to elect a leader.
	leaderWaitTimeout = 5 * time.Second
	// maxSnapshotAttempts limits the number of snapshot requests. memberRetryDelay is the delay before
	// members that failed are tried again.
	maxSnapshotAttempts = 6
	memberRetryDelay    = time.Second
	// versionHeader is the gRPC header in which a MetaStore member sends its version.
	versionHeader = "metastore-version"
)

// ClusterConnection holds the endpoints and credentials for connecting to a cluster.
type ClusterConnection struct {
	Endpoints []string
	// TLS applies to https endpoints. Without a CA file, the system's CAs are used.
	TLS            transport.TLSInfo
	User, Password string
	// IgnoreProxy makes connections ignore HTTPS_PROXY.
	IgnoreProxy bool

	// dialOptions lets tests connect to names that are not in DNS.
	dialOptions []grpc.DialOption
}

func (m ClusterConnection) validate() error {
	if len(m.Endpoints) == 0 {
		return failure.Errorf(failure.InvalidArgument, "--endpoints is required: specify the client URLs of all members")
	}
	for _, e := range m.Endpoints {
		u, err := url.Parse(e)
		isHTTP := err == nil && slices.Contains([]string{"http", "https"}, u.Scheme)
		if !isHTTP || u.Host == "" {
			return failure.Errorf(failure.InvalidArgument, "--endpoints=%s is not valid: expected URLs such as https://10.0.0.1:2379", e)
		}
	}
	if (m.TLS.CertFile == "") != (m.TLS.KeyFile == "") {
		return failure.Errorf(failure.InvalidArgument, "--cert and --key must be specified together")
	}
	return nil
}

// sourceMember is a connected member and its status.
type sourceMember struct {
	endpoint         string
	client           *clientv3.Client
	status           *pb.StatusResponse
	metaStoreVersion string
	// linearizableReadAddr is the address of the member that served the linearizable read in
	// waitUntilCaughtUp. The snapshot must come from the same address. It is empty if the read was skipped.
	linearizableReadAddr string
}

func (s *sourceMember) clusterID() string { return strconv.FormatUint(s.status.Header.ClusterId, 16) }
func (s *sourceMember) memberID() string  { return strconv.FormatUint(s.status.Header.MemberId, 16) }

// preferenceRank orders members as snapshot sources, lowest first: a follower that has a leader, then the leader, then
// a member without a leader.
func (s *sourceMember) preferenceRank() int {
	switch {
	case s.status.Leader == 0:
		return 2
	case s.status.Leader == s.status.Header.MemberId:
		return 1
	}
	return 0
}

// memberSelector connects to the members and selects the one to read from.
type memberSelector struct {
	connection      ClusterConnection
	tls             *tls.Config
	logger          *slog.Logger
	failedEndpoints map[string]bool // endpoints that recently failed, and are skipped until the next backoff
	// allowLeaderless is set once the selector has decided to back up a member that has no leader, which it
	// does only if that member is the only endpoint.
	allowLeaderless bool
	// memberTimeout limits how long a member may take to accept a connection, and to return its status.
	memberTimeout time.Duration
}

func newMemberSelector(m ClusterConnection, logger *slog.Logger) (*memberSelector, error) {
	c := &memberSelector{connection: m, logger: logger, failedEndpoints: map[string]bool{}, memberTimeout: memberStatusTimeout}
	var err error
	if c.tls, err = m.TLS.ClientConfig(); err != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "--cacert, --cert or --key: %w", err)
	}
	return c, nil
}

func (c *memberSelector) connect(ctx context.Context, endpoint, user string) (*clientv3.Client, error) {
	dial := append(slices.Clone(c.connection.dialOptions), metastorepb.WithLargeResponses(),
		grpc.WithUserAgent(metastorepb.AdminUserAgent))
	if c.connection.IgnoreProxy {
		dial = append(dial, grpc.WithNoProxy())
	}
	return clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, TLS: c.tls, Username: user, Password: c.connection.Password,
		DialTimeout: c.memberTimeout, DialKeepAliveTime: keepAliveTime, DialKeepAliveTimeout: keepAliveTimeout,
		Context: ctx, Logger: zap.NewNop(), MaxCallRecvMsgSize: 64 << 20,
		DialOptions: dial,
	})
}

// connectAndLogIn connects to a member and authenticates as the configured user.
func (c *memberSelector) connectAndLogIn(ctx context.Context, endpoint string) (*clientv3.Client, error) {
	client, err := c.connect(ctx, endpoint, c.connection.User)
	if errors.Is(err, context.DeadlineExceeded) {
		err = c.explainLoginTimeout(ctx, endpoint, err)
	}
	return client, err
}

// probeMember connects to a member and requests its status. It rejects learners and members with a CORRUPT alarm.
func (c *memberSelector) probeMember(ctx context.Context, endpoint string) (*sourceMember, error) {
	client, err := c.connectAndLogIn(ctx, endpoint)
	if err != nil {
		return nil, err
	}
	var header metadata.MD
	st, err := c.requestStatus(ctx, client, grpc.Header(&header))
	if err == nil && st.IsLearner {
		err = errors.New("the member is a learner")
	}
	if err == nil && slices.ContainsFunc(st.Errors, corruptAlarmMatcher(st.Header.MemberId)) {
		err = errors.New("the member has a CORRUPT alarm")
	}
	if err != nil {
		return nil, errors.Join(err, client.Close())
	}
	s := &sourceMember{endpoint: endpoint, client: client, status: st}
	if v := header.Get(versionHeader); len(v) > 0 {
		s.metaStoreVersion = v[0]
	}
	return s, nil
}

// explainLoginTimeout adds the underlying cause to an authentication timeout, which the etcd client does not
// report. It obtains the cause by sending an unauthenticated Status request.
func (c *memberSelector) explainLoginTimeout(ctx context.Context, endpoint string, timeoutErr error) error {
	client, err := c.connect(ctx, endpoint, "")
	if err != nil {
		return errors.Join(timeoutErr, err)
	}
	_, err = c.requestStatus(ctx, client)
	return errors.Join(timeoutErr, err, client.Close())
}

func (c *memberSelector) requestStatus(ctx context.Context, client *clientv3.Client, o ...grpc.CallOption) (*pb.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, c.memberTimeout)
	defer cancel()
	return pb.NewMaintenanceClient(client.ActiveConnection()).Status(ctx, &pb.StatusRequest{}, o...)
}

// corruptAlarmMatcher returns a predicate that matches the member's CORRUPT alarm in StatusResponse.Errors.
func corruptAlarmMatcher(member uint64) func(string) bool {
	a := &pb.AlarmMember{MemberID: member, Alarm: pb.AlarmType_CORRUPT}
	return func(s string) bool { return s == a.String() }
}

// selectForSnapshot selects the member to take a snapshot from. The caller must close the member's client.
//
// A member without a leader may lack acknowledged writes. It is accepted only if it is the only endpoint,
// which is how users back up the last surviving member. An endpoint that routes to a non-default keyspace is
// never accepted without a leader, because it may reach a different member on each connection.
func (c *memberSelector) selectForSnapshot(ctx context.Context) (*sourceMember, error) {
	for begin := time.Now(); ; {
		s, err := c.selectWithRetry(ctx)
		if err != nil || s.status.Leader != 0 || c.allowLeaderless {
			return s, err
		}
		if time.Since(begin) >= leaderWaitTimeout {
			keyspace, err := s.isKeyspaceEndpoint(ctx)
			if keyspace {
				err = failure.Errorf(failure.Unreachable,
					"no reachable member has a leader, so a backup of the keyspace could miss acknowledged writes")
			}
			if err != nil {
				return nil, errors.Join(err, s.client.Close())
			}
			if c.allowLeaderless = len(c.connection.Endpoints) == 1; c.allowLeaderless {
				c.logger.Warn("the member has no leader; the backup may miss writes that only other members have", "endpoint", s.endpoint)
				return s, nil
			}
			err = failure.Errorf(failure.Unreachable, "no reachable member has a leader, so a backup could miss acknowledged writes; "+
				"to back up one member anyway, pass only that member in --endpoints")
			return nil, errors.Join(err, s.client.Close())
		}
		_ = s.client.Close() // close the connection; the next attempt opens a new one
		if err := c.backOffAndResetFailures(ctx); err != nil {
			return nil, err
		}
	}
}

// selectWithRetry selects the best member among those that have not failed recently. If none of them is
// available, it backs off and tries all members again.
func (c *memberSelector) selectWithRetry(ctx context.Context) (*sourceMember, error) {
	s, err := c.selectBest(ctx)
	if err == nil || len(c.failedEndpoints) == 0 {
		return s, err
	}
	if err := c.backOffAndResetFailures(ctx); err != nil {
		return nil, err
	}
	return c.selectBest(ctx)
}

// backOffAndResetFailures waits for memberRetryDelay and makes all members eligible again.
func (c *memberSelector) backOffAndResetFailures(ctx context.Context) error {
	clear(c.failedEndpoints)
	select {
	case <-time.After(memberRetryDelay):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *memberSelector) selectBest(ctx context.Context) (*sourceMember, error) {
	candidates := make([]*sourceMember, len(c.connection.Endpoints))
	errs := make([]error, len(c.connection.Endpoints))
	var probes sync.WaitGroup
	for i, e := range c.connection.Endpoints {
		if c.failedEndpoints[e] {
			continue
		}
		probes.Go(func() {
			if candidates[i], errs[i] = c.probeMember(ctx, e); errs[i] != nil {
				errs[i] = fmt.Errorf("%s: %w", e, errs[i])
			}
		})
	}
	probes.Wait()
	var best *sourceMember
	for _, s := range candidates {
		if s == nil {
			continue
		}
		if best == nil || isBetterSource(s, best) {
			best, s = s, best
		}
		if s != nil {
			_ = s.client.Close() // this member was not selected, so its client is not needed
		}
	}
	if best == nil {
		return nil, failure.Errorf(memberFailureReason(errs...), "no member is available: %w",
			defaultToAllEndpointsFailedError(errors.Join(errs...)))
	}
	return best, nil
}

func defaultToAllEndpointsFailedError(err error) error {
	if err == nil {
		return errors.New("all endpoints have failed")
	}
	return err
}

func isBetterSource(a, b *sourceMember) bool {
	if a.preferenceRank() != b.preferenceRank() {
		return a.preferenceRank() < b.preferenceRank()
	}
	return a.status.RaftAppliedIndex > b.status.RaftAppliedIndex
}

// memberFailureReason returns AccessDenied if any member denied access, and otherwise Unreachable, because
// other errors may be transient.
func memberFailureReason(errs ...error) failure.Reason {
	if slices.ContainsFunc(errs, isAccessDenied) {
		return failure.AccessDenied
	}
	return failure.Unreachable
}

// isAccessDenied reports whether a member denied access. etcd returns InvalidArgument for a wrong password or
// a missing user.
func isAccessDenied(err error) bool {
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

// waitUntilCaughtUp waits until the member has applied all writes that were acknowledged before the call.
func (s *sourceMember) waitUntilCaughtUp(ctx context.Context) error {
	if s.status.Leader == 0 {
		return nil // a member without a leader cannot catch up; selectForSnapshot has already decided to use it anyway
	}
	ctx, cancel := context.WithTimeout(ctx, memberStatusTimeout)
	defer cancel()
	var remote peer.Peer
	if err := s.readLinearizably(ctx, grpc.Peer(&remote)); err != nil {
		return fmt.Errorf("the member failed to catch up with the cluster: %w", err)
	}
	s.linearizableReadAddr = remote.String()
	return nil
}

// readLinearizably sends a linearizable read that involves only the member's own cluster. With MetaStore, a read of
// keys would not do: a replica needs its source for that, and a fenced keyspace rejects it. With etcd, a member list
// would not do: it is not linearizable before v3.5, or through a proxy.
func (s *sourceMember) readLinearizably(ctx context.Context, o grpc.CallOption) (err error) {
	isMetaStore := s.metaStoreVersion != ""
	if !isMetaStore { // a tenant is not told the version
		isMetaStore, _ = s.isKeyspaceEndpoint(ctx) // after an error, the read of keys is the safe choice
	}
	if isMetaStore {
		_, err = clientv3.RetryClusterClient(s.client).MemberList(ctx, &pb.MemberListRequest{Linearizable: true}, o)
	} else {
		_, err = clientv3.RetryKVClient(s.client).Range(ctx, &pb.RangeRequest{Key: []byte{0}, CountOnly: true}, o)
	}
	return err
}

// openSnapshotStream starts receiving the member's snapshot. If ctx is canceled, reads fail with the
// cancellation cause.
//
// The snapshot must use the same connection as the linearizable read in waitUntilCaughtUp. An endpoint can
// resolve to several members, so a new connection could reach one that is lagging.
func (s *sourceMember) openSnapshotStream(ctx context.Context, file string) (*snapshotStream, error) {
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
	remote, ok := peer.FromContext(stream.Context())
	sameConnection := ok && remote.String() == s.linearizableReadAddr
	if s.linearizableReadAddr != "" && !sameConnection {
		return nil, errors.Join(errors.New("the connection was lost before the snapshot started"), in.close())
	}
	return in, nil
}

// errCompactedDuringSnapshot indicates that a compaction happened after the member created its snapshot.
var errCompactedDuringSnapshot = errors.New("the member compacted its history during the snapshot")

// fetchHashAndKeyCount returns the member's HashKV and key count at a revision. It returns
// errCompactedDuringSnapshot if the member's compact revision is no longer compactRev.
func (s *sourceMember) fetchHashAndKeyCount(ctx context.Context, rev, compactRev int64) (hash uint32, keys int64, err error) {
	// Call HashKV on the existing connection. clientv3's own HashKV method would open a new one, possibly to
	// a member that lacks the revision.
	maintenance := clientv3.RetryMaintenanceClient(s.client, s.client.ActiveConnection())
	h, err := maintenance.HashKV(ctx, &pb.HashKVRequest{Revision: rev})
	if err == nil && rev == compactRev && h.CompactRevision < compactRev {
		// This is the hash from before the compaction. Only a request for the latest revision is never cached.
		if h, err = maintenance.HashKV(ctx, &pb.HashKVRequest{}); err == nil && h.Header.GetRevision() != rev {
			err = errCompactedDuringSnapshot
		}
	}
	if err == nil && max(h.CompactRevision, 0) != compactRev {
		err = errCompactedDuringSnapshot
	}
	if err != nil {
		return 0, 0, translateCompactedError(err)
	}
	r, err := s.client.Get(ctx, "\x00", clientv3.WithFromKey(), clientv3.WithCountOnly(), clientv3.WithRev(rev),
		clientv3.WithSerializable())
	if err != nil {
		return 0, 0, translateCompactedError(err)
	}
	return h.Hash, r.Count, nil
}

func translateCompactedError(err error) error {
	if errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) {
		return errCompactedDuringSnapshot
	}
	return err
}
