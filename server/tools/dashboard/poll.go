package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// requestTimeout limits each request to a member.
const requestTimeout = 2 * time.Second

// pollResult is the state of the cluster as its members reported it in one poll.
type pollResult struct {
	polledAt time.Time
	// members is the member list. If no member responds, it is the last known list.
	members []*pb.Member
	// statusByMemberID holds the members that responded, by member ID. errorByURL holds the errors of the
	// others, by URL.
	statusByMemberID map[uint64]*memberStatus
	errorByURL       map[string]error
	// mostUpToDateStatus is the status of the member with the highest applied index, from which the Raft
	// groups and keyspaces were listed. It is nil if no member responded.
	mostUpToDateStatus *memberStatus
	groups             []*metastorepb.Group
	keyspaces          []*metastorepb.Keyspace
	// listErrorMessages holds one error message for each list request that failed.
	listErrorMessages []string
}

// memberStatus is one member's response to the Status RPC, with its metrics.
type memberStatus struct {
	*pb.StatusResponse
	url  string
	conn *grpc.ClientConn
	// metrics is nil if the member does not serve metrics on its client URL.
	metrics *memberMetrics
}

// errNoLeader is the error for a member that is running but cannot serve the Status RPC, because
// authentication requires a leader.
var errNoLeader = errors.New("the member is running but has no leader, so authentication is unavailable")

// clusterPoller polls the members. It is not safe for concurrent use.
type clusterPoller struct {
	// client is the etcd client, which authenticates if a user is configured. seedEndpoints are the endpoints
	// that the user configured, from which the other members are discovered.
	client        *clientv3.Client
	seedEndpoints []string
	httpClient    *http.Client
	// urlScheme is "https" if the client uses TLS, and otherwise "http".
	urlScheme string
	// connByURL holds the connections of the last poll, by URL.
	connByURL        map[string]*grpc.ClientConn
	lastKnownMembers []*pb.Member
	// clusterID is the cluster ID that the configured endpoints last reported.
	clusterID uint64
}

// poll queries the configured endpoints, and then the remaining members at their advertised client URLs.
func (s *clusterPoller) poll(ctx context.Context) *pollResult {
	v := &pollResult{polledAt: time.Now(), statusByMemberID: map[uint64]*memberStatus{}, errorByURL: map[string]error{}}
	queried := slices.Clone(s.seedEndpoints)
	for _, a := range s.queryAllMembers(ctx, queried, v.errorByURL) {
		s.clusterID = a.Header.ClusterId
		v.statusByMemberID[a.Header.MemberId] = a
	}
	listed := s.listMembers(ctx, v)
	var others []string
	for _, m := range s.lastKnownMembers {
		if v.statusByMemberID[m.ID] == nil {
			others = append(others, slices.DeleteFunc(slices.Clone(m.ClientURLs), func(url string) bool {
				return slices.Contains(queried, url)
			})...)
		}
	}
	for _, a := range s.queryAllMembers(ctx, others, v.errorByURL) {
		if a.Header.ClusterId == s.clusterID {
			// The cluster ID is checked because an advertised URL such as localhost may reach another cluster.
			v.statusByMemberID[a.Header.MemberId] = a
		}
	}
	if !listed {
		s.listMembers(ctx, v)
	}
	v.members = s.lastKnownMembers
	s.updateClientEndpoints(v)
	s.listKeyspaces(ctx, v)
	s.closeConnsExcept(append(queried, others...))
	return v
}

// updateClientEndpoints adds every member that responded to the client's endpoints, so that the client can
// renew its auth token even if the configured endpoints go down.
func (s *clusterPoller) updateClientEndpoints(v *pollResult) {
	known := s.client.Endpoints()
	urls := slices.Clone(s.seedEndpoints)
	for _, m := range s.lastKnownMembers {
		for _, url := range m.ClientURLs {
			a := v.statusByMemberID[m.ID]
			responded := a != nil && a.url == url
			isUsable := responded || slices.Contains(known, url)
			if !slices.Contains(urls, url) && isUsable {
				urls = append(urls, url)
			}
		}
	}
	if !slices.Equal(urls, known) {
		s.client.SetEndpoints(urls...)
	}
}

