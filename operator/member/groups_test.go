package member

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	grpcstatus "google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// multiGroupServer is a fake member of a cluster with two Raft groups.
type multiGroupServer struct {
	metastorepb.UnimplementedKeyspacesServer
	metastorepb.UnimplementedGroupsServer
	metastorepb.UnimplementedUpgradesServer
	newest  uint32
	metrics string
	move    error
}

// The Keyspaces and Groups services both have a List method, so each service needs a type of its own.
type (
	multiGroupKeyspaces struct{ *multiGroupServer }
	multiGroupGroups    struct{ *multiGroupServer }
)

func (s multiGroupKeyspaces) List(context.Context, *metastorepb.KeyspaceListRequest) (*metastorepb.KeyspaceListResponse, error) {
	return &metastorepb.KeyspaceListResponse{Keyspaces: []*metastorepb.Keyspace{
		{Name: "a", Id: 3, Group: 2, Revision: 5, SizeBytes: 6}, {Name: "half", Group: 1, Importing: true},
	}}, nil
}

func (s multiGroupKeyspaces) Move(context.Context, *metastorepb.KeyspaceMoveRequest) (*metastorepb.KeyspaceMoveResponse, error) {
	return &metastorepb.KeyspaceMoveResponse{}, s.move
}

func (s multiGroupGroups) List(context.Context, *metastorepb.GroupListRequest) (*metastorepb.GroupListResponse, error) {
	return &metastorepb.GroupListResponse{Groups: []*metastorepb.Group{{Id: 1, Leader: 7}, {Id: 2}}}, nil
}

func (s multiGroupGroups) Add(context.Context, *metastorepb.GroupAddRequest) (*metastorepb.GroupAddResponse, error) {
	return &metastorepb.GroupAddResponse{Group: &metastorepb.Group{Id: 3}}, nil
}

func (s *multiGroupServer) Status(context.Context, *metastorepb.UpgradeStatusRequest) (*metastorepb.UpgradeStatusResponse, error) {
	return &metastorepb.UpgradeStatusResponse{
		Level: 4, NewestLevel: s.newest, Members: []*metastorepb.MemberLevel{{Id: 7, Level: s.newest}},
	}, nil
}

// serve serves gRPC and metrics on one address, as members do.
func (s *multiGroupServer) serve(t *testing.T) string {
	calls := grpc.NewServer()
	metastorepb.RegisterKeyspacesServer(calls, multiGroupKeyspaces{s})
	metastorepb.RegisterGroupsServer(calls, multiGroupGroups{s})
	metastorepb.RegisterUpgradesServer(calls, s)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
			calls.ServeHTTP(w, r)
			return
		}
		fmt.Fprint(w, s.metrics)
	}))
	server.Config.Protocols = &http.Protocols{}
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

const someMetrics = `# HELP process_cpu_seconds_total Total user and system CPU time spent in seconds.
process_cpu_seconds_total 12.5
go_sched_gomaxprocs_threads 4
`

func TestLoad(t *testing.T) {
	s := &multiGroupServer{newest: 4, metrics: someMetrics}
	endpoint, e := s.serve(t), NewEtcdClient(Options{})
	got, err := e.FetchLoad(t.Context(), map[ID]string{7: endpoint})
	want := ClusterLoad{
		AtNewestFeatureLevel: true, Groups: []RaftGroup{{ID: 1, LeaderID: 7}, {ID: 2}},
		Keyspaces:        []KeyspacePlacement{{Name: "a", ID: 3, GroupID: 2, Revision: 5, SizeBytes: 6}},
		CPUUsageByMember: map[ID]CPUUsage{7: {TotalSeconds: 12.5, AvailableCPUs: 4}},
	}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v", got, err)
	}
	s.newest = 5
	if got, err := e.FetchLoad(t.Context(), map[ID]string{7: endpoint}); err != nil || got.AtNewestFeatureLevel {
		t.Errorf("before the upgrade is finished: %+v, %v", got, err)
	}
	s.metrics = "process_cpu_seconds_total 12.5\n"
	if _, err := e.FetchLoad(t.Context(), map[ID]string{7: endpoint}); err == nil {
		t.Error("a member that does not tell its processors counts as one that does")
	}
}

func TestGroupsChange(t *testing.T) {
	s := &multiGroupServer{}
	endpoints, e := []string{s.serve(t)}, NewEtcdClient(Options{})
	if id, err := e.AddGroup(t.Context(), endpoints); id != 3 || err != nil {
		t.Errorf("added group %d, %v", id, err)
	}
	for code, moving := range map[codes.Code]bool{
		codes.OK: false, codes.DeadlineExceeded: true, codes.FailedPrecondition: true, codes.Unavailable: true, codes.Unknown: false,
	} {
		s.move = grpcstatus.Error(code, "as the server says")
		if err := e.MoveKeyspace(t.Context(), endpoints, "a", 2); errors.Is(err, ErrKeyspaceMoving) != moving ||
			(err == nil) != (code == codes.OK) ||
			errors.Is(err, ErrKeyspaceMoveStarted) != (code == codes.DeadlineExceeded) {
			t.Errorf("%s: got %v", code, err)
		}
	}
}
