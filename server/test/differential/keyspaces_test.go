package differential

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// keyspaceDomain is the members' domain for keyspaces.
const keyspaceDomain = "stores.test"

const (
	// keyspacesAtOnce have a workload of their own each.
	keyspacesAtOnce = 3
	// keyspaceShare: each of them gets 1/keyspaceShare of the requests that the default
	// keyspace gets in its test.
	keyspaceShare = 10
)

// Several keyspaces of a member, each with a random workload of its own at the same time. Each
// answers as an etcd that has only that workload.
func TestSameAnswersAsEtcdInKeyspaces(t *testing.T) { testSameAnswersInKeyspaces(t, *wantedOps) }

func TestSoakSameAnswersAsEtcdInKeyspaces(t *testing.T) { testSameAnswersInKeyspaces(t, soakOps) }

func testSameAnswersInKeyspaces(t *testing.T, ops int) {
	var members []*side
	for _, engine := range engines() {
		m := startMember(t, engine, limits{})
		m.conn = dial(t, m.addr)
		members = append(members, m)
	}
	var all sync.WaitGroup
	for i := range keyspacesAtOnce {
		name := fmt.Sprintf("tenant-%d", i)
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				w := newWorkload(t, keyspaceSides(t, members, name))
				w.inKeyspace = true
				w.run(ops / keyspaceShare)
			})
		})
	}
	all.Wait()
}

// keyspaceSides are a new etcd and a new keyspace of each member.
func keyspaceSides(t *testing.T, members []*side, name string) []*side {
	t.Helper()
	etcd := startEtcd(t, limits{})
	etcd.conn = dial(t, etcd.addr)
	sides := []*side{etcd}
	for _, m := range members {
		createKeyspace(t, m, name)
		sides = append(sides, &side{
			name: m.name + " " + name, addr: m.addr,
			conn: dial(t, m.addr, grpc.WithAuthority(name+"."+keyspaceDomain)),
		})
	}
	for _, s := range sides {
		s.tokens, s.hidesPeers = map[string]string{}, true
	}
	return sides
}

// createKeyspace makes a keyspace with the limits of an etcd.
func createKeyspace(t *testing.T, m *side, name string) {
	t.Helper()
	quota, noLimit := int64(2<<30), int64(-1)
	r := &metastorepb.KeyspaceCreateRequest{Name: name, Settings: &metastorepb.KeyspaceSettings{QuotaBytes: &quota, RequestsPerSecond: &noLimit}}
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
