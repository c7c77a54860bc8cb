package member

import (
	"context"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/metastorepb"
)

type fullIndexServer struct{ authServer }

func (*fullIndexServer) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	return statusResponse(1, 1), grpc.SetHeader(ctx, metadata.Pairs(metastorepb.IndexMemoryHeader, `{"keyspaceID":7}`))
}

type compactingServer struct {
	keyspaceServer
	compacted chan string
}

func (s *compactingServer) Compact(
	_ context.Context, r *metastorepb.KeyspaceCompactRequest,
) (*metastorepb.KeyspaceCompactResponse, error) {
	s.compacted <- r.Name
	return &metastorepb.KeyspaceCompactResponse{}, nil
}

func TestCompactsTheKeyspaceThatAMemberReports(t *testing.T) {
	keyspaces := &compactingServer{compacted: make(chan string, 2)}
	keyspaces.all = map[string]*metastorepb.Keyspace{"a": {Name: "a", Id: 6}, "b": {Name: "b", Id: 7}}
	g := grpc.NewServer()
	metastorepb.RegisterKeyspacesServer(g, keyspaces)
	s := &fullIndexServer{}
	s.status = statusResponse(1, 1)
	endpoints := []string{serveWith(t, s, g)}
	c := NewEtcdClient(Options{})
	id := c.Observe(t.Context(), endpoints).StatusByEndpoint[endpoints[0]].IndexMemory.KeyspaceID
	if err := c.CompactKeyspace(t.Context(), endpoints, id); err != nil {
		t.Fatal(err)
	}
	if got := <-keyspaces.compacted; got != "b" {
		t.Errorf("compacted %q", got)
	}
}
