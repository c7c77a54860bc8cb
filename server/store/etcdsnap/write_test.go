package etcdsnap

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.uber.org/zap"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// etcd's own code reads every bucket.
func TestEtcdReadsWhatIsWritten(t *testing.T) {
	s := newFullStore(t)
	s.raise()
	lg := zap.NewNop()
	be := backend.NewDefaultBackend(lg, s.file())
	defer be.Close()
	if err := schema.Validate(lg, be.ReadTx()); err != nil {
		t.Error(err)
	}
	if v, err := schema.DetectSchemaVersion(lg, be.ReadTx()); err != nil || v.String() != StorageVersion {
		t.Errorf("storage version %v: %v", v, err)
	}
	index, term := s.AppliedIndexAndTerm()
	if i, tm := schema.ReadConsistentIndex(be.ReadTx()); i != index || tm != term {
		t.Errorf("index %d of term %d, want %d of %d", i, tm, index, term)
	}
	conf := schema.UnsafeConfStateFromBackend(lg, be.ReadTx())
	if !slices.Equal(conf.Voters, []uint64{0xa}) || !slices.Equal(conf.Learners, []uint64{0xc}) {
		t.Errorf("membership of raft: %v", conf)
	}
	mb := schema.NewMembershipBackend(lg, be)
	if v := mb.ClusterVersionFromBackend(); v == nil || v.String() != "3.7.0" {
		t.Errorf("cluster version %v", v)
	}
	members, removed := mb.MustReadMembersFromBackend()
	one, learner := members[types.ID(0xa)], members[types.ID(0xc)]
	if len(members) != 2 || one == nil || one.Name != "one" || one.IsLearner || one.PeerURLs[0] != "http://a:2380" ||
		one.ClientURLs[0] != "http://a:2379" ||
		learner == nil || !learner.IsLearner || len(removed) != 1 || !removed[types.ID(0xb)] {
		t.Errorf("members %v, removed %v", members, removed)
	}
	alarms, err := schema.NewAlarmBackend(lg, be).GetAllAlarms()
	if err != nil || len(alarms) != 1 || alarms[0].Alarm != pb.AlarmType_NOSPACE || alarms[0].MemberID != 0xa {
		t.Errorf("alarms %v: %v", alarms, err)
	}
	wantUsers(t, be)
	wantKeys(t, be, s)
}

func wantUsers(t *testing.T, be backend.Backend) {
	t.Helper()
	auth := schema.NewAuthBackend(zap.NewNop(), be)
	root, guest := auth.GetUser("root"), auth.GetUser("guest")
	if root == nil || string(root.Password) != "hash" && string(root.Password) != "aGFzaA==" ||
		!slices.Equal(root.Roles, []string{"root"}) || guest == nil || !guest.Options.GetNoPassword() {
		t.Errorf("users %v and %v", root, guest)
	}
	want := &authpb.Role{Name: []byte("reader"), KeyPermission: []*authpb.Permission{permission(authpb.Permission_READ, "a", "b")}}
	if got := auth.GetRole("reader"); !proto.Equal(got, want) {
		t.Errorf("role %v, want %v", got, want)
	}
	tx := auth.ReadTx()
	tx.RLock()
	defer tx.RUnlock()
	if tx.UnsafeReadAuthEnabled() || tx.UnsafeReadAuthRevision() < 2 {
		t.Errorf("users count: %v, at revision %d", tx.UnsafeReadAuthEnabled(), tx.UnsafeReadAuthRevision())
	}
}

// wantKeys opens the keys and leases as a starting etcd does.
func wantKeys(t *testing.T, be backend.Backend, s *store) {
	t.Helper()
	leases := lease.NewLessor(zap.NewNop(), be, nil, lease.LessorConfig{MinLeaseTTL: 1})
	defer leases.Stop()
	kv := mvcc.New(zap.NewNop(), be, leases, mvcc.StoreConfig{})
	defer kv.Close()
	for _, l := range []struct {
		id, ttl int64
		key     string
	}{{7, 60, "leased"}, {-7, 9_000_000_000, "also"}} {
		got := leases.Lookup(lease.LeaseID(l.id))
		if got == nil || got.TTL() != l.ttl || !slices.Equal(got.Keys(), []string{l.key}) {
			t.Errorf("lease %d: %v", l.id, got)
		}
	}
	if kv.Rev() != s.KV().Rev() {
		t.Errorf("revision %d, want %d", kv.Rev(), s.KV().Rev())
	}
	want, compacted, _, err := s.KV().HashKV(0)
	if err != nil {
		t.Fatal(err)
	}
	got, _, err := kv.HashStorage().HashByRev(0)
	if err != nil || got.Hash != want || got.CompactRevision != compacted {
		t.Errorf("hash %x compacted to %d, want %x compacted to %d: %v", got.Hash, got.CompactRevision, want, compacted, err)
	}
}

