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
		d := newDriver(t, memdisk.New(1), 1, 1)
		d.cfg.FlushAfterEntries, d.logRetention.Limits = 1, limits
		d.Start(&noPeers{}, nil)
		defer d.Close()
		for i := range values {
			c := putValue(t, fmt.Sprint(i), make([]byte, valueBytes))
			if r, _, err := d.Propose(t.Context(), c); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
			most = max(most, d.cfg.Log.Group(1).EntryBytesAfter(0))
		}
		return most
	}
	limits := LogLimits{FlushThresholdBytes: 4 * valueBytes, MaxCatchUpBytes: 4 * valueBytes, MaxUnflushedBytes: 16 * valueBytes}
	// The log holds the unflushed entries, those retained for followers, and one entry in flight.
	if got, want := largest(limits), limits.MaxCatchUpBytes+limits.MaxUnflushedBytes+3*valueBytes; got > want {
		t.Errorf("the log grew to %d bytes, want at most %d", got, want)
	}
	limits.MaxUnflushedBytes = 0
	if got := largest(limits); got < values/4*valueBytes {
		t.Errorf("without a limit the log grew to %d bytes only: this test shows nothing", got)
	}
}

// watchedLog is a WAL that calls the hook compacting before it is truncated.
type watchedLog struct {
	Log
	compacting func()
}

func (l watchedLog) Compact(id wal.GroupID, index uint64) error {
	l.compacting()
	return l.Log.Compact(id, index)
}

// An apply that waits for a flush resumes only after the log was truncated.
func TestApplyWaitsForTruncation(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.cfg.FlushAfterEntries = 1000 // high enough that no flush becomes due
	d.Start(&noPeers{}, nil)
	for range 20 {
		if r, _, err := d.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	d.Close()
	d.logRetention.Limits.MaxUnflushedBytes = 1
	flushed, shortened := d.logRetention.FlushWaitChannel(), false
	d.cfg.Log = watchedLog{d.cfg.Log, func() {
		shortened = true
		select {
		case <-flushed:
			t.Error("applying goes on before the log is shortened")
		default:
		}
	}}
	if err := d.flushAndTruncateLog(); err != nil || !shortened {
		t.Fatalf("the log was shortened: %v, error %v", shortened, err)
	}
	<-flushed
}

// At startup, a driver first truncates the entries that are durable in the engine: the previous process may
// have run out of space between a flush and the truncation.
func TestStartupTruncatesLog(t *testing.T) {
	fs := memdisk.New(1)
	d := newDriver(t, fs, 1, 1)
	d.cfg.FlushAfterEntries = 1000 // high enough that no flush becomes due
	d.Start(&noPeers{}, nil)
	for range 20 {
		if r, _, err := d.Propose(t.Context(), put(t, "k")); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	d.Close()
	durable, err := d.Machine().Flush()
	if err := errors.Join(err, d.cfg.Log.(*wal.Log).Close()); err != nil {
		t.Fatal(err)
	}
	d = newDriver(t, fs, 2, 1)
	if err := d.runFirstRaftStep(); err != nil {
		t.Fatal(err)
	}
	if first := d.cfg.Log.Group(1).FirstIndex(); first != durable-d.cfg.SnapshotCatchUpEntries {
		t.Errorf("the log begins at %d, and the engine holds all up to %d", first, durable)
	}
}

// A snapshot is installed before the log is reset. In between, the log ends before the applied index and must
// not be truncated.
func TestLogBehindAppliedIndexIsNotTruncated(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	d.cfg.SnapshotCatchUpEntries = 1
	if keep := d.truncationIndex(d.cfg.Log.Group(1).LastIndex() + 10); keep != 0 {
		t.Errorf("the log is shortened to %d, which it does not have", keep)
	}
}

// If apply is waiting, a flush is due however little the log has grown.
func TestFlushIsDueWhenApplyWaits(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.logRetention.Limits.MaxUnflushedBytes = 100
	d.logRetention.RecordApplied(2, []*raftpb.Entry{{Data: make([]byte, 110)}}, 1000)
	if d.isFlushDue() {
		t.Error("a flush is due although nobody waits")
	}
	if d.logRetention.FlushWaitChannel() == nil || !d.isFlushDue() {
		t.Error("applying waits for a flush that is not due")
	}
}

// An idle member flushes sooner than a busy one, so that a restart after a crash has little to replay.
func TestIdleMemberFlushesEarlier(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	u, now := &d.logRetention, time.Now()
	u.Limits.MaxUnflushedBytes = 1 // allow a flush even though the WAL has not grown
	apply := func(bytes int64) { u.RecordApplied(2, []*raftpb.Entry{{Data: make([]byte, bytes)}}, 1000) }
	apply(u.Limits.FlushThresholdBytes / retention.IdleFlushDivisor)
	if u.Tick(now) || d.isFlushDue() {
		t.Error("a busy member does not wait for more")
	}
	apply(retention.IdleThresholdBytes / 2)
	if !u.Tick(now.Add(retention.IdleDetectionInterval)) || !d.isFlushDue() {
		t.Error("a quiet member waits for more")
	}
	d.checkpointSchedule.earliestNextCheckpointAt = d.cfg.Runtime.Now().Add(time.Minute)
	if d.isFlushDue() {
		t.Error("it does not wait until it may write an image")
	}
	u.RecordFlush(2, u.FlushState(1000).UnflushedBytes)
	apply(retention.IdleThresholdBytes / 4)
	if u.Tick(now.Add(retention.IdleDetectionInterval)) {
		t.Error("it flushes although little is new")
	}
}
