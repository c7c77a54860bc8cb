package retention

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// A flush is due after many entries, or after a few large ones, since the log retains them until then.
func TestFlushIsDueByEntriesAndByBytes(t *testing.T) {
	var u Tracker
	u.Init(1, Limits{})
	large := []*raftpb.Entry{{Data: make([]byte, u.Limits.FlushBytes/2)}}
	const entries = 1000
	if u.RecordApplied(2, large, entries); u.due(entries) {
		t.Error("half the bytes are enough")
	}
	if u.RecordApplied(3, large, entries); !u.due(entries) {
		t.Error("all the bytes are not enough")
	}
	u.RecordSnapshotInstalled(3)
	if u.RecordApplied(entries, nil, entries); u.due(entries) {
		t.Error("few entries are enough")
	}
	if u.RecordApplied(entries+3, nil, entries); !u.due(entries) {
		t.Error("many entries are not enough")
	}
}

// Apply waits for a flush if too much is unflushed, and for no other reason.
func TestApplyingWaitsForAFlush(t *testing.T) {
	var u Tracker
	u.Init(1, Limits{MaxUnflushedBytes: 100})
	entries := []*raftpb.Entry{{Data: make([]byte, 60)}}
	if u.RecordApplied(2, entries, 1000); u.WaitForFlush() != nil {
		t.Error("it waits although there is room")
	}
	u.RecordApplied(3, entries, 1000)
	flushed := u.WaitForFlush()
	if flushed == nil {
		t.Fatal("it does not wait")
	}
	u.RecordFlush(2, 60)
	select {
	case <-flushed:
	default:
		t.Error("the end of a flush is not told")
	}
	if u.WaitForFlush() != nil {
		t.Error("it waits after a flush")
	}
}