func TestStreamChunks(t *testing.T) {
	s := newFullStore(t)
	for range 200 {
		s.put("big", string(make([]byte, 10_000)), 0)
	}
	tmp, err := NewStreamer(t.Context(), s.snapshot())
	if err != nil {
		t.Fatal(err)
	}
	var all, last []byte
	err = tmp.Stream(t.Context(), func(chunk []byte, remaining int64) error {
		if want := max(tmp.SizeBytes()-int64(len(all)+len(chunk)), 0); remaining != want {
			t.Errorf("after %d bytes %d remain, want %d", len(all)+len(chunk), remaining, want)
		}
		if len(chunk) > MaxStreamChunkBytes {
			t.Errorf("a chunk of %d bytes", len(chunk))
		}
		all, last = append(all, chunk...), chunk
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	db := all[:len(all)-sha256TrailerBytes]
	if sum := sha256.Sum256(db); !bytes.Equal(sum[:], last) || int64(len(db)) != tmp.SizeBytes() ||
		len(all)%dbSizeAlignmentBytes != sha256TrailerBytes {
		t.Errorf("%d bytes end with the sha256 %x, want %x after %d", len(all), last, sum, tmp.SizeBytes())
	}
	stop := errors.New("the client left")
	if err := tmp.Stream(t.Context(), func([]byte, int64) error { return stop }); !errors.Is(err, stop) {
		t.Errorf("the stream ends with %v", err)
	}
}

// hookedView calls onRow for each row of a key, and tracks whether a scan is open.
type hookedView struct {
	engine.Snapshot
	onRow    func(value []byte) []byte
	scanning bool
}

func (h *hookedView) Scan(s engine.Space, from, to []byte, fn func(k, v []byte) (bool, error)) error {
	h.scanning = true
	defer func() { h.scanning = false }()
	return h.Snapshot.Scan(s, from, to, func(k, v []byte) (bool, error) {
		if h.onRow != nil && s == engine.RevisionsSpace {
			v = h.onRow(v)
		}
		return fn(k, v)
	})
}

// newHookedView returns a view of a store that takes several steps to scan.
func newHookedView(t *testing.T) (*state.Snapshot, *hookedView) {
	s := newFullStore(t)
	for range 20 {
		s.put("big", string(make([]byte, scanChunkBytes/5)), 0)
	}
	view := *s.snapshot()
	hooked := &hookedView{Snapshot: view.Snapshot}
	view.Snapshot = hooked
	return &view, hooked
}

func TestPrepareCanceled(t *testing.T) {
	view, hooked := newHookedView(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	hooked.onRow = func(v []byte) []byte { cancel(); return v }
	if _, err := NewStreamer(ctx, view); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

// A send can block for minutes, and an open scan would block closing the engine for as long.
func TestStreamSendsBetweenScans(t *testing.T) {
	view, hooked := newHookedView(t)
	snapshot, err := NewStreamer(t.Context(), view)
	if err != nil {
		t.Fatal(err)
	}
	err = snapshot.Stream(t.Context(), func([]byte, int64) error {
		if hooked.scanning {
			return errors.New("send was called during a scan")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// If the view changes between the two scans, the pages no longer match the meta pages, and the stream must
// not end with a valid SHA-256 hash.
func TestStreamDetectsChangedView(t *testing.T) {
	for name, change := range map[string]func([]byte) []byte{
		"shorter": func(v []byte) []byte { return v[:len(v)/2] },
		"longer":  func(v []byte) []byte { return slices.Concat(v, v) },
	} {
		view, hooked := newHookedView(t)
		snapshot, err := NewStreamer(t.Context(), view)
		if err != nil {
			t.Fatal(err)
		}
		hooked.onRow = change
		err = snapshot.Stream(t.Context(), func(chunk []byte, remaining int64) error {
			if len(chunk) == sha256TrailerBytes || remaining < 0 {
				t.Errorf("%s rows: sent %d bytes with %d remaining", name, len(chunk), remaining)
			}
			return nil
		})
		if !errors.Is(err, errViewChangedBetweenScans) {
			t.Errorf("%s rows: got %v", name, err)
		}
	}
}

// Leases and users that span many pages and scan steps arrive complete, in a valid database.
func TestStreamLargeBuckets(t *testing.T) {
	const leases, users = 30_000, 300
	s := newStore(t)
	var commands []state.Command
	add := func(kind state.CommandKind, m proto.Message) {
		body, err := proto.Marshal(m)
		if err != nil {
			t.Fatal(err)
		}
		commands = append(commands, state.Command{Kind: kind, Body: body})
	}
	for i := range int64(leases) {
		add(state.KindLeaseGrant, &pb.LeaseGrantRequest{ID: 2*i + 1 - leases, TTL: 60})
	}
	for i := range users {
		add(state.KindUserAdd, &pb.AuthUserAddRequest{Name: fmt.Sprint("user", i), HashedPassword: "aGFzaA=="})
	}
	s.apply(state.Entry{Commands: commands})
	wantRows(t, s.file(), map[string]int{"lease": leases, "authUsers": users, "key": 0})
}

// WriteKeyspaceSnapshot creates no files other than the snapshot, and reads the rows only once.
func TestComposeWritesOneFile(t *testing.T) {
	const keys = 3000
	dir, passes := t.TempDir(), 0
	path := filepath.Join(dir, "snapshot.db")
	err := WriteKeyspaceSnapshot(t.Context(), path, KeyspaceData{Revision: keys, ForEachRow: func(put func(int64, []byte) error) error {
		passes++
		for i := range int64(keys) {
			if err := put(2+i/2, make([]byte, 500)); err != nil {
				return err
			}
		}
		if info, err := os.Stat(path); err != nil || info.Size() < scanChunkBytes {
			t.Errorf("the rows are not written to the file as they arrive: %v", err)
		}
		return nil
	}})
	if err != nil || passes != 1 {
		t.Fatalf("%d passes: %v", passes, err)
	}
	open(t, path, HashRequired)
	wantRows(t, path, map[string]int{"key": keys, "lease": 0})
}

// wantRows checks a database with bbolt and with validatePages, and counts the rows of buckets.
func wantRows(t *testing.T, path string, want map[string]int) {
	t.Helper()
	open(t, path, HashSkipped)
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	check(t, db)
	err = db.View(func(tx *bbolt.Tx) error {
		for name, rows := range want {
			if got := tx.Bucket([]byte(name)).Stats().KeyN; got != rows {
				t.Errorf("bucket %s has %d rows, want %d", name, got, rows)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
