package driver

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// The log of a host with limits holds no more bytes than they say, although a dump of
// its engine is larger; without them it grows with the dump.
func TestLogIsBoundedInBytes(t *testing.T) {
	const valueBytes, values = 1 << 10, 200
	largest := func(limits LogLimits) (most int64) {
		h := newHost(t, memdisk.New(1), 1, 1)
		h.c.SnapshotEntries, h.retention.Limits = 1, limits
		h.Start(&nobody{}, nil)
		defer h.Close()
		for i := range values {
			c := putValue(t, fmt.Sprint(i), make([]byte, valueBytes))
			if r, _, err := h.Propose(t.Context(), c); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
			most = max(most, h.c.Log.Group(1).BytesSince(0))
		}
		return most
	}
	limits := LogLimits{FlushBytes: 4 * valueBytes, CatchUpBytes: 4 * valueBytes, MaxUnflushedBytes: 16 * valueBytes}
	// Beside what is not flushed lies what followers may ask for, and one entry on its way.
	if got, want := largest(limits), limits.CatchUpBytes+limits.MaxUnflushedBytes+3*valueBytes; got > want {
		t.Errorf("the log grew to %d bytes, want at most %d", got, want)
	}
	limits.MaxUnflushedBytes = 0
	if got := largest(limits); got < values/4*valueBytes {
		t.Errorf("without a limit the log grew to %d bytes only: this test shows nothing", got)
	}
}

// watchedLog calls compacting before the log is shortened.
type watchedLog struct {
	Log
	compacting func()
}

func (l watchedLog) Compact(id wal.GroupID, index uint64) error {
	l.compacting()
	return l.Log.Compact(id, index)
}

// Applying that waits for a flush goes on only after the log was shortened.
func TestApplyingWaitsForAShorterLog(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.SnapshotEntries = 1000 // no flush is due
	h.Start(&nobody{}, nil)
	for range 20 {
		if r, _, err := h.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	h.Close()
	h.retention.Limits.MaxUnflushedBytes = 1
	flushed, shortened := h.retention.WaitForFlush(), false
	h.c.Log = watchedLog{h.c.Log, func() {
		shortened = true
		select {
		case <-flushed:
			t.Error("applying goes on before the log is shortened")
		default:
		}
	}}
	if err := h.flush(); err != nil || !shortened {
		t.Fatalf("the log was shortened: %v, error %v", shortened, err)
	}
	<-flushed
}

// A host that starts drops from the log what the engine holds, before anything else: the
// process before it may have ended between a flush and that, for want of room.
func TestStartShortensTheLog(t *testing.T) {
	d := memdisk.New(1)
	h := newHost(t, d, 1, 1)
	h.c.SnapshotEntries = 1000 // no flush is due
	h.Start(&nobody{}, nil)
	for range 20 {
		if r, _, err := h.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	h.Close()
	durable, err := h.Machine().Flush()
	if err := errors.Join(err, h.c.Log.(*wal.Log).Close()); err != nil {
		t.Fatal(err)
	}
	h = newHost(t, d, 2, 1)
	if err := h.firstTurn(); err != nil {
		t.Fatal(err)
	}
	if first := h.c.Log.Group(1).FirstIndex(); first != durable-h.c.CatchUpEntries {
		t.Errorf("the log begins at %d, and the engine holds all up to %d", first, durable)
	}
}

// A snapshot is installed before the log begins anew after it. In between, the log lacks the
// entries up to the snapshot, and is not shortened.
func TestLogBehindTheStateIsNotShortened(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1, 2, 3)
	h.c.CatchUpEntries = 1
	if keep := h.compactTo(h.c.Log.Group(1).LastIndex() + 10); keep != 0 {
		t.Errorf("the log is shortened to %d, which it does not have", keep)
	}
}

// If applying waits, a flush is due, however little the log has since the last one.
func TestFlushIsDueWhereApplyingWaits(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	h.retention.Limits.MaxUnflushedBytes = 100
	h.retention.RecordApplied(2, []*raftpb.Entry{{Data: make([]byte, 110)}}, 1000)
	if h.flushIsDue() {
		t.Error("a flush is due although nobody waits")
	}
	if h.retention.WaitForFlush() == nil || !h.flushIsDue() {
		t.Error("applying waits for a flush that is not due")
	}
}

// A quiet member flushes after less than a busy one: a start after a crash then has little to
// replay.
func TestAQuietMemberFlushesEarlier(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	u, now := &h.retention, time.Now()
	u.Limits.MaxUnflushedBytes = 1 // however little the log has grown
	apply := func(bytes int64) { u.RecordApplied(2, []*raftpb.Entry{{Data: make([]byte, bytes)}}, 1000) }
	apply(u.Limits.FlushBytes / retention.IdleFlushDivisor)
	if u.Tick(now) || h.flushIsDue() {
		t.Error("a busy member does not wait for more")
	}
	apply(retention.IdleBytes / 2)
	if !u.Tick(now.Add(retention.IdleInterval)) || !h.flushIsDue() {
		t.Error("a quiet member waits for more")
	}
	h.images.next = h.c.Runtime.Now().Add(time.Minute)
	if h.flushIsDue() {
		t.Error("it does not wait until it may write an image")
	}
	u.RecordFlush(2, u.FlushState(1000).UnflushedBytes)
	apply(retention.IdleBytes / 4)
	if u.Tick(now.Add(retention.IdleInterval)) {
		t.Error("it flushes although little is new")
	}
}
