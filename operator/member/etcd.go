package member

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// Options holds the request timeouts.
type Options struct {
	// ObserveTimeout bounds one call to Observe. The default is 2 seconds.
	ObserveTimeout time.Duration
	// AdminRequestTimeout bounds one membership change or other administrative request. The default is 5
	// seconds.
	AdminRequestTimeout time.Duration
}

// EtcdClient implements Client with the etcd API. It dials a new connection for each call, so it finds
// members at new addresses immediately, and leaks no connections to deleted clusters. At a few calls per
// minute, the cost of dialing is negligible.
type EtcdClient struct {
	options      Options
	credentials  Credentials
	authSessions *authSessionCache
}

var _ Client = (*EtcdClient)(nil)

// NewEtcdClient returns the Client used in production.
func NewEtcdClient(o Options) *EtcdClient {
	if o.ObserveTimeout == 0 {
		o.ObserveTimeout = 2 * time.Second
	}
	if o.AdminRequestTimeout == 0 {
		o.AdminRequestTimeout = 5 * time.Second
	}
	return &EtcdClient{options: o, authSessions: &authSessionCache{sessionByCluster: map[string]authSession{}}}
}

// WithCredentials returns a client that authenticates with c. It shares the token cache with e.
func (e *EtcdClient) WithCredentials(c Credentials) *EtcdClient {
	return &EtcdClient{options: e.options, credentials: c, authSessions: e.authSessions}
}

// Observe implements Client.
func (e *EtcdClient) Observe(ctx context.Context, endpoints []string) ClusterView {
	ctx, cancel := context.WithTimeout(ctx, e.options.ObserveTimeout)
	defer cancel()
	current := e.authSessions.get(e.credentials)
	if !slices.Contains(e.credentials.RootPasswords, current.password) {
		current = authSession{}
	}
	results := e.queryAllEndpoints(ctx, current, endpoints)
	auth, loginRequired := mergeAuthStates(results)
	tokenValid := current.token != "" && !loginRequired
	if auth.Enabled && !tokenValid && len(e.credentials.RootPasswords) > 0 {
		next := e.login(ctx, loginEndpoints(endpoints, results))
		if tokenValid = next.token != ""; tokenValid {
			current = e.switchSession(ctx, current, next, endpoints, results)
		}
	}
	e.authSessions.put(e.credentials, current)
	v := mergeEndpointResults(endpoints, results)
	if v.Auth = auth; auth.Enabled && tokenValid {
		v.Auth.AcceptedRootPassword = current.password
	}
	return v
}

func (e *EtcdClient) queryAllEndpoints(ctx context.Context, session authSession, endpoints []string) []endpointResult {
	results := make([]endpointResult, len(endpoints))
	var wg sync.WaitGroup
	for i, endpoint := range endpoints {
		wg.Go(func() { results[i] = e.queryEndpoint(session.attachToken(ctx, endpoint), endpoint) })
	}
	wg.Wait()
	return results
}

// endpointResult holds the responses of one endpoint. Each request can fail independently: a learner, for
// example, serves its status but not the member list.
type endpointResult struct {
	authEnabled   bool
	authStatusErr error
	status        Status
	statusErr     error
	members       []Member
	clusterID     uint64
	memberListErr error
}

func (e *EtcdClient) queryEndpoint(ctx context.Context, endpoint string) endpointResult {
	c, err := e.dial(ctx, endpoint)
	if err != nil {
		return endpointResult{statusErr: err, memberListErr: err, authStatusErr: err}
	}
	defer c.Close()
	var a endpointResult
	var wg sync.WaitGroup
	wg.Go(func() { a.status, a.statusErr = getStatus(ctx, c) })
	wg.Go(func() { a.members, a.clusterID, a.memberListErr = listMembers(ctx, c) })
	wg.Go(func() { a.authEnabled, a.authStatusErr = fetchAuthEnabled(ctx, c) })
	wg.Wait()
	return a
}

// mergeEndpointResults combines the responses of all endpoints into a ClusterView. The member lists were read
// at slightly different times, so it uses the list from the member with the highest applied index, which is
// the newest.
func mergeEndpointResults(endpoints []string, results []endpointResult) ClusterView {
	v := ClusterView{StatusByEndpoint: map[string]Status{}, ErrByEndpoint: map[string]error{}}
	var best *endpointResult
	for i := range results {
		a := &results[i]
		if a.statusErr != nil {
			v.ErrByEndpoint[endpoints[i]] = a.statusErr
		} else {
			v.StatusByEndpoint[endpoints[i]] = a.status
		}
		isNewest := best == nil || a.status.AppliedIndex > best.status.AppliedIndex
		if a.memberListErr == nil && isNewest {
			best = a
		}
	}
	if best != nil {
		v.Members = best.members
		v.ClusterID = best.clusterID
		return v
	}
	v.MemberListErr = errors.New("no member confirmed the membership list with a quorum")
	for i := range results {
		if results[i].memberListErr != nil {
			v.MemberListErr = fmt.Errorf("%w; %s: %w", v.MemberListErr, endpoints[i], results[i].memberListErr)
			break
		}
	}
	return v
}

