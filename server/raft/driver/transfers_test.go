package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// The log keeps the entries after a snapshot that is being sent. Later it keeps the entries
// that the receiving member has not stored yet, until the member has caught up or is lost.
func TestLogWaitsForSnapshots(t *testing.T) {
	var u upkeep
	u.init(newHost(t, memdisk.New(1), 1, 1, 2, 3).Machine(), LogLimits{})
	now, oldest := time.Now(), uint64(0)
	step := func(what string, keepFrom, want uint64, progress map[uint64]uint64, wantDropped ...uint64) {
		t.Helper()
		got, dropped := u.neededFrom(keepFrom, progress,
			func(match uint64) bool { return match+10 >= u.appliedIndex },
			func(index uint64) bool { return index >= oldest })
		if got != want || !slices.Equal(dropped, wantDropped) {
			t.Errorf("%s: entries from %d on are kept, want %d; dropped for %v, want %v", what, got, want, dropped, wantDropped)
		}
	}
	step("no snapshot", 50, 50, nil)
	u.applied(100, nil, 0)
	u.sending(2)
	u.applied(300, nil, 0)
	step("before it", 50, 50, map[uint64]uint64{2: 3})
	step("on its way", 200, 101, map[uint64]uint64{2: 3})
	u.keepAfter(2, 98)
	step("raft has seen an older state", 200, 99, map[uint64]uint64{2: 3})
	u.sending(3)
	u.sent(2, nil, now, time.Minute)
	step("sent, and another later one", 280, 101, map[uint64]uint64{2: 100, 3: 3})
	step("catching up", 280, 251, map[uint64]uint64{2: 250, 3: 3})
	step("caught up", 280, 280, map[uint64]uint64{2: 290, 3: 3})
	u.applied(500, nil, 0)
	step("caught up for good", 480, 301, map[uint64]uint64{2: 290, 3: 3})
	u.sent(3, errors.New("lost"), now, time.Minute)
	step("lost", 480, 480, map[uint64]uint64{2: 490, 3: 3})
	u.sending(3)
	u.sent(3, nil, now, time.Minute)
	u.applied(900, nil, 0)
	step("another member leads", 880, 880, nil)

	u.sending(2)
	u.applied(1000, nil, 0)
	u.sending(3)
	u.applied(2000, nil, 0)
	oldest = 950
	step("no room for both", 1900, 1001, map[uint64]uint64{2: 3, 3: 3}, 2)
	oldest = 1950
	step("no room", 1990, 1990, map[uint64]uint64{2: 3, 3: 3}, 3)
	step("said once", 1990, 1990, map[uint64]uint64{2: 3, 3: 3})
}

// A member that went away after its snapshot is waited for, but not for ever.
func TestLogForgetsMembersThatStayAway(t *testing.T) {
	var u upkeep
	u.init(newHost(t, memdisk.New(1), 1, 1, 2, 3).Machine(), LogLimits{})
	now, there := time.Now(), true
	u.sending(2)
	look := func(after time.Duration) bool {
		now = now.Add(after)
		u.forgetAway(func(uint64) bool { return there }, now)
		_, waits := u.transfers[2]
		return waits
	}
	u.sent(2, nil, now, time.Minute)
	if !look(2 * awayTime) {
		t.Error("a member that is there is forgotten")
	}
	there = false
	if !look(2*awayTime) || !look(10*time.Minute) { // as long as a start may take
		t.Error("a member that has just gone is forgotten")
	}
	there = true
	look(0)
	there = false
	if first, second := look(awayTime), look(awayTime); !first || !second || look(1) {
		t.Error("the time away does not count from when the member was last there")
	}
}

