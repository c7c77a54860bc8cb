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
const hang = 5 * time.Second

// All connections of a leader close while its process stays alive. It remains the leader, and no write hangs.
func TestConnectionsOfTheLeaderEnd(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.Engines()[0], 3, patientFlags...)
	l := throughRelays(t, members)
	member.StartAll(members)
	leader := member.Leader(t, members)
	term := termOf(t, leader)
	w := writeThrough(t, member.Others(members, leader))
	for range 5 {
		w.await(100)
		l.endConnections(slices.Index(members, leader))
	}
	w.await(100)
	w.end()
	if now := termOf(t, leader); now != term {
		t.Errorf("the leader lived, but term %d followed on term %d", now, term)
	}
}

// When the leader is killed, the other members elect a new one well before the election timeout, and no write
// hangs.
func TestLeaderIsKilled(t *testing.T) {
	t.Parallel()
	members := member.StartCluster(t, member.Engines()[0], 3, patientFlags...)
	for range 3 {
		leader := member.Leader(t, members)
		w := writeThrough(t, member.Others(members, leader))
		w.await(100)
		leader.Signal(syscall.SIGKILL)
		w.await(100)
		w.end()
		leader.Kill()
		member.StartAll(members)
	}
}

// slowElectionFlags set an election timeout that is longer than maxWriteLatency.
var patientFlags = []string{"--election-timeout=10000"}

func termOf(t *testing.T, m *member.Member) uint64 {
	t.Helper()
	s, err := member.Connect(t, m).Status(member.Within(t, member.Patience), m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	return s.RaftTerm
}

// timedWriters continuously put keys through some members, and check that each response arrives within
// maxWriteLatency.
type writes struct {
	t    *testing.T
	stop context.CancelFunc
	all  sync.WaitGroup
	// done receives a value for each successful put.
	done chan struct{}
}

func writeThrough(t *testing.T, members []*member.Member) *writes {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	w := &writes{t: t, stop: stop, done: make(chan struct{})}
	t.Cleanup(w.end)
	for i := range 8 {
		c := member.Connect(t, members[i%len(members)])
		w.all.Go(func() {
			for ctx.Err() == nil {
				began := time.Now()
				_, err := c.Put(context.Background(), fmt.Sprint("k", i), "v")
				if took := time.Since(began); took > hang {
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
func (w *writes) await(n int) {
	w.t.Helper()
	limit := time.After(member.StartPatience)
	for range n {
		select {
		case <-w.done:
		case <-limit:
			w.t.Fatal("no progress")
		}
	}
}

func (w *writes) end() { w.stop(); w.all.Wait() }