// AddLearner implements Client.
func (e *EtcdClient) AddLearner(ctx context.Context, endpoints []string, peerURL string) (ID, error) {
	var id ID
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		r, err := c.MemberAddAsLearner(ctx, []string{peerURL})
		if err == nil {
			id = ID(r.Member.GetID())
		}
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("add learner %s: %w", peerURL, err)
	}
	return id, nil
}

// UpdatePeerURL implements Client.
func (e *EtcdClient) UpdatePeerURL(ctx context.Context, endpoints []string, id ID, peerURL string) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberUpdate(ctx, uint64(id), []string{peerURL})
		return err
	})
	if err != nil {
		return fmt.Errorf("set the peer URL of member %x to %s: %w", uint64(id), peerURL, err)
	}
	return nil
}

// PromoteLearner implements Client.
func (e *EtcdClient) PromoteLearner(ctx context.Context, endpoints []string, id ID) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberPromote(ctx, uint64(id))
		return err
	})
	if err != nil {
		return fmt.Errorf("promote member %x: %w", uint64(id), err)
	}
	return nil
}

// RemoveMember implements Client.
func (e *EtcdClient) RemoveMember(ctx context.Context, endpoints []string, id ID) error {
	err := e.runAdminRequest(ctx, endpoints, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MemberRemove(ctx, uint64(id))
		return err
	})
	if err != nil {
		return fmt.Errorf("remove member %x: %w", uint64(id), err)
	}
	return nil
}

// MoveLeader implements Client.
func (e *EtcdClient) MoveLeader(ctx context.Context, leaderEndpoint string, to ID) error {
	err := e.runAdminRequest(ctx, []string{leaderEndpoint}, func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.MoveLeader(ctx, uint64(to))
		return err
	})
	if err != nil {
		return fmt.Errorf("move leader to %x: %w", uint64(to), err)
	}
	return nil
}

// runAdminRequest runs fn with a client that balances over the endpoints. It does not retry, because the next
// reconcile observes the cluster before it tries again.
func (e *EtcdClient) runAdminRequest(ctx context.Context, endpoints []string, fn func(context.Context, *clientv3.Client) error) error {
	ctx, cancel := context.WithTimeout(ctx, e.options.AdminRequestTimeout)
	defer cancel()
	session := e.authSessions.get(e.credentials)
	c, err := e.dial(ctx, session.withSameToken(endpoints)...)
	if err != nil {
		return err
	}
	defer c.Close()
	return translateError(fn(session.attachToken(ctx, endpoints[0]), c))
}

// maxResponseBytes is the size limit for gRPC responses, instead of the default of 4 MiB. Keyspace lists grow
// with the number of keyspaces, and older members include every keyspace's CA bundle in them.
const maxResponseBytes = 256 << 20

func (e *EtcdClient) dial(ctx context.Context, endpoints ...string) (*clientv3.Client, error) {
	if len(endpoints) == 0 {
		return nil, errors.New("no endpoints to connect to")
	}
	c, err := clientv3.New(clientv3.Config{
		Endpoints: endpoints,
		TLS:       e.credentials.TLS,
		Context:   ctx,
		Logger:    zap.NewNop(),
		// Make a single attempt, because the reconcile loop retries.
		MaxUnaryRetries: 1,
		DialOptions:     []grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes))},
	})
	if err != nil {
		return nil, fmt.Errorf("dial %v: %w", endpoints, err)
	}
	return c, nil
}

// gRPC response headers with which a member extends etcd's Status response.
const (
	headerClusterID        = "metastore-cluster"
	headerMemberID         = "metastore-member"
	headerVersion          = "metastore-version"
	headerCommitIndex      = "metastore-committed"
	headerLastLogIndex     = "metastore-log-index"
	headerLastLogTerm      = "metastore-log-term"
	headerLastLogEntries   = "metastore-other-logs"
	headerSettings         = "metastore-settings"
	headerWriteFingerprint = "metastore-written"
)