// While a member catches up after a snapshot, the log keeps more than CatchUpBytes, as long as
// the volume has room. Without room it is as short as ever.
func TestLogKeepsWhatFollowsASnapshot(t *testing.T) {
	const valueBytes, limitBytes = 1 << 10, 8 << 10
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.SnapshotEntries, h.c.CatchUpEntries = 10, 5000
	h.upkeep.limits = LogLimits{FlushBytes: limitBytes, CatchUpBytes: limitBytes, MaxUnflushedBytes: 4 * limitBytes}
	var full atomic.Bool
	h.c.LogRoom = func() int64 {
		if full.Load() {
			return -1 << 30
		}
		return 1 << 30
	}
	h.Start(&nobody{}, nil)
	defer h.Close()
	write := func(n int) {
		t.Helper()
		for i := range n {
			if r, _, err := h.Propose(t.Context(), putValue(t, fmt.Sprint(i%10), make([]byte, valueBytes))); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
	}
	write(20)
	h.upkeep.sending(2)
	at, _ := h.Machine().Applied()
	write(20 * limitBytes / valueBytes)
	log := h.c.Log.Group(1)
	if first := log.FirstIndex(); first > at+1 {
		t.Errorf("the snapshot on its way is of index %d, and the log begins at %d", at, first)
	}
	full.Store(true)
	write(10 * limitBytes / valueBytes)
	if got, most := log.BytesSince(0), int64(6*limitBytes); got > most {
		t.Errorf("the log has %d bytes on a full volume, want at most %d", got, most)
	}
}

// A member counts as caught up by bytes, too: a few large entries are more than the log keeps
// for members that keep up by themselves.
func TestLargeEntriesAreKeptUntilTheMemberIsNear(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.SnapshotEntries, h.c.CatchUpEntries = 1000, 5000
	h.Start(&nobody{}, nil)
	for i := range 40 {
		if r, _, err := h.Propose(t.Context(), putValue(t, fmt.Sprint(i), make([]byte, 1<<10))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	h.Close()
	h.upkeep.limits.CatchUpBytes = 16 << 10
	last, _ := h.Machine().Applied()
	if h.keepsUp(last-30, last) || !h.keepsUp(last-2, last) {
		t.Error("a member that lacks 30 large entries keeps up by itself, or one that lacks two does not")
	}
}

// A failed snapshot is sent again after a pause, which grows up to a limit. Other members do
// not wait.
func TestPausesBetweenSnapshotsInVain(t *testing.T) {
	var u upkeep
	u.init(newHost(t, memdisk.New(1), 1, 1, 2, 3).Machine(), LogLimits{})
	now, full := time.Now(), errors.New("full")
	var pause time.Duration
	for want := firstRetry; pause < maxRetry; want *= 2 {
		if !u.maySend(2, 0, now) {
			t.Fatal("no snapshot after the pause")
		}
		u.sending(2)
		if u.maySend(2, 0, now) || len(u.retries(now)) != 0 {
			t.Fatal("two snapshots at a time")
		}
		if pause = u.sent(2, full, now, time.Minute); pause != min(want, maxRetry) {
			t.Fatalf("a pause of %s, want %s", pause, min(want, maxRetry))
		}
		if u.maySend(2, 0, now) || !u.maySend(3, 0, now) {
			t.Fatal("the pause is not for that member alone")
		}
		if ids := u.retries(now.Add(pause - 1)); len(ids) != 0 {
			t.Fatal("the pause ends too early")
		}
		now = now.Add(pause)
		if ids := u.retries(now); !slices.Equal(ids, []uint64{2}) || len(u.retries(now)) != 0 {
			t.Fatalf("after the pause raft may try %v", ids)
		}
	}

	// A snapshot that arrives without helping the member counts as a failure, too.
	u.sending(2)
	u.sent(2, nil, now, time.Minute)
	u.transfers[2] = transfer{state: transferDone, index: 5, dropped: true}
	if u.maySend(2, 9, now) {
		t.Error("no pause after a snapshot whose next entries were dropped")
	}
	u.transfers[2] = transfer{state: transferDone, index: 5, failures: 7}
	if !u.maySend(2, 9, now) {
		t.Error("a pause after a snapshot that has helped")
	}
	u.sending(2)
	if pause := u.sent(2, full, now, time.Minute); pause != firstRetry {
		t.Errorf("after a snapshot that has helped, the first pause is %s", pause)
	}

	// After a short try, the next one comes soon.
	for range 10 {
		u.sending(3)
		pause = u.sent(3, full, now, 2*time.Second)
	}
	if pause != retryRest*2*time.Second {
		t.Errorf("the pause grows to %s after tries of two seconds", pause)
	}
}

// refusing is the transport to members without room for a snapshot.
type refusing struct {
	nobody
	tries atomic.Int64
}

func (r *refusing) SendSnapshot(context.Context, *raftpb.Message, func(io.Writer) error) error {
	r.tries.Add(1)
	return errors.New("the volume has no room for a snapshot")
}

// A member without room for a snapshot is not sent another one at once, although raft asks for it
// at each heartbeat.
func TestSnapshotWithoutRoomIsNotSentAtOnce(t *testing.T) {
	h, peers := newHost(t, memdisk.New(1), 1, 1, 2, 3), &refusing{}
	h.Start(peers, nil)
	defer h.Close()
	m := replica.SnapshotMessage(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), To: new(uint64(2))}, 1, 1, h.Machine().ConfState())
	ask := func() (failures int) {
		asked := make(chan struct{})
		h.inbox.do(func(*replica.Replica) error {
			h.startSnapshot(m)
			close(asked)
			return nil
		})
		<-asked
		h.upkeep.mu.Lock()
		defer h.upkeep.mu.Unlock()
		return h.upkeep.transfers[2].failures
	}
	for ask() == 0 {
		time.Sleep(time.Millisecond) // until the first one has failed
	}
	began := time.Now()
	for range 100 {
		ask()
	}
	if n, took := peers.tries.Load(), time.Since(began); n > 1+int64(took/firstRetry) {
		t.Errorf("%d snapshots are sent in %s", n, took)
	}
}
