package raftgroup

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

const logGroup = wal.GroupID(testGroup)

// appendOne writes entry 1 with some data to a log that caches nothing.
func appendOne(t *testing.T, f *memdisk.FS, data string) *wal.Log {
	t.Helper()
	log, err := wal.Open(wal.Options{FS: f, Dir: "log", SegmentSizeBytes: 8 << 10, EntryCacheBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	one := uint64(1)
	err = log.Append([]wal.Write{{
		GroupID: logGroup, HardState: &raftpb.HardState{Term: &one, Commit: &one},
		Entries: []*raftpb.Entry{{Index: &one, Term: &one, Data: []byte(data)}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// A member that has lost its engine but still has its WAL does not start afresh under its old identity
// (invariant 8).
func TestRecoverRefusesALogWithoutState(t *testing.T) {
	f := memdisk.New(1)
	log := appendOne(t, f, "x")
	_, e, err := OpenEngines(f, "engine", memory.Opener{FS: f})
	if err != nil {
		t.Fatal(err)
	}
	m, err := state.Open(state.Options{Engine: e, Group: testGroup})
	if err != nil {
		t.Fatal(err)
	}
	if err := ReconcileLogWithState(log, m); !errors.Is(err, ErrLogInconsistent) {
		t.Errorf("got %v, want %v", err, ErrLogInconsistent)
	}
}

// If Raft cannot read an entry, the member reports the file and offset, however Raft itself reacts.
func TestCorruptEntryIsReported(t *testing.T) {
	f := memdisk.New(1)
	log := appendOne(t, f, "the data of entry 1")
	names, err := f.List("log")
	if err != nil || len(names) != 1 {
		t.Fatalf("the log's files are %v, %v", names, err)
	}
	name := "log/" + names[0]
	content, err := disk.ReadFile(f, name, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	r := &Group{storage: &raftStorage{log: log.Group(logGroup)}}
	read := func() error { _, err := r.storage.Entries(1, 2, 1<<20); return err }
	if err := errors.Join(read(), r.Err()); err != nil {
		t.Fatal(err)
	}
	if err := f.InjectBitRot(name, 8*int64(bytes.Index(content, []byte("data of")))); err != nil {
		t.Fatal(err)
	}
	if err := read(); !errors.Is(err, wal.ErrCorrupt) {
		t.Errorf("the read gives %v", err)
	}
	if err := r.Err(); !errors.Is(err, wal.ErrCorrupt) || !strings.Contains(err.Error(), name+": offset ") {
		t.Errorf("the group says %v", err)
	}
}

// CheckLog detects a log whose checksums are valid, but that Raft cannot have written.
func TestCheckLog(t *testing.T) {
	one := uint64(1)
	entry := func(index, term uint64, data string) *raftpb.Entry {
		return &raftpb.Entry{Index: &index, Term: &term, Data: []byte(data)}
	}
	whole := string(state.EncodeCommands(state.ProposerID{}, 1, nil))
	for name, c := range map[string]struct {
		term, commit uint64
		entries      []*raftpb.Entry
		want         string
	}{
		"whole":            {1, 2, []*raftpb.Entry{entry(1, 1, ""), entry(2, 1, whole)}, ""},
		"nothing":          {1, 0, nil, ""},
		"commit too far":   {1, 3, []*raftpb.Entry{entry(1, 1, ""), entry(2, 1, "")}, "commit index 3"},
		"term too low":     {1, 1, []*raftpb.Entry{entry(1, 2, "")}, "term 2"},
		"terms that fall":  {3, 1, []*raftpb.Entry{entry(1, 2, ""), entry(2, 1, "")}, "entry 2 has term 1"},
		"not decodable":    {1, 1, []*raftpb.Entry{entry(1, 1, "nonsense")}, "decode entry 1"},
		"unknown to apply": {1, 1, []*raftpb.Entry{{Index: &one, Term: &one, Type: raftpb.EntryConfChangeV2.Enum()}}, "decode entry 1"},
	} {
		f := memdisk.New(1)
		log, err := wal.Open(wal.Options{FS: f, Dir: "log", SegmentSizeBytes: 8 << 10})
		if err != nil {
			t.Fatal(err)
		}
		err = log.Append([]wal.Write{
			{GroupID: logGroup, HardState: &raftpb.HardState{Term: &c.term, Commit: &c.commit}, SyncCommitIndex: true, Entries: c.entries},
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		switch err := CheckLog(log.Group(logGroup)); {
		case c.want == "" && err != nil:
			t.Errorf("%s: %v", name, err)
		case c.want != "" && (!errors.Is(err, ErrLogInconsistent) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}
