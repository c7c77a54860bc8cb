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

// With limits, the log stays within them even if the memory engine's snapshot is larger. Without limits, it
// grows with the snapshot.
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
	// The log holds the unflushed entries, those retained for followers, and one entry in flight.
	if got, want := largest(limits), limits.CatchUpBytes+limits.MaxUnflushedBytes+3*valueBytes; got > want {
		t.Errorf("the log grew to %d bytes, want at most %d", got, want)
	}
	limits.MaxUnflushedBytes = 0
	if got := largest(limits); got < values/4*valueBytes {
		t.Errorf("without a limit the log grew to %d bytes only: this test shows nothing", got)
	}
}

// watchedLog calls compacting before the log is truncated.
type watchedLog struct {
	Log
	compacting func()
}

func (l watchedLog) Compact(id wal.GroupID, index uint64) error {
	l.compacting()
	return l.Log.Compact(id, index)
}

// An apply that waits for a flush resumes only after the log was truncated.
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

// At startup, a driver first truncates the entries that are durable in the engine: the previous process may
// have run out of space between a flush and the truncation.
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

// A snapshot is installed before the log is reset. In between, the log ends before the applied index and must
// not be truncated.
func TestLogBehindTheStateIsNotShortened(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1, 2, 3)
	h.c.CatchUpEntries = 1
	if keep := h.compactTo(h.c.Log.Group(1).LastIndex() + 10); keep != 0 {
		t.Errorf("the log is shortened to %d, which it does not have", keep)
	}
}

// If apply is waiting, a flush is due however little the log has grown.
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

// An idle member flushes sooner than a busy one, so that a restart after a crash has little to replay.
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
