package system

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/test/system/member"
)

// farBehindWriters is high, so that revisions accumulate quickly.
const farBehindWriters = 64

// A member that was down for far more revisions than its peers' Raft logs retain catches up from a snapshot
// while writes continue, even if it is killed during the transfer.
func TestFaultsFarBehind(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		// These are the defaults for a million revisions, scaled down.
		members := member.NewCluster(t, engine, 3, "--heartbeat-interval=50", "--election-timeout=500",
			fmt.Sprintf("--snapshot-count=%d", *faultRevisions/100), fmt.Sprintf("--snapshot-catchup-entries=%d", *faultRevisions/200))
		member.StartAll(members)
		late := member.AllExcept(members, member.Leader(t, members))[0]
		rest := member.AllExcept(members, late)
		h := startHistory(t, 4, members...)
		h.awaitProgress(20)
		late.Kill()
		l := member.StartWriteLoad(member.Connect(t, rest...), farBehindWriters)
		defer l.Stop()
		behind, filled := fallBehind(t, h, late, rest)
		writes, received, back := l.AckedWriteCount.Load(), strings.Count(late.Output.String(), "snapshot received"), time.Now()
		late.Start()
		c := member.Connect(t, late)
		member.Eventually(t, 10*time.Minute, func() error { return linearizableRead(c) })
		took := time.Since(back)
		writes = l.AckedWriteCount.Load() - writes
		h.nextRound()
		h.awaitProgress(50)
		// At most one more snapshot is needed: during the transfer, the peers retain the entries that follow
		// the snapshot.
		if received = strings.Count(late.Output.String(), "snapshot received") - received; received > 1 {
			t.Errorf("it needed %d snapshots", received)
		}
		l.Stop()
		if n := l.FailedWriteCount.Load(); n > 0 {
			t.Errorf("%d writes failed", n)
		}
		l.Verify(t, member.Connect(t, late))
		h.verify(members...)
		member.RequireEqualKVHashes(t, members)
		t.Logf("%s: %d revisions behind (written in %s), serves %s after its start, while %d writes were answered",
			engine, behind, filled.Round(time.Second), took.Round(time.Millisecond), writes)
		if writes == 0 {
			t.Error("no write was answered while the member came back")
		}
	})
}

// fallBehind restarts a member after it has missed -faults.revisions revisions, and kills it while a snapshot
// is being sent to it.
func fallBehind(t *testing.T, h *history, late *member.Member, rest []*member.Member) (behind int64, filled time.Duration) {
	t.Helper()
	c := member.Connect(t, late)
	for !logged("sending snapshot", rest...) {
		began := time.Now()
		behind = waitRevisions(t, h, rest[0], revision(t, rest[0]), int64(*faultRevisions))
		filled = time.Since(began)
		late.Start()
		member.Eventually(t, 10*time.Minute, func() error {
			if logged("sending snapshot", rest...) {
				return nil
			}
			return linearizableRead(c) // The peers had not truncated their logs yet.
		})
		late.Kill()
	}
	return behind, filled
}

func revision(t *testing.T, m *member.Member) int64 {
	t.Helper()
	s, err := member.Connect(t, m).Status(member.ContextWithTimeout(t, member.RequestTimeout), m.ClientAddr)
	if err != nil {
		t.Fatal(err)
	}
	return s.Header.Revision
}

// waitRevisions waits until m is the given number of revisions past from, and keeps the history's rounds
// short meanwhile. It compacts halfway, because the memory engine writes a snapshot and truncates the Raft
// log only once the log is larger than that snapshot.
func waitRevisions(t *testing.T, h *history, m *member.Member, from, ahead int64) (behind int64) {
	t.Helper()
	lastLog, compacted := time.Now(), false
	for behind < ahead {
		h.awaitProgress(200)
		h.nextRound()
		behind = revision(t, m) - from
		if !compacted && behind >= ahead/2 {
			compacted = true
			if _, err := member.Connect(t, m).Compact(member.ContextWithTimeout(t, member.RequestTimeout), from+behind); err != nil {
				t.Fatal(err)
			}
		}
		if time.Since(lastLog) > 30*time.Second {
			lastLog = time.Now()
			t.Logf("%d revisions of %d", behind, ahead)
		}
	}
	return behind
}

// linearizableRead returns nil if c can perform a linearizable read.
func linearizableRead(c *clientv3.Client) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := c.Get(ctx, "x")
	return err
}

// logged reports whether any of the members has logged a message.
func logged(message string, members ...*member.Member) bool {
	return slices.ContainsFunc(members, func(m *member.Member) bool { return strings.Contains(m.Output.String(), message) })
}
