package system

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/server/test/system/member"
)

// maxWriteLatency is how long a write may take in these tests, even on a busy machine. It is shorter than the
// request timeout, which a hung write would reach.
const maxWriteLatency = 5 * time.Second

// All connections of a leader close while its process stays alive. It remains the leader, and no write hangs.
func TestLeaderSurvivesClosedConnections(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3, slowElectionFlags...)
	l := connectByRelays(t, members)
	member.StartAll(members)
	leader := member.Leader(t, members)
	term := termOf(t, leader)
	w := startTimedWriters(t, member.AllExcept(members, leader))
	for range 5 {
		w.await(100)
		l.CloseConnections(slices.Index(members, leader))
	}
	w.await(100)
	w.end()
	if now := termOf(t, leader); now != term {
		t.Errorf("the leader lived, but term %d followed on term %d", now, term)
	}
}

// When the leader is killed, the other members elect a new one well before the election timeout, and no write
// hangs.
func TestFastFailoverAfterLeaderKill(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, member.StorageEngines()[0], 3, slowElectionFlags...)
	for range 3 {
		leader := member.Leader(t, members)
		w := startTimedWriters(t, member.AllExcept(members, leader))
		w.await(100)
		leader.Signal(syscall.SIGKILL)
		w.await(100)
		w.end()
		leader.Kill()
		member.StartAll(members)
	}
}

// slowElectionFlags set an election timeout that is longer than maxWriteLatency.
var slowElectionFlags = []string{"--election-timeout=10000"}

func termOf(t *testing.T, m *member.Member) uint64 {
	t.Helper()
	s, err := member.Connect(t, m).Status(member.ContextWithTimeout(t, member.RequestTimeout), m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	return s.RaftTerm
}

// timedWriters continuously put keys through some members, and check that each response arrives within
// maxWriteLatency.
type timedWriters struct {
	t    *testing.T
	stop context.CancelFunc
	all  sync.WaitGroup
	// done receives a value for each successful put.
	done chan struct{}
}

func startTimedWriters(t *testing.T, members []*member.Member) *timedWriters {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	w := &timedWriters{t: t, stop: stop, done: make(chan struct{})}
	t.Cleanup(w.end)
	for i := range 8 {
		c := member.Connect(t, members[i%len(members)])
		w.all.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				_, err := c.Put(context.Background(), fmt.Sprint("k", i), "v")
				if took := time.Since(began); took > maxWriteLatency {
					t.Errorf("a write took %s: %v", took, err)
				}
				if err != nil {
					continue
				}
				select {
				case w.done <- struct{}{}:
				case <-ctx.Done():
				}
			}
		})
	}
	return w
}

// await waits for n more successful puts.
func (w *timedWriters) await(n int) {
	w.t.Helper()
	limit := time.After(member.StartTimeout)
	for range n {
		select {
		case <-w.done:
		case <-limit:
			w.t.Fatal("no progress")
		}
	}
}

func (w *timedWriters) end() { w.stop(); w.all.Wait() }
