package differential

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// keyspaceDomain is the members' --keyspace-domain.
const keyspaceDomain = "stores.test"

const (
	// concurrentKeyspaces is the number of keyspaces, each of which runs its own workload.
	concurrentKeyspaces = 3
	// keyspaceOpsDivisor scales down each keyspace's number of requests, relative to the test of the default
	// keyspace.
	keyspaceOpsDivisor = 10
)

// Several keyspaces of one member run separate random workloads concurrently. Each keyspace responds like an
// etcd that runs only its workload.
func TestSameAnswersAsEtcdInKeyspaces(t *testing.T) { testSameAnswersInKeyspaces(t, *workloadOps) }

func TestSoakSameAnswersAsEtcdInKeyspaces(t *testing.T) {
	prereq.Soak(t)
	testSameAnswersInKeyspaces(t, soakOps)
}

func testSameAnswersInKeyspaces(t *testing.T, ops int) {
	var members []*server
	for _, engine := range engines() {
		m := startMember(t, engine, serverOptions{})
		m.conn = dial(t, m.addr)
		members = append(members, m)
	}
	var all sync.WaitGroup
	for i := range concurrentKeyspaces {
		name := fmt.Sprintf("tenant-%d", i)
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				w := newWorkload(t, keyspaceServers(t, members, name))
				w.inKeyspace = true
				w.run(ops / keyspaceOpsDivisor)
			})
		})
	}
	all.Wait()
}

// keyspaceServers returns a new etcd, and a new keyspace on each member.
func keyspaceServers(t *testing.T, members []*server, name string) []*server {
	t.Helper()
	etcd := startEtcd(t, serverOptions{})
	etcd.conn = dial(t, etcd.addr)
	servers := []*server{etcd}
	for _, m := range members {
		createKeyspace(t, m, name)
		servers = append(servers, &server{
			name: m.name + " " + name, addr: m.addr,
			conn: dial(t, m.addr, grpc.WithAuthority(name+"."+keyspaceDomain)),
		})
	}
	for _, s := range servers {
		s.tokens, s.hidesPeers = map[string]string{}, true
	}
	return servers
}

// createKeyspace creates a keyspace with etcd's default limits.
func createKeyspace(t *testing.T, m *server, name string) {
	t.Helper()
	quota, noLimit := int64(2<<30), int64(-1)
	r := &metastorepb.KeyspaceCreateRequest{
		Name: name, Settings: &metastorepb.KeyspaceSettings{QuotaBytes: &quota, RequestsPerSecond: &noLimit},
	}
	for began := time.Now(); ; time.Sleep(tickMillis * time.Millisecond) {
		_, err := metastorepb.NewKeyspacesClient(m.conn).Create(t.Context(), r)
		if err == nil {
			return
		}
		if status.Code(err) != codes.Unavailable || time.Since(began) > callTimeout {
			t.Fatalf("create a keyspace on %s: %v", m.name, err)
		}
	}
}
