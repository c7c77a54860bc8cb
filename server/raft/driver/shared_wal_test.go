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
func TestIdleGroupGivesWayOnAFullVolume(t *testing.T) {
	const valueBytes, mostBytes = 1 << 10, 2 << 20
	h := newHost(t, memdisk.New(1), 1, 1)
	l := h.c.Log.(*wal.Log)
	h.c.CatchUpEntries = 100
	h.retention.Limits = LogLimits{FlushBytes: 8 * valueBytes, CatchUpBytes: 8 * valueBytes, MaxUnflushedBytes: 32 * valueBytes}
	h.c.LogRoom = func() int64 { return mostBytes - l.SizeBytes() }
	h.Start(&nobody{}, nil)
	h.retention.BeginTransfer(2)
	for i := range mostBytes / 2 / valueBytes {
		if r, _, err := h.Propose(t.Context(), putValue(t, fmt.Sprint(i%10), make([]byte, valueBytes))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	h.Close()
	if kept := l.Group(1).BytesSince(0); kept < mostBytes/3 {
		t.Fatalf("%d bytes are kept: this test shows nothing", kept)
	}
	for i := range uint64(3 * mostBytes / valueBytes) {
		index, term := i+1, uint64(1)
		e := &raftpb.Entry{Index: &index, Term: &term, Data: make([]byte, valueBytes)}
		if err := l.Append([]wal.Write{{Group: 2, Entries: []*raftpb.Entry{e}}}); err != nil {
			t.Fatal(err)
		}
		if err := l.Compact(2, index); err != nil {
			t.Fatal(err)
		}
		h.tickUpkeep()
		if takeSignal(h.retention.Wake) {
			if err := h.upkeepTurn(); err != nil {
				t.Fatal(err)
			}
		}
		if size := l.SizeBytes(); size > mostBytes+mostBytes/4 {
			t.Fatalf("the log has grown to %d bytes, and the volume has room for %d", size, mostBytes)
		}
	}
}

// The space of truncated entries is reclaimed by the next append. Until then, a group truncates no further.
func TestLogGivesUpNoMoreThanNeeded(t *testing.T) {
	const valueBytes = 1 << 10
	h := newHost(t, memdisk.New(1), 1, 1)
	h.retention.Limits = LogLimits{FlushBytes: 8 * valueBytes, CatchUpBytes: 8 * valueBytes}
	h.Start(&nobody{}, nil)
	write := func(n int) {
		t.Helper()
		for range n {
			if r, _, err := h.Propose(t.Context(), putValue(t, "k", make([]byte, valueBytes))); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
	}
	for _, id := range []uint64{2, 3} {
		write(100)
		h.retention.BeginTransfer(id)
	}
	write(100)
	h.Close()
	if err := h.flush(); err != nil { // the member's own flushes may have lagged
		t.Fatal(err)
	}
	index, term := uint64(1), uint64(1)
	other := wal.Write{Group: 2, Entries: []*raftpb.Entry{{Index: &index, Term: &term}}}
	if err := h.c.Log.Append([]wal.Write{other}); err != nil { // reclaims what the last flush truncated
		t.Fatal(err)
	}
	h.c.LogRoom = func() int64 { return -50 * valueBytes }
	for range 5 {
		h.tickUpkeep()
		if err := h.upkeepTurn(); err != nil {
			t.Fatal(err)
		}
	}
	_, older := h.retention.TransferStatus(2)
	_, newer := h.retention.TransferStatus(3)
	if !older || newer {
		t.Errorf("entries are dropped for the older snapshot: %v, for the newer one: %v", older, newer)
	}
}
