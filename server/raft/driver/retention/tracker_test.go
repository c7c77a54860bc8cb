package retention

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// A flush is due after many entries, or after a few large ones, since the log retains them until then.
func TestFlushIsDueByEntriesAndByBytes(t *testing.T) {
	var tr Tracker
	tr.Init(1, Limits{})
	large := []*raftpb.Entry{{Data: make([]byte, tr.Limits.FlushThresholdBytes/2)}}
	const entries = 1000
	if tr.RecordApplied(2, large, entries); tr.isFlushDue(entries) {
		t.Error("half the bytes are enough")
	}
	if tr.RecordApplied(3, large, entries); !tr.isFlushDue(entries) {
		t.Error("all the bytes are not enough")
	}
	tr.RecordSnapshotInstalled(3)
	if tr.RecordApplied(entries, nil, entries); tr.isFlushDue(entries) {
		t.Error("few entries are enough")
	}
	if tr.RecordApplied(entries+3, nil, entries); !tr.isFlushDue(entries) {
		t.Error("many entries are not enough")
	}
}

// Apply waits for a flush if too much is unflushed, and for no other reason.
func TestApplyWaitsForFlush(t *testing.T) {
	var tr Tracker
	tr.Init(1, Limits{MaxUnflushedBytes: 100})
	entries := []*raftpb.Entry{{Data: make([]byte, 60)}}
	if tr.RecordApplied(2, entries, 1000); tr.FlushWaitChannel() != nil {
		t.Error("it waits although there is room")
	}
	tr.RecordApplied(3, entries, 1000)
	flushed := tr.FlushWaitChannel()
	if flushed == nil {
		t.Fatal("it does not wait")
	}
	tr.RecordFlush(2, 60)
	select {
	case <-flushed:
	default:
		t.Error("the end of a flush is not told")
	}
	if tr.FlushWaitChannel() != nil {
		t.Error("it waits after a flush")
	}
}
