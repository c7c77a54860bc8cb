package etcdsnap

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"go.etcd.io/bbolt"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"
)

func TestDatabaseBehindWAL(t *testing.T) {
	const applied = 1
	entry := func(index uint64, r *pb.InternalRaftRequest) *raftpb.Entry {
		data, err := proto.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		return &raftpb.Entry{Index: &index, Term: new(uint64(1)), Data: data}
	}
	put := &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: []byte("k")}}
	login := &pb.InternalRaftRequest{Authenticate: &pb.InternalAuthenticateRequest{Name: "root"}}
	for name, c := range map[string]struct {
		entries  []*raftpb.Entry
		snapshot uint64
		behind   bool
	}{
		"all applied":         {entries: []*raftpb.Entry{entry(1, put)}},
		"no later write":      {entries: []*raftpb.Entry{entry(1, put), entry(2, nil), entry(3, login)}},
		"overwritten write":   {entries: []*raftpb.Entry{entry(1, put), entry(2, put), entry(3, put), entry(2, nil)}},
		"later write":         {entries: []*raftpb.Entry{entry(1, put), entry(2, put), entry(3, nil)}, behind: true},
		"later Raft snapshot": {entries: []*raftpb.Entry{entry(1, put)}, snapshot: 9, behind: true},
	} {
		member := t.TempDir()
		w, err := wal.Create(zap.NewNop(), filepath.Join(member, "wal"), nil)
		if err != nil {
			t.Fatal(err)
		}
		err = w.Save(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(applied))}, c.entries)
		if c.snapshot > 0 {
			err = errors.Join(err,
				w.SaveSnapshot(&walpb.Snapshot{Index: &c.snapshot, Term: new(uint64(1)), ConfState: &raftpb.ConfState{}}))
		}
		copied := bolt(t, func(tx *bbolt.Tx) error {
			return tx.Bucket(metaBucketName).Put(consistentIndexKey, encodeUint64(applied))
		})
		db := filepath.Join(member, "snap", "db")
		if err := errors.Join(err, w.Close(), os.Mkdir(filepath.Dir(db), 0o700), os.Link(copied, db)); err != nil {
			t.Fatal(err)
		}
		for path, behind := range map[string]bool{db: c.behind, copied: false} {
			s, err := OpenDecompressingReader(path)
			if err == nil {
				err = s.Close()
			}
			if behind && !errors.Is(err, ErrDatabaseBehindWAL) || !behind && err != nil {
				t.Errorf("%s: %s: %v", name, path, err)
			}
		}
	}
}
