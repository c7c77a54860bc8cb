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

// callTimeout is how long a member may take for one answer.
const callTimeout = 2 * time.Second

// survey is what the members have told at one time.
type survey struct {
	at time.Time
	// members is the membership. It is the last known one if nobody answers.
	members []*pb.Member
	// answers has the members that have answered, by ID. failures has the errors of the others, by URL.
	answers  map[uint64]*answer
	failures map[string]error
	// source is the member that has told the rest; nil if nobody answers.
	source    *answer
	groups    []*metastorepb.Group
	keyspaces []*metastorepb.Keyspace
	// problems say what is missing, and why.
	problems []string
}

// answer is what one member has told about itself.
type answer struct {
	*pb.StatusResponse
	url  string
	conn *grpc.ClientConn
	// metrics is nil if the member has none at its client URL.
	metrics *metrics
}

// errNoLeader is the failure of a member that runs, but does not tell its status.
var errNoLeader = errors.New("it runs but has no leader, so nobody can log in")

// surveyor asks the members. One goroutine uses it at a time.
type surveyor struct {
	// client logs in, if there is a user. given are the endpoints that it had at first.
	client *clientv3.Client
	given  []string
	web    *http.Client
	// scheme is https if the client has TLS, else http.
	scheme string
	// conns has the connections of the last survey, by URL.
	conns   map[string]*grpc.ClientConn
	members []*pb.Member
	// clusterID is the cluster that the given endpoints have last led to.
	clusterID uint64
}

// take asks the given endpoints, and then the other members at the URLs that they advertise.
func (s *surveyor) take(ctx context.Context) *survey {
	v := &survey{at: time.Now(), answers: map[uint64]*answer{}, failures: map[string]error{}}
	asked := slices.Clone(s.given)
	for _, a := range s.askAll(ctx, asked, v.failures) {
		s.clusterID = a.Header.ClusterId
		v.answers[a.Header.MemberId] = a
	}
	listed := s.listMembers(ctx, v)
	var others []string
	for _, m := range s.members {
		if v.answers[m.ID] == nil {
			others = append(others, slices.DeleteFunc(slices.Clone(m.ClientURLs), func(url string) bool { return slices.Contains(asked, url) })...)
		}
	}
	for _, a := range s.askAll(ctx, others, v.failures) {
		if a.Header.ClusterId == s.clusterID { // a URL such as localhost may lead to another cluster here
			v.answers[a.Header.MemberId] = a
		}
	}
	if !listed {
		s.listMembers(ctx, v)
	}
	v.members = s.members
	s.logInAnywhere(v)
	s.listKeyspaces(ctx, v)
	s.closeAllBut(append(asked, others...))
	return v
}

// logInAnywhere lets the client renew its token at every member that has answered, since the given ones may stop.
func (s *surveyor) logInAnywhere(v *survey) {
	known := s.client.Endpoints()
	urls := slices.Clone(s.given)
	for _, m := range s.members {
		for _, url := range m.ClientURLs {
			if a := v.answers[m.ID]; !slices.Contains(urls, url) && (a != nil && a.url == url || slices.Contains(known, url)) {
				urls = append(urls, url)
			}
		}
	}
	if !slices.Equal(urls, known) {
		s.client.SetEndpoints(urls...)
	}
}

// askAll asks at all URLs at the same time. It adds the errors to failures.
func (s *surveyor) askAll(ctx context.Context, urls []string, failures map[string]error) []*answer {
	answers, errs := make([]*answer, len(urls)), make([]error, len(urls))
	var asking sync.WaitGroup
	for i, url := range urls {
		if s.scheme == "https" && strings.HasPrefix(url, "http://") { // the token of a user would travel in the clear
			errs[i] = errors.New("it has no TLS at " + url)
			continue
		}
		if s.conns[url] == nil {
			conn, err := s.client.Dial(url)
			if errs[i] = err; err != nil {
				continue
			}
			s.conns[url] = conn
		}
		conn := s.conns[url]
		asking.Go(func() { answers[i], errs[i] = s.ask(ctx, url, conn) })
	}
	asking.Wait()
	for i, err := range errs {
		if err != nil {
			failures[urls[i]] = err
			s.hangUp(urls[i]) // the connection may be dead without knowing it
		}
	}
	return slices.DeleteFunc(answers, func(a *answer) bool { return a == nil })
}

func (s *surveyor) ask(ctx context.Context, url string, conn *grpc.ClientConn) (*answer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var m *metrics
	var reading sync.WaitGroup
	reading.Go(func() { m = s.readMetrics(ctx, url) })
	r, err := pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
	reading.Wait()
	switch {
	case err != nil && !isRefusal(err) && m != nil && !m.hasLeader:
		return nil, errNoLeader
	case err != nil:
		return nil, err
	case r.Header == nil:
		return nil, errors.New("its answer has no header")
	}
	return &answer{StatusResponse: r, url: url, conn: conn, metrics: m}, nil
}

// listMembers asks the best member that has answered. That needs no quorum.
func (s *surveyor) listMembers(ctx context.Context, v *survey) (listed bool) {
	source := best(v.answers)
	if source == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	r, err := pb.NewClusterClient(source.conn).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		v.note("The members", err)
		return true
	}
	s.members = r.Members
	return true
}

func (s *surveyor) listKeyspaces(ctx context.Context, v *survey) {
	if v.source = best(v.answers); v.source == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	groups, err := metastorepb.NewGroupsClient(v.source.conn).List(ctx, &metastorepb.GroupListRequest{})
	v.note("The Raft groups", err)
	keyspaces, err := metastorepb.NewKeyspacesClient(v.source.conn).List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
	v.note("The keyspaces", err)
	v.groups, v.keyspaces = groups.GetGroups(), keyspaces.GetKeyspaces()
}

// best returns the member that has applied the most; nil if there is none.
func best(answers map[uint64]*answer) *answer {
	if len(answers) == 0 {
		return nil
	}
	return slices.MaxFunc(slices.Collect(maps.Values(answers)), func(a, b *answer) int {
		return cmp.Or(cmp.Compare(a.RaftAppliedIndex, b.RaftAppliedIndex), cmp.Compare(a.RaftTerm, b.RaftTerm), cmp.Compare(a.Header.MemberId, b.Header.MemberId))
	})
}

// note adds a problem. etcd and older versions have neither groups nor keyspaces, which is none.
func (v *survey) note(what string, err error) {
	if err != nil && status.Code(err) != codes.Unimplemented {
		v.problems = append(v.problems, fmt.Sprintf("%s cannot be listed: %s", what, explain(err)))
	}
}

// explain returns the text of an error, with advice if rights are missing.
func explain(err error) string {
	text := status.Convert(err).Message()
	if isRefusal(err) {
		return text + ". Start the dashboard as an administrator, with --user or --cert."
	}
	return text
}

func isRefusal(err error) bool {
	code := status.Code(err)
	return code == codes.PermissionDenied || code == codes.Unauthenticated || strings.Contains(err.Error(), "user name is empty")
}

// closeAllBut closes the connections that are not needed any more.
func (s *surveyor) closeAllBut(urls []string) {
	for url := range s.conns {
		if !slices.Contains(urls, url) {
			s.hangUp(url)
		}
	}
}

func (s *surveyor) hangUp(url string) {
	if conn := s.conns[url]; conn != nil {
		_ = conn.Close() // its error would change nothing
		delete(s.conns, url)
	}
}
