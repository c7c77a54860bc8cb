package driver

import (
	"fmt"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A group that retains much of the WAL for a follower and then becomes idle releases it when another group
// needs the space.
func TestIdleGroupReleasesWALOnFullVolume(t *testing.T) {
	const valueBytes, mostBytes = 1 << 10, 2 << 20
	d := newDriver(t, memdisk.New(1), 1, 1)
	l := d.cfg.Log.(*wal.Log)
	d.cfg.SnapshotCatchUpEntries = 100
	d.logRetention.Limits = LogLimits{
		FlushThresholdBytes: 8 * valueBytes, MaxCatchUpBytes: 8 * valueBytes, MaxUnflushedBytes: 32 * valueBytes,
	}
	d.cfg.WALHeadroomBytes = func() int64 { return mostBytes - l.SizeBytes() }
	d.Start(&noPeers{}, nil)
	d.logRetention.BeginSnapshotTransfer(2)
	for i := range mostBytes / 2 / valueBytes {
		if r, _, err := d.Propose(t.Context(), putValue(t, fmt.Sprint(i%10), make([]byte, valueBytes))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	d.Close()
	if kept := l.Group(1).EntryBytesAfter(0); kept < mostBytes/3 {
		t.Fatalf("%d bytes are kept: this test shows nothing", kept)
	}
	for i := range uint64(3 * mostBytes / valueBytes) {
		index, term := i+1, uint64(1)
		e := &raftpb.Entry{Index: &index, Term: &term, Data: make([]byte, valueBytes)}
		if err := l.Append([]wal.Write{{GroupID: 2, Entries: []*raftpb.Entry{e}}}); err != nil {
			t.Fatal(err)
		}
		if err := l.Compact(2, index); err != nil {
			t.Fatal(err)
		}
		d.tickLogRetention()
		if tryReceiveSignal(d.logRetention.FlushWakeCh) {
			if err := d.stepFlush(); err != nil {
				t.Fatal(err)
			}
		}
		if size := l.SizeBytes(); size > mostBytes+mostBytes/4 {
			t.Fatalf("the log has grown to %d bytes, but the volume holds only %d", size, mostBytes)
		}
	}
}

// The space of truncated entries is reclaimed only by the next append. Until then, a group must not truncate
// more of its log, even though the volume still looks full.
func TestLogIsTruncatedNoMoreThanNeeded(t *testing.T) {
	const valueBytes = 1 << 10
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.logRetention.Limits = LogLimits{FlushThresholdBytes: 8 * valueBytes, MaxCatchUpBytes: 8 * valueBytes}
	d.Start(&noPeers{}, nil)
	write := func(n int) {
		t.Helper()
		for range n {
			if r, _, err := d.Propose(t.Context(), putValue(t, "k", make([]byte, valueBytes))); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
	}
	for _, id := range []uint64{2, 3} {
		write(100)
		d.logRetention.BeginSnapshotTransfer(id)
	}
	write(100)
	d.Close()
	// Flush explicitly, because the member's background flushes may have lagged behind.
	if err := d.flushAndTruncateLog(); err != nil {
		t.Fatal(err)
	}
	index, term := uint64(1), uint64(1)
	other := wal.Write{GroupID: 2, Entries: []*raftpb.Entry{{Index: &index, Term: &term}}}
	// This append reclaims the WAL segments that the last flush truncated.
	if err := d.cfg.Log.Append([]wal.Write{other}); err != nil {
		t.Fatal(err)
	}
	d.cfg.WALHeadroomBytes = func() int64 { return -50 * valueBytes }
	for range 5 {
		d.tickLogRetention()
		if err := d.stepFlush(); err != nil {
			t.Fatal(err)
		}
	}
	_, older := d.logRetention.SnapshotTransferStatus(2)
	_, newer := d.logRetention.SnapshotTransferStatus(3)
	if !older || newer {
		t.Errorf("entries are dropped for the older snapshot: %v, for the newer one: %v", older, newer)
	}
}
