package system

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/test/system/member"
)

// groupIDs lists the Raft groups in these tests. Each has one keyspace; see keyspaceIn.
var groupIDs = []uint32{1, 2, 3}

func keyspaceIn(group uint32) string { return fmt.Sprint("tenant-", group) }

// startWithGroups starts three members with a keyspace in each of three groups.
func startWithGroups(t *testing.T, engine string) []*member.Member {
	t.Helper()
	members := member.StartCluster(t, engine, 3, "--keyspace-domain="+keyspaceDomain)
	for range groupIDs[1:] {
		runCLI(t, members[0], true, "group", "add")
	}
	awaitBalancedLeaders(t, members)
	for _, g := range groupIDs {
		createKeyspaceIn(t, members[0], g)
	}
	return members
}

// createKeyspaceIn creates a group's keyspace, and retries if the keyspace is placed in another group. A new
// keyspace goes to the group with the fewest keyspaces, unless that group is electing a leader.
func createKeyspaceIn(t *testing.T, m *member.Member, group uint32) {
	t.Helper()
	c, name := metastorepb.NewKeyspacesClient(member.Connect(t, m).ActiveConnection()), keyspaceIn(group)
	member.Eventually(t, member.StartTimeout, func() error {
		r, err := c.Create(member.ContextWithTimeout(t, member.RequestTimeout), &metastorepb.KeyspaceCreateRequest{Name: name})
		if err != nil {
			t.Fatal(err)
		}
		if r.Keyspace.Group != group {
			runCLI(t, m, true, "keyspace", "delete", name)
			return fmt.Errorf("%s came into group %d", name, r.Keyspace.Group)
		}
		return nil
	})
}

// groupLeaders returns the leader of each group, as known to a member.
func groupLeaders(t *testing.T, m *member.Member) (map[uint32]uint64, error) {
	t.Helper()
	c := member.Connect(t, m)
	defer c.Close()
	r, err := metastorepb.NewGroupsClient(c.ActiveConnection()).
		List(member.ContextWithTimeout(t, 5*time.Second), &metastorepb.GroupListRequest{})
	if err != nil {
		return nil, err
	}
	leaders := map[uint32]uint64{}
	for _, g := range r.Groups {
		leaders[g.Id] = g.Leader
	}
	return leaders, nil
}

// awaitBalancedLeaders waits until all members agree on the leaders, and no member leads more than its share
// of the groups. It returns the leader of each group.
func awaitBalancedLeaders(t *testing.T, members []*member.Member) (leaders map[uint32]*member.Member) {
	t.Helper()
	byID := map[uint64]*member.Member{}
	for _, m := range members {
		byID[member.ID(t, m)] = m
	}
	member.Eventually(t, member.StartTimeout, func() error {
		leaders = map[uint32]*member.Member{}
		count := map[*member.Member]int{}
		for i, m := range members {
			known, err := groupLeaders(t, m)
			if err != nil {
				return err
			}
			if len(known) != len(groupIDs) {
				return fmt.Errorf("%s knows the leaders %x", m.Name, known)
			}
			for g, id := range known {
				if byID[id] == nil || i > 0 && leaders[g] != byID[id] {
					return fmt.Errorf("%s says that %x leads group %d", m.Name, id, g)
				}
				leaders[g] = byID[id]
			}
		}
		for _, m := range leaders {
			count[m]++
		}
		for _, m := range members {
			if most := (len(groupIDs) + len(members) - 1) / len(members); count[m] > most {
				return fmt.Errorf("%s leads %d groups", m.Name, count[m])
			}
		}
		return nil
	})
	return leaders
}

// putInterval is the time between two puts of an openLoopWriter.
const putInterval = 10 * time.Millisecond

// openLoopWriter sends puts to a keyspace at a fixed rate, without waiting for responses. An outage therefore
// delays a number of puts that is proportional to its duration.
type openLoopWriter struct {
	kv   clientv3.KV
	stop context.CancelFunc
	done sync.WaitGroup

	mu sync.Mutex
	// acked has the acknowledged puts by key, and failed has the others. mu guards both.
	acked  map[string]ackedPut
	failed []failedPut
}

type failedPut struct {
	began time.Time
	took  time.Duration
	err   error
}

type ackedPut struct {
	began time.Time
	took  time.Duration
}

// startOpenLoopWriter starts a writer that sends puts to a member until end is called.
func startOpenLoopWriter(t *testing.T, m *member.Member, keyspace, prefix string) *openLoopWriter {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	s := &openLoopWriter{kv: connectVia(t, keyspaceURL(t, m, keyspace), m.ClientAddr), stop: stop, acked: map[string]ackedPut{}}
	t.Cleanup(s.end)
	s.done.Go(func() {
		tick := time.NewTicker(putInterval)
		defer tick.Stop()
		for n := 0; ctx.Err() == nil; n++ {
			s.done.Go(func() { s.put(fmt.Sprint(prefix, n)) })
			<-tick.C
		}
	})
	return s
}

func (s *openLoopWriter) put(key string) {
	ctx, cancel := context.WithTimeout(context.Background(), member.RequestTimeout)
	defer cancel()
	began := time.Now()
	_, err := s.kv.Put(ctx, key, key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil {
		s.failed = append(s.failed, failedPut{began, time.Since(began), err})
		return
	}
	s.acked[key] = ackedPut{began, time.Since(began)}
}

// end stops the writer and waits for all responses.
func (s *openLoopWriter) end() { s.stop(); s.done.Wait() }

// p95After waits until n puts that were sent after from are acknowledged, and returns their 95th percentile
// latency.
func (s *openLoopWriter) p95After(t *testing.T, from time.Time, n int) time.Duration {
	t.Helper()
	var took []time.Duration
	member.Eventually(t, member.StartTimeout, func() error {
		s.mu.Lock()
		defer s.mu.Unlock()
		took = took[:0]
		for _, p := range s.acked {
			if p.began.After(from) {
				took = append(took, p.took)
			}
		}
		if len(took) < n {
			return fmt.Errorf("%d of %d puts were answered", len(took), n)
		}
		return nil
	})
	slices.Sort(took)
	return took[len(took)*95/100]
}

// verify checks that a member has all acknowledged puts.
func (s *openLoopWriter) verify(t *testing.T, m *member.Member, keyspace, prefix string) {
	t.Helper()
	r, err := connectVia(t, keyspaceURL(t, m, keyspace), m.ClientAddr).
		Get(member.ContextWithTimeout(t, member.RequestTimeout), prefix, clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	have := map[string]bool{}
	for _, kv := range r.Kvs {
		have[string(kv.Key)] = string(kv.Value) == string(kv.Key)
	}
	for key := range s.acked {
		if !have[key] {
			t.Errorf("%s lacks the acknowledged put of %s in %s", m.Name, key, keyspace)
		}
	}
}
