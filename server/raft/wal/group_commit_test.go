package wal

import (
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/sys/disk/memdisk"
)

// slowSyncs counts the WAL's syncs and delays each of them.
type slowSyncs struct{ n atomic.Int32 }

func (s *slowSyncs) ObserveAppend(int, time.Duration, time.Duration) {
	s.n.Add(1)
	time.Sleep(5 * time.Millisecond)
}

// Appends of several groups that arrive while the disk is busy share one fsync, and all of them survive a
// crash.
func TestGroupsShareSyncs(t *testing.T) {
	const groups, each = 8, 10
	fs, syncs := memdisk.New(1), &slowSyncs{}
	open := func() *Log {
		l, err := Open(Options{FS: fs, Dir: "log", SegmentSizeBytes: 64 << 10, Observer: syncs})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	l := open()
	syncs.n.Store(0)
	var all sync.WaitGroup
	for g := GroupID(1); g <= groups; g++ {
		all.Go(func() {
			for i := uint64(1); i <= each; i++ {
				if err := l.Append([]Write{{GroupID: g, Entries: []*raftpb.Entry{entry(i, 1, "value")}}}); err != nil {
					t.Error(err)
				}
				if got := l.Group(g).LastIndex(); got != i {
					t.Errorf("group %d ends at %d after Append of %d", g, got, i)
				}
			}
		})
	}
	all.Wait()
	if n := syncs.n.Load(); n > groups*each/3 {
		t.Errorf("%d appends took %d syncs", groups*each, n)
	}
	fs.Crash()
	l = open()
	for g := GroupID(1); g <= groups; g++ {
		if got := l.Group(g).LastIndex(); got != each {
			t.Errorf("group %d ends at %d after a crash, want %d", g, got, each)
		}
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

// stalledDisk blocks an append until the test releases it.
type stalledDisk struct{ started, resume chan struct{} }

func (h stalledDisk) ObserveAppend(int, time.Duration, time.Duration) {
	h.started <- struct{}{}
	<-h.resume
}

// TryAppend does not wait for a stalled disk.
func TestTryAppendDoesNotWait(t *testing.T) {
	disk := stalledDisk{make(chan struct{}, 10), make(chan struct{}, 10)}
	disk.resume <- struct{}{} // let the append that Open performs complete
	l, err := Open(Options{FS: memdisk.New(1), Dir: "log", Observer: disk})
	if err != nil {
		t.Fatal(err)
	}
	<-disk.started
	var appending sync.WaitGroup
	appending.Go(func() {
		if err := l.Append([]Write{{GroupID: 1, Entries: []*raftpb.Entry{entry(1, 1, "value")}}}); err != nil {
			t.Error(err)
		}
	})
	<-disk.started
	term, commit := uint64(1), uint64(0)
	write := []Write{{GroupID: 2, HardState: &raftpb.HardState{Term: &term, Commit: &commit}}}
	if done, err := l.TryAppend(write); done || err != nil {
		t.Errorf("while another append is under way: done %v, %v", done, err)
	}
	close(disk.resume)
	appending.Wait()
	if done, err := l.TryAppend(write); !done || err != nil {
		t.Errorf("while nobody appends: done %v, %v", done, err)
	}
	if got := l.Group(2).HardState(); got.GetTerm() != 1 {
		t.Errorf("the hard state is %v", got)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

// PinsSegments is true for idle groups whose last entries keep old segments from being reclaimed.
func TestIdleGroupsPinSegments(t *testing.T) {
	l, err := Open(Options{FS: memdisk.New(1), Dir: "log", SegmentSizeBytes: 8 << 10})
	if err != nil {
		t.Fatal(err)
	}
	put := func(g GroupID, i uint64, bytes int) {
		t.Helper()
		if err := l.Append([]Write{{GroupID: g, Entries: []*raftpb.Entry{entry(i, 1, string(make([]byte, bytes)))}}}); err != nil {
			t.Fatal(err)
		}
	}
	holds := func(want ...GroupID) {
		t.Helper()
		for g := GroupID(1); g <= 3; g++ {
			if got := l.Group(g).PinsSegments(); got != slices.Contains(want, g) {
				t.Errorf("group %d holds the log: %v", g, got)
			}
		}
	}
	put(2, 1, 10)
	put(3, 1, 10)
	for i := uint64(1); i <= 40; i++ {
		put(1, i, 1000)
	}
	holds()
	compact := func(g GroupID, to uint64) {
		t.Helper()
		if err := l.Compact(g, to); err != nil {
			t.Fatal(err)
		}
	}
	compact(1, 20) // the busy group 1 keeps half of its entries
	put(1, 41, 10)
	holds(2, 3)
	before := l.SegmentCount()
	compact(2, 1)
	put(1, 42, 10)
	holds(3)
	compact(3, 1)
	put(1, 43, 10)
	holds()
	if after := l.SegmentCount(); after >= before-1 {
		t.Errorf("%d segments before and %d after the compactions", before, after)
	}
}
