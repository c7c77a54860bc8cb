package raftgroup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"testing"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

const testGroup state.GroupID = 7

func openEngine(t *testing.T) engine.Engine {
	t.Helper()
	e, err := memory.Opener{FS: disk.OS()}.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	})
	return e
}

func fill(t *testing.T, e engine.Engine, rows int) {
	t.Helper()
	b := engine.NewBatch()
	for i := range rows {
		b.Put(engine.Space(i%engine.SpaceCount), testGroup.Prefix().NewKey(fmt.Appendf(nil, "%06d", i)),
			bytes.Repeat([]byte{byte(i)}, i%700))
	}
	b.Put(engine.MetaSpace, engine.KeyPrefix(8).NewKey([]byte("other group")), []byte("x"))
	if err := e.Apply(b); err != nil {
		t.Fatal(err)
	}
}

func dump(t *testing.T, e engine.Engine) string {
	t.Helper()
	var out bytes.Buffer
	for s := engine.Space(0); s < engine.SpaceCount; s++ {
		err := e.Scan(s, nil, nil, func(k, v []byte) (bool, error) {
			fmt.Fprintf(&out, "%d %x %x\n", s, k, v)
			return true, nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return out.String()
}

// A snapshot is compressed only at a feature level at which all members can read it.
func TestSnapshotRoundTrip(t *testing.T) {
	const rows = 5000
	from := openEngine(t)
	fill(t, from, rows)
	var older, newer bytes.Buffer
	err := errors.Join(WriteSnapshot(&older, state.FeatureLevelCompressedSnapshots-1, testGroup, 42, 3, from),
		WriteSnapshot(&newer, state.FeatureLevelCompressedSnapshots, testGroup, 42, 3, from))
	if err != nil {
		t.Fatal(err)
	}
	if version := older.Bytes()[len(snapshotMagic)]; version != 1 || newer.Len() > older.Len()/4 {
		t.Errorf("the older level gives format %d and %d bytes, the newer one %d bytes", version, older.Len(), newer.Len())
	}
	checkSnapshot(t, &older, rows)
	checkSnapshot(t, &newer, rows)
}

func TestSnapshotFormats(t *testing.T) {
	for _, name := range []string{"testdata/snapshot-v1", "testdata/snapshot-v2"} {
		stream, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		checkSnapshot(t, bytes.NewReader(stream), 40)
	}
}

// checkSnapshot checks that a snapshot has index 42, term 3 and the group's rows from fill.
func checkSnapshot(t *testing.T, stream io.Reader, rows int) {
	t.Helper()
	into, want := openEngine(t), openEngine(t)
	index, term, err := ReadSnapshot(stream, testGroup, into)
	if err != nil || index != 42 || term != 3 {
		t.Fatalf("index %d, term %d, %v", index, term, err)
	}
	fill(t, want, rows)
	b := engine.NewBatch()
	b.Delete(engine.MetaSpace, engine.KeyPrefix(8).NewKey([]byte("other group")))
	if err := want.Apply(b); err != nil {
		t.Fatal(err)
	}
	if dump(t, into) != dump(t, want) {
		t.Fatal("the received rows are not the sent rows of the group")
	}
}

// Any corrupt or missing byte is detected before the snapshot is accepted.
func TestSnapshotDamage(t *testing.T) {
	from := openEngine(t)
	fill(t, from, 40)
	var stream bytes.Buffer
	if err := WriteSnapshot(&stream, state.MaxSupportedFeatureLevel, testGroup, 42, 3, from); err != nil {
		t.Fatal(err)
	}
	whole := stream.Bytes()
	for i := 0; i < len(whole); i += 13 {
		damaged := bytes.Clone(whole)
		damaged[i] ^= 1 << (i % 8)
		if _, _, err := ReadSnapshot(bytes.NewReader(damaged), testGroup, openEngine(t)); err == nil {
			t.Fatalf("byte %d of %d was changed and nobody saw it", i, len(whole))
		}
		if _, _, err := ReadSnapshot(bytes.NewReader(whole[:i]), testGroup, openEngine(t)); !errors.Is(err, ErrSnapshotCorrupt) {
			t.Fatalf("cut off at %d of %d: %v", i, len(whole), err)
		}
	}
}