// queryAllMembers queries all URLs concurrently and records the errors in failures.
func (s *clusterPoller) queryAllMembers(ctx context.Context, urls []string, failures map[string]error) []*memberStatus {
	statuses := make([]*memberStatus, len(urls))
	errs := make([]error, len(urls))
	var wg sync.WaitGroup
	for i, url := range urls {
		if s.urlScheme == "https" && strings.HasPrefix(url, "http://") { // Never send the auth token in plaintext.
			errs[i] = errors.New("the endpoint does not use TLS: " + url)
			continue
		}
		if s.connByURL[url] == nil {
			conn, err := s.client.Dial(url)
			if errs[i] = err; err != nil {
				continue
			}
			s.connByURL[url] = conn
		}
		conn := s.connByURL[url]
		wg.Go(func() { statuses[i], errs[i] = s.queryMember(ctx, url, conn) })
	}
	wg.Wait()
	for i, err := range errs {
		if err != nil {
			failures[urls[i]] = err
			s.closeConn(urls[i]) // Reconnect on the next poll, because this connection may be half-open.
		}
	}
	return slices.DeleteFunc(statuses, func(a *memberStatus) bool { return a == nil })
}

func (s *clusterPoller) queryMember(ctx context.Context, url string, conn *grpc.ClientConn) (*memberStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var m *memberMetrics
	var wg sync.WaitGroup
	wg.Go(func() { m = s.readMetrics(ctx, url) })
	r, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	wg.Wait()
	switch {
	case err != nil && !isAuthError(err) && m != nil && !m.hasLeader:
		return nil, errNoLeader
	case err != nil:
		return nil, err
	case r.Header == nil:
		return nil, errors.New("the Status response has no header")
	}
	return &memberStatus{StatusResponse: r, url: url, conn: conn, metrics: m}, nil
}

// listMembers reads the member list from the most up-to-date member, which requires no quorum. It returns
// false if no member has responded.
func (s *clusterPoller) listMembers(ctx context.Context, v *pollResult) (listed bool) {
	source := mostUpToDateMember(v.statusByMemberID)
	if source == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := pb.NewClusterClient(source.conn).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		v.recordListRequestError("members", err)
		return true
	}
	s.lastKnownMembers = r.Members
	return true
}

func (s *clusterPoller) listKeyspaces(ctx context.Context, v *pollResult) {
	if v.mostUpToDateStatus = mostUpToDateMember(v.statusByMemberID); v.mostUpToDateStatus == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	groups, err := metastorepb.NewGroupsClient(v.mostUpToDateStatus.conn).List(ctx, &metastorepb.GroupListRequest{})
	v.recordListRequestError("Raft groups", err)
	keyspaces, err := metastorepb.NewKeyspacesClient(v.mostUpToDateStatus.conn).
		List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
	v.recordListRequestError("keyspaces", err)
	v.groups = groups.GetGroups()
	v.keyspaces = keyspaces.GetKeyspaces()
}

// mostUpToDateMember returns the member with the highest applied index, or nil if there is none.
func mostUpToDateMember(statuses map[uint64]*memberStatus) *memberStatus {
	if len(statuses) == 0 {
		return nil
	}
	return slices.MaxFunc(slices.Collect(maps.Values(statuses)), func(a, b *memberStatus) int {
		return cmp.Or(cmp.Compare(a.RaftAppliedIndex, b.RaftAppliedIndex), cmp.Compare(a.RaftTerm, b.RaftTerm),
			cmp.Compare(a.Header.MemberId, b.Header.MemberId))
	})
}

// recordListRequestError records a failed list request. It ignores Unimplemented, because etcd and older versions have
// neither groups nor keyspaces.
func (v *pollResult) recordListRequestError(what string, err error) {
	if err != nil && status.Code(err) != codes.Unimplemented {
		v.listErrorMessages = append(v.listErrorMessages, fmt.Sprintf("Cannot list the %s: %s", what, describeError(err)))
	}
}

// describeError returns the message of err, with advice if it is an authentication or permission error.
func describeError(err error) string {
	text := status.Convert(err).Message()
	if isAuthError(err) {
		return text + ". Start the dashboard as an administrator, with --user or --cert."
	}
	return text
}

func isAuthError(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated || strings.Contains(err.Error(), "user name is empty")
}

// closeConnsExcept closes the connections to all URLs other than the given ones.
func (s *clusterPoller) closeConnsExcept(urls []string) {
	for url := range s.connByURL {
		if !slices.Contains(urls, url) {
			s.closeConn(url)
		}
	}
}

func (s *clusterPoller) closeConn(url string) {
	if conn := s.connByURL[url]; conn != nil {
		_ = conn.Close() // Nothing can be done about a close error.
		delete(s.connByURL, url)
	}
}
