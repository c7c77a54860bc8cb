package mvcc

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

func TestRevisionBumpsRow(t *testing.T) {
	golden, readErr := os.ReadFile("testdata/bumps-v1")
	e, openErr := memory.Opener{}.Open(t.TempDir())
	if err := errors.Join(readErr, openErr); err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	s := NewRetiredStore(e, engine.FirstKeyspacePrefix)
	key := s.prefix.NewKey([]byte("mvcc/bumps"))
	apply := func(fill func(*engine.Batch) error) ([]RevisionBump, error) {
		b := engine.NewBatch()
		if err := errors.Join(fill(b), e.Apply(b)); err != nil {
			t.Fatal(err)
		}
		return s.RevisionBumps()
	}
	store := func(v []byte) ([]RevisionBump, error) {
		return apply(func(b *engine.Batch) error { b.Put(engine.MetaSpace, key, v); return nil })
	}
	for _, v := range [][]byte{{}, {2}, golden[:len(golden)-1]} {
		if _, err := store(v); !errors.Is(err, engine.ErrCorrupt) {
			t.Errorf("value %x: got %v", v, err)
		}
	}
	got, err := store(golden)
	if want := []RevisionBump{{7, 200_000_007, -1}, {200_000_009, 1_000_000_002, 200_000_007}}; !slices.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	for i := range int64(maxRevisionBumps) {
		got, err = apply(func(b *engine.Batch) error { return s.RecordBump(b, s.prefix, 100+i) })
		if v, _, _ := e.Get(engine.MetaSpace, key); i == 0 && !bytes.HasPrefix(v, golden) {
			t.Errorf("the encoding has changed to %x", v)
		}
	}
	if len(got) != maxRevisionBumps || got[0] != (RevisionBump{1, 100, -1}) {
		t.Errorf("got %v, %v, want only the latest bumps", got, err)
	}
	if got, err := apply(func(b *engine.Batch) error { return s.DiscardRows(b, 0, 0, 0) }); got != nil || err != nil {
		t.Errorf("a replica keeps the bumps of the history that it has discarded: %v, %v", got, err)
	}
}