func getStatus(ctx context.Context, c *clientv3.Client) (Status, error) {
	var header metadata.MD
	r, err := pb.NewMaintenanceClient(c.ActiveConnection()).Status(ctx, &pb.StatusRequest{}, grpc.Header(&header))
	if err != nil {
		if s, ok := statusFromHeaders(header); ok {
			return s, nil
		}
		return Status{}, fmt.Errorf("status: %w", err)
	}
	s := Status{
		ID:                  ID(r.Header.GetMemberId()),
		ClusterID:           r.Header.GetClusterId(),
		LeaderID:            ID(r.Leader),
		IsLearner:           r.IsLearner,
		Version:             strings.Join(header.Get(headerVersion), ""),
		RaftIndex:           r.RaftIndex,
		AppliedIndex:        r.RaftAppliedIndex,
		RaftTerm:            r.RaftTerm,
		LastLogTerm:         parseUintHeader(header, headerLastLogTerm),
		LastLogIndex:        parseUintHeader(header, headerLastLogIndex),
		LastLogEntryByGroup: parseLastLogEntriesHeader(header),
		EffectiveTuningJSON: strings.Join(header.Get(headerSettings), ""),
		DBSizeBytes:         r.DbSize,
		DBUsedBytes:         r.DbSizeInUse,
		QuotaBytes:          r.DbSizeQuota,
		Revision:            r.Header.GetRevision(),
		WriteFingerprint:    strings.Join(header.Get(headerWriteFingerprint), ""),
		IndexMemory:         parseIndexMemoryHeader(header),
		Alarms:              parseAlarms(r.Errors),
		Errors:              r.Errors,
	}
	s.IsFullyCompacted = isFullyCompacted(ctx, c, s)
	return s, nil
}

// statusFromHeaders builds the status of a member that has started but has no leader. Such a member fails the
// Status RPC, because its state may be stale, but its response headers still report where its Raft log ends.
func statusFromHeaders(header metadata.MD) (s Status, ok bool) {
	s = Status{
		ID: ID(parseUintHeader(header, headerMemberID)), ClusterID: parseUintHeader(header, headerClusterID),
		Version:      strings.Join(header.Get(headerVersion), ""),
		RaftIndex:    parseUintHeader(header, headerCommitIndex),
		LastLogTerm:  parseUintHeader(header, headerLastLogTerm),
		LastLogIndex: parseUintHeader(header, headerLastLogIndex), LastLogEntryByGroup: parseLastLogEntriesHeader(header),
		EffectiveTuningJSON: strings.Join(header.Get(headerSettings), ""),
		Errors:              []string{rpctypes.ErrNoLeader.Error()},
	}
	return s, s.ID != 0
}

func parseUintHeader(header metadata.MD, name string) uint64 {
	for _, text := range header.Get(name) {
		if n, err := strconv.ParseUint(text, 10, 64); err == nil {
			return n
		}
	}
	return 0
}

// parseLastLogEntriesHeader parses a header such as "2:7/31 3:6/40", which means that the log of group 2 ends at term 7,
// index 31. Older members do not send the header.
func parseLastLogEntriesHeader(header metadata.MD) map[int]RaftLogPosition {
	if len(header.Get(headerLastLogEntries)) == 0 {
		return nil
	}
	logs := map[int]RaftLogPosition{}
	for _, text := range strings.Fields(strings.Join(header.Get(headerLastLogEntries), " ")) {
		var group int
		var end RaftLogPosition
		if _, err := fmt.Sscanf(text, "%d:%d/%d", &group, &end.Term, &end.Index); err == nil {
			logs[group] = end
		}
	}
	return logs
}

func listMembers(ctx context.Context, c *clientv3.Client) (members []Member, cluster uint64, err error) {
	r, err := c.MemberList(ctx)
	if err != nil {
		return nil, 0, fmt.Errorf("member list: %w", err)
	}
	if len(r.Members) == 0 {
		return nil, 0, errors.New("member list: the response is empty")
	}
	members = make([]Member, 0, len(r.Members))
	for _, m := range r.Members {
		members = append(members, memberFromProto(m))
	}
	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return members, r.Header.GetClusterId(), nil
}

func memberFromProto(m *pb.Member) Member {
	return Member{
		ID:         ID(m.GetID()),
		Name:       m.GetName(),
		PeerURLs:   m.GetPeerURLs(),
		ClientURLs: m.GetClientURLs(),
		IsLearner:  m.GetIsLearner(),
	}
}

// translateError maps the etcd client errors that callers check for to ErrMemberNotFound and ErrTemporarilyRejected.
func translateError(err error) error {
	switch {
	case errors.Is(err, rpctypes.ErrMemberNotFound):
		return ErrMemberNotFound
	case errors.Is(err, rpctypes.ErrMemberLearnerNotReady), errors.Is(err, rpctypes.ErrUnhealthy),
		errors.Is(err, rpctypes.ErrMemberNotEnoughStarted),
		errors.Is(err, rpctypes.ErrNoLeader), errors.Is(err, rpctypes.ErrNotLeader):
		return fmt.Errorf("%w: %w", ErrTemporarilyRejected, err)
	default:
		return err
	}
}
