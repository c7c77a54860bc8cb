package driver

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A follower whose apply is blocked accepts no more entries than fit on its volume, and resumes later.
// Uncommitted entries do not count, because applying them may depend on the next message.
func TestFullApplyBacklogDropsEntries(t *testing.T) {
	const valueBytes, values = 1 << 10, 60
	from := newDriver(t, memdisk.New(2), 9, 1)
	from.cfg.FlushAfterEntries = 1000 // keep the sender from truncating its log
	from.Start(&noPeers{}, nil)
	for range values {
		if r, _, err := from.Propose(t.Context(), putValue(t, "k", make([]byte, valueBytes))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	from.Close()
	first := from.groupLog.FirstIndex()
	entries, err := from.groupLog.Entries(first, from.groupLog.LastIndex()+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}

	d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
	limit := int64(16 * valueBytes)
	d.logRetention.Limits = LogLimits{FlushThresholdBytes: limit / 4, MaxCatchUpBytes: limit / 4, MaxUnflushedBytes: limit}
	m, err := d.StartManually(&noPeers{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	leader, self, term := uint64(2), uint64(1), entries[len(entries)-1].GetTerm()
	// send sends the next entry and the commit index.
	send := func(committed uint64) {
		last := d.groupLog.LastIndex()
		lastTerm, err := d.groupLog.Term(last)
		check(err)
		d.ReceiveMessage(&raftpb.Message{Type: raftpb.MsgApp.Enum(), From: &leader, To: &self, Term: &term,
			Index: &last, LogTerm: &lastTerm, Entries: entries[last+1-first : last+2-first], Commit: &committed})
		check(m.StepRaft(false))
		check(m.StepWAL())
	}
	for range values / 2 {
		send(1)
	}
	if got := d.groupLog.EntryBytesAfter(1); got < 3*limit/2 {
		t.Fatalf("it takes only %d bytes that are not committed", got)
	}
	send(d.groupLog.LastIndex())
	full := d.groupLog.LastIndex()
	for range 3 {
		send(full)
	}
	if last := d.groupLog.LastIndex(); last != full {
		t.Errorf("it takes the entries up to %d, and the log is full at %d", last, full)
	}
	room := int64(0)
	d.cfg.WALHeadroomBytes = func() int64 { return room }
	send(full)
	if last := d.groupLog.LastIndex(); last != full+1 {
		t.Errorf("with room on the volume, the log ends at %d instead of %d", last, full+1)
	}
	full, room = full+1, -1

	applied := make(chan error)
	go func() {
		_, err := m.StepApply()
		applied <- err
	}()
	// Poll until the entry is applied, after which apply waits for a flush.
	for isApplied := false; !isApplied; time.Sleep(time.Millisecond) {
		select {
		case err := <-applied:
			check(err)
			isApplied = true
		default:
			check(m.StepFlush(false))
		}
	}
	send(full)
	if last := d.groupLog.LastIndex(); last != full+1 {
		t.Errorf("once all is applied, the log ends at %d instead of %d", last, full+1)
	}
}
