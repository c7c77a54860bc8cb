package retention

import (
	"errors"
	"slices"
	"testing"
	"time"
)

// The log retains the entries after a snapshot that is being sent. Afterwards it retains those that the
// follower has not stored yet, until the follower has caught up or the transfer has failed.
func TestEntriesAreRetainedForSnapshots(t *testing.T) {
	var tr Tracker
	tr.Init(1, Limits{})
	now, oldest := time.Now(), uint64(0)
	step := func(what string, keepFrom, want uint64, progress map[uint64]uint64, wantDropped ...uint64) {
		t.Helper()
		got, dropped := tr.FirstNeededIndex(keepFrom, progress,
			func(match uint64) bool { return match+10 >= tr.appliedIndex },
			func(index uint64) bool { return index >= oldest })
		if got != want || !slices.Equal(dropped, wantDropped) {
			t.Errorf("%s: entries from %d on are kept, want %d; dropped for %v, want %v", what, got, want, dropped, wantDropped)
		}
	}
	step("no snapshot", 50, 50, nil)
	tr.RecordApplied(100, nil, 0)
	tr.BeginSnapshotTransfer(2)
	tr.RecordApplied(300, nil, 0)
	step("before it", 50, 50, map[uint64]uint64{2: 3})
	step("on its way", 200, 101, map[uint64]uint64{2: 3})
	tr.RetainEntriesAfter(2, 98)
	step("raft has seen an older state", 200, 99, map[uint64]uint64{2: 3})
	tr.BeginSnapshotTransfer(3)
	tr.EndSnapshotTransfer(2, nil, now, time.Minute)
	step("sent, and another later one", 280, 101, map[uint64]uint64{2: 100, 3: 3})
	step("catching up", 280, 251, map[uint64]uint64{2: 250, 3: 3})
	step("caught up", 280, 280, map[uint64]uint64{2: 290, 3: 3})
	tr.RecordApplied(500, nil, 0)
	step("caught up for good", 480, 301, map[uint64]uint64{2: 290, 3: 3})
	tr.EndSnapshotTransfer(3, errors.New("lost"), now, time.Minute)
	step("lost", 480, 480, map[uint64]uint64{2: 490, 3: 3})
	tr.BeginSnapshotTransfer(3)
	tr.EndSnapshotTransfer(3, nil, now, time.Minute)
	tr.RecordApplied(900, nil, 0)
	step("another member leads", 880, 880, nil)

	tr.BeginSnapshotTransfer(2)
	tr.RecordApplied(1000, nil, 0)
	tr.BeginSnapshotTransfer(3)
	tr.RecordApplied(2000, nil, 0)
	oldest = 950
	step("no room for both", 1900, 1001, map[uint64]uint64{2: 3, 3: 3}, 2)
	oldest = 1950
	step("no room", 1990, 1990, map[uint64]uint64{2: 3, 3: 3}, 3)
	step("said once", 1990, 1990, map[uint64]uint64{2: 3, 3: 3})
}

// Entries are retained for a member that disconnects after its snapshot, but not forever.
func TestExpireDisconnected(t *testing.T) {
	var tr Tracker
	tr.Init(1, Limits{})
	now, there := time.Now(), true
	tr.BeginSnapshotTransfer(2)
	look := func(after time.Duration) bool {
		now = now.Add(after)
		tr.ExpireDisconnectedTransfers(func(uint64) bool { return there }, now)
		_, waits := tr.transfersByMember[2]
		return waits
	}
	tr.EndSnapshotTransfer(2, nil, now, time.Minute)
	if !look(2 * disconnectedFollowerRetentionTimeout) {
		t.Error("a member that is there is forgotten")
	}
	there = false
	// Ten minutes is as long as a member's startup may take.
	if !look(2*disconnectedFollowerRetentionTimeout) || !look(10*time.Minute) {
		t.Error("a member that has just gone is forgotten")
	}
	there = true
	look(0)
	there = false
	if first, second := look(disconnectedFollowerRetentionTimeout), look(disconnectedFollowerRetentionTimeout); !first ||
		!second || look(1) {
		t.Error("the time away does not count from when the member was last there")
	}
}

// A failed snapshot is retried with a backoff that grows up to a limit. Other members are not delayed.
func TestSnapshotBackoff(t *testing.T) {
	var tr Tracker
	tr.Init(1, Limits{})
	now, full := time.Now(), errors.New("full")
	var delay time.Duration
	for want := MinSnapshotRetryDelay; delay < maxSnapshotRetryDelay; want *= 2 {
		if !tr.MaySendSnapshot(2, 0, now) {
			t.Fatal("no snapshot after the pause")
		}
		tr.BeginSnapshotTransfer(2)
		if tr.MaySendSnapshot(2, 0, now) || len(tr.MembersDueForSnapshotRetry(now)) != 0 {
			t.Fatal("two snapshots at a time")
		}
		if delay = tr.EndSnapshotTransfer(2, full, now, time.Minute); delay != min(want, maxSnapshotRetryDelay) {
			t.Fatalf("a pause of %s, want %s", delay, min(want, maxSnapshotRetryDelay))
		}
		if tr.MaySendSnapshot(2, 0, now) || !tr.MaySendSnapshot(3, 0, now) {
			t.Fatal("the pause is not for that member alone")
		}
		if ids := tr.MembersDueForSnapshotRetry(now.Add(delay - 1)); len(ids) != 0 {
			t.Fatal("the pause ends too early")
		}
		now = now.Add(delay)
		if ids := tr.MembersDueForSnapshotRetry(now); !slices.Equal(ids, []uint64{2}) || len(tr.MembersDueForSnapshotRetry(now)) != 0 {
			t.Fatalf("after the pause raft may try %v", ids)
		}
	}

	// A snapshot that arrives but does not let the member catch up also counts as a failure.
	tr.BeginSnapshotTransfer(2)
	tr.EndSnapshotTransfer(2, nil, now, time.Minute)
	tr.transfersByMember[2] = snapshotTransfer{state: transferDone, minSnapshotIndex: 5, catchUpEntriesTruncated: true}
	if tr.MaySendSnapshot(2, 9, now) {
		t.Error("no pause after a snapshot whose next entries were dropped")
	}
	tr.transfersByMember[2] = snapshotTransfer{state: transferDone, minSnapshotIndex: 5, consecutiveFailures: 7}
	if !tr.MaySendSnapshot(2, 9, now) {
		t.Error("a pause after a snapshot that has helped")
	}
	tr.BeginSnapshotTransfer(2)
	if delay := tr.EndSnapshotTransfer(2, full, now, time.Minute); delay != MinSnapshotRetryDelay {
		t.Errorf("after a snapshot that has helped, the first pause is %s", delay)
	}

	// After a short attempt, the backoff stays short.
	for range 10 {
		tr.BeginSnapshotTransfer(3)
		delay = tr.EndSnapshotTransfer(3, full, now, 2*time.Second)
	}
	if delay != maxSnapshotRetryDelayFactor*2*time.Second {
		t.Errorf("the pause grows to %s after tries of two seconds", delay)
	}
}
