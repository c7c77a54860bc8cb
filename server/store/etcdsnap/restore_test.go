package etcdsnap

import (
	"bytes"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// A snapshot that is written and restored has the same rows, except for the members and the Raft position.
func TestRestoreRoundTrip(t *testing.T) {
	s := newFullStore(t)
	f := open(t, s.file(), HashRequired)
	into := newEngine(t)
	if _, err := f.CopyToEngine(t.Context(), into, testPrefix, 0, nil); err != nil {
		t.Fatal(err)
	}
	for _, of := range []struct {
		space engine.Space
		under string
	}{{engine.RevisionsSpace, ""}, {engine.MetaSpace, "mvcc/"}, {engine.MetaSpace, "lease/"}, {engine.MetaSpace, "auth/"}} {
		got, want := rows(t, into, of.space, of.under), rows(t, s.engine, of.space, of.under)
		if !slices.Equal(got, want) || len(want) == 0 {
			t.Errorf("rows %q: got\n%s\nwant\n%s", of.under, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
	m, err := state.Open(state.Options{Engine: into, Group: testGroup})
	if err != nil {
		t.Fatal(err)
	}
	if index, _ := m.AppliedIndexAndTerm(); index != 0 || len(m.Members()) != 0 || m.ClusterID() != 0 {
		t.Errorf("the copy has index %d, cluster %x and members %v", index, m.ClusterID(), m.Members())
	}
}

func TestBump(t *testing.T) {
	s := newFullStore(t)
	f := open(t, s.file(), HashRequired)
	rev := s.KV().Rev()
	if c, err := f.ValidateForRestore(9); err != nil || c.Revision != rev ||
		c.Compaction != (mvcc.CompactionState{ScheduledRev: 40, FinishedRev: 30}) {
		t.Errorf("the file has %+v: %v", c, err)
	}
	if _, err := f.ValidateForRestore(math.MaxInt64); err == nil ||
		!strings.Contains(err.Error(), "--bump-revision=9223372036854775807 is not valid") {
		t.Errorf("a bump beyond all revisions: %v", err)
	}
	into := newEngine(t)
	if _, err := f.CopyToEngine(t.Context(), into, testPrefix, 9, nil); err != nil {
		t.Fatal(err)
	}
	kv, err := mvcc.Open(into, testPrefix)
	if err != nil {
		t.Fatal(err)
	}
	if kv.Rev() != rev+9 || kv.CompactRev() != rev+9 {
		t.Errorf("revision %d, compacted to %d, want both to be %d", kv.Rev(), kv.CompactRev(), rev+9)
	}
	got, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{})
	if err != nil || got.Count != 12 {
		t.Errorf("%d keys after the bump: %v", got.Count, err)
	}
}

// A revision bump is added to the newest revision even if compaction has removed that revision's rows.
func TestBumpCountsFromTheCompaction(t *testing.T) {
	f := open(t, bolt(t, func(tx *bbolt.Tx) error {
		return tx.Bucket(metaBucketName).Put(finishedCompactRevKey, appendRevision(nil, 50))
	}), HashSkipped)
	into := newEngine(t)
	if _, err := f.CopyToEngine(t.Context(), into, testPrefix, 5, nil); err != nil {
		t.Fatal(err)
	}
	kv, err := mvcc.Open(into, testPrefix)
	if err != nil || kv.Rev() != 55 {
		t.Errorf("revision %d: %v", kv.Rev(), err)
	}
}

// bolt creates a database with only the key and meta buckets, as an old etcd would.
func bolt(t testing.TB, fill func(tx *bbolt.Tx) error) string {
	t.Helper()
	name := writeFile(t, nil)
	db, err := bbolt.Open(name, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bbolt.Tx) error {
		for _, b := range [][]byte{keyBucketName, metaBucketName} {
			if _, err := tx.CreateBucket(b); err != nil {
				return err
			}
		}
		return fill(tx)
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestBadFiles(t *testing.T) {
	good := newFullStore(t).file()
	content, err := os.ReadFile(good)
	if err != nil {
		t.Fatal(err)
	}
	flipped := bytes.Clone(content)
	flipped[len(flipped)/2] ^= 1
	noKeys := bolt(t, func(tx *bbolt.Tx) error { return tx.DeleteBucket(keyBucketName) })
	newer := bolt(t, func(tx *bbolt.Tx) error { return tx.Bucket(metaBucketName).Put(storageVersionKey, []byte("3.8.0")) })
	for _, c := range []struct {
		name, path string
		check      HashCheck
		want       string
	}{
		{"missing", good + ".not", HashRequired, "no such file or directory"},
		{"folder", t.TempDir(), HashRequired, "not a regular file"},
		{"empty", writeFile(t, nil), HashRequired, "the file is empty, not a bbolt file"},
		{"text", writeFile(t, bytes.Repeat([]byte("text\n"), 4000)), HashRequired, "the file is not a bbolt file"},
		{"truncated", writeFile(t, content[:len(content)-5000]), HashRequired, "the file is truncated: it has "},
		{"truncated without hash", writeFile(t, content[:len(content)-5000]), HashSkipped, "the file is truncated: it has "},
		{"without hash", writeFile(t, content[:len(content)-sha256TrailerBytes]), HashRequired, "the file does not end with a sha256"},
		{"half a hash", writeFile(t, content[:len(content)-sha256TrailerBytes/2]), HashRequired, "the file does not end with a sha256"},
		{"flipped bit", writeFile(t, flipped), HashRequired, "the file is corrupt: its sha256 is "},
		{"flipped bit in status", writeFile(t, flipped), HashIfPresent, "the file is corrupt: its sha256 is "},
		{"other bbolt file", noKeys, HashSkipped, `not an etcd database: it has no bucket "key"`},
		{"newer", newer, HashSkipped, "the storage version is 3.8.0, but this version supports only up to 3.7"},
	} {
		f, err := Open(c.path, c.check)
		if err == nil {
			_ = f.Close()
		}
		if err == nil || !strings.HasPrefix(err.Error(), c.path+": ") || !strings.Contains(err.Error(), c.want) ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", c.name, err, c.want)
		}
	}
	for _, ok := range []string{good, writeFile(t, content[:len(content)-sha256TrailerBytes])} {
		open(t, ok, HashSkipped)
		open(t, ok, HashIfPresent)
	}
}

// A key larger than 64 MiB, or with millions of revisions, does not fit in an index checkpoint. A snapshot
// with such a key can still be restored, and later keys are still detached from missing leases.
func TestSoakKeyTooLongForCheckpoint(t *testing.T) {
	prereq.Soak(t)
	f := open(t, bolt(t, func(tx *bbolt.Tx) error {
		for i, key := range [][]byte{make([]byte, 65<<20), []byte("leased")} {
			row, err := proto.Marshal(&mvccpb.KeyValue{
				Key: key, CreateRevision: int64(i + 2), ModRevision: int64(i + 2), Version: 1, Lease: 7,
			})
			if err != nil {
				return err
			}
			if err := tx.Bucket(keyBucketName).Put(appendRevision(nil, int64(i+2)), row); err != nil {
				return err
			}
		}
		return nil
	}), HashSkipped)
	var imageErr error
	_, err := f.CopyToEngine(t.Context(), newEngine(t), testPrefix, 0, func(write func(io.WriterAt) error) error {
		imageErr = write(discardWriterAt{})
		return imageErr
	})
	if err != nil || !errors.Is(imageErr, mvcc.ErrKeyHistoryTooLarge) || f.MissingLeaseKeyCount() != 2 {
		t.Errorf("%v; image: %v; %d keys without their lease", err, imageErr, f.MissingLeaseKeyCount())
	}
}

func TestBadRows(t *testing.T) {
	for _, c := range []struct {
		name   string
		fill   func(tx *bbolt.Tx) error
		refuse string
	}{
		{"short revision", func(tx *bbolt.Tx) error { return tx.Bucket(keyBucketName).Put([]byte("short"), nil) }, "malformed"},
		{"negative revision", func(tx *bbolt.Tx) error {
			return tx.Bucket(keyBucketName).Put(appendRevision(nil, -1), nil)
		}, "out of bounds"},
		{"compaction", func(tx *bbolt.Tx) error { return tx.Bucket(metaBucketName).Put(scheduledCompactRevKey, []byte{1}) }, "malformed"},
		{"lease", func(tx *bbolt.Tx) error {
			b, err := tx.CreateBucket(leaseBucketName)
			if err != nil {
				return err
			}
			return b.Put(leaseKey(1), appendLease(nil, lease.Lease{ID: 2, TTLSeconds: 5}))
		}, "invalid row with ID 2"},
	} {
		f := open(t, bolt(t, c.fill), HashSkipped)
		if _, err := f.CopyToEngine(t.Context(), newEngine(t), testPrefix, 0, nil); err == nil || !strings.Contains(err.Error(), c.refuse) {
			t.Errorf("%s: %v, want %q", c.name, err, c.refuse)
		}
	}
}

// No corruption causes a panic, and the hash check detects all of it.
func TestDamageIsFound(t *testing.T) {
	content, err := os.ReadFile(newFullStore(t).file())
	if err != nil {
		t.Fatal(err)
	}
	seed := uint64(os.Getpid())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	path := writeFile(t, nil)
	for range 150 {
		bad := bytes.Clone(content)
		switch r.IntN(3) {
		case 0:
			bad = bad[:r.IntN(len(bad))]
		case 1: // corrupt any byte
			bad[r.IntN(len(bad))] ^= 1 << r.IntN(8)
		case 2: // corrupt a byte of the page structure
			bad[r.IntN(len(bad)/4096)*4096+r.IntN(64)] = byte(r.Uint32())
		}
		if err := os.WriteFile(path, bad, 0o600); err != nil {
			t.Fatal(err)
		}
		if f, err := Open(path, HashRequired); err == nil {
			_ = f.Close()
			if !bytes.Equal(bad, content) {
				t.Fatal("a damaged file was taken")
			}
		}
		f, err := Open(path, HashSkipped)
		if err != nil {
			continue
		}
		if _, err := f.CopyToEngine(t.Context(), newEngine(t), testPrefix, 0, nil); err == nil {
			_, _ = f.Status() // errors are fine, but the call must not panic
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

func FuzzParseLease(f *testing.F) {
	f.Add(leaseKey(7), appendLease(nil, lease.Lease{ID: 7, TTLSeconds: 60}))
	f.Add(leaseKey(-7), []byte{0x18, 0x05})
	f.Fuzz(func(t *testing.T, key, value []byte) {
		l, err := parseLease(key, value)
		if err != nil {
			return
		}
		again, err := parseLease(leaseKey(l.ID), appendLease(nil, l))
		if err != nil || again != l || l.ID == 0 || l.TTLSeconds < 1 {
			t.Errorf("%x = %x gives %+v, and that %+v: %v", key, value, l, again, err)
		}
	})
}
