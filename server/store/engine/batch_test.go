package engine

import (
	"bytes"
	"errors"
	"testing"
)

func collect(t *testing.T, b *Batch) []Op {
	t.Helper()
	var ops []Op
	if err := b.ForEachOp(func(op Op) error { ops = append(ops, op); return nil }); err != nil {
		t.Fatal(err)
	}
	return ops
}

func TestBatchKeepsOperationsInOrderAndCopies(t *testing.T) {
	b := NewBatch()
	key, value := []byte("k1"), []byte("v1")
	b.Put(MetaSpace, key, value)
	copy(key, "xx")
	copy(value, "yy")
	b.Delete(RevisionsSpace, []byte("k2"))
	b.DeleteRange(MetaSpace, []byte("a"), []byte("c"))
	b.DeleteRange(RevisionsSpace, nil, nil)
	b.Put(MetaSpace, []byte("empty"), nil)

	ops := collect(t, b)
	want := []Op{
		{Kind: OpPut, Space: MetaSpace, Key: []byte("k1"), Value: []byte("v1")},
		{Kind: OpDelete, Space: RevisionsSpace, Key: []byte("k2")},
		{Kind: OpDeleteRange, Space: MetaSpace, Key: []byte("a"), RangeEnd: []byte("c")},
		{Kind: OpDeleteRange, Space: RevisionsSpace},
		{Kind: OpPut, Space: MetaSpace, Key: []byte("empty"), Value: []byte{}},
	}
	if len(ops) != len(want) || b.Len() != len(want) {
		t.Fatalf("got %d operations (Len %d), want %d", len(ops), b.Len(), len(want))
	}
	for i, w := range want {
		g := ops[i]
		if g.Kind != w.Kind || g.Space != w.Space || !bytes.Equal(g.Key, w.Key) ||
			!bytes.Equal(g.Value, w.Value) || !bytes.Equal(g.RangeEnd, w.RangeEnd) ||
			(g.Value == nil) != (w.Value == nil) || (g.RangeEnd == nil) != (w.RangeEnd == nil) {
			t.Errorf("operation %d: got %+v, want %+v", i, g, w)
		}
	}
	if got, want := b.SizeBytes(), len("k1v1k2acempty"); got != want {
		t.Errorf("SizeBytes: got %d, want %d", got, want)
	}
	b.Reset()
	if b.Len() != 0 || b.SizeBytes() != 0 || len(collect(t, b)) != 0 {
		t.Error("Reset left operations behind")
	}
}

func TestBatchSharesValues(t *testing.T) {
	b := NewBatch()
	key, value := []byte("k1"), []byte("v1")
	b.PutWithoutCopy(RevisionsSpace, key, value)
	b.PutWithoutCopy(RevisionsSpace, []byte("empty"), []byte{})
	b.Put(MetaSpace, []byte("k2"), []byte("v2"))
	copy(key, "xx")

	ops := collect(t, b)
	if len(ops) != 3 || string(ops[0].Key) != "k1" || &ops[0].Value[0] != &value[0] ||
		ops[1].Value == nil || len(ops[1].Value) != 0 || string(ops[2].Value) != "v2" {
		t.Errorf("got %q", ops)
	}
	if got, want := b.SizeBytes(), len("k1v1emptyk2v2"); got != want {
		t.Errorf("SizeBytes: got %d, want %d", got, want)
	}
	b.Reset()
	if b.SizeBytes() != 0 || b.ops[:1][0].uncopiedValue != nil {
		t.Error("Reset left a value behind")
	}
}

func TestBatchDropsEmptyRanges(t *testing.T) {
	b := NewBatch()
	b.DeleteRange(MetaSpace, []byte("b"), []byte("b"))
	b.DeleteRange(MetaSpace, []byte("b"), []byte("a"))
	b.DeleteRange(MetaSpace, nil, []byte{})
	if b.Len() != 0 {
		t.Errorf("got %d operations, want none", b.Len())
	}
}

func TestBatchEachStopsAtAnError(t *testing.T) {
	b := NewBatch()
	b.Put(MetaSpace, []byte("a"), nil)
	b.Put(MetaSpace, []byte("b"), nil)
	stop, calls := errors.New("stop"), 0
	err := b.ForEachOp(func(Op) error { calls++; return stop })
	if err != stop || calls != 1 {
		t.Errorf("got error %v after %d calls, want %v after 1", err, calls, stop)
	}
}

func TestBatchAllocatesNothingWhenReused(t *testing.T) {
	b := NewBatch()
	key, value := make([]byte, 32), make([]byte, 128)
	fill := func() {
		b.Reset()
		for range 64 {
			b.Put(RevisionsSpace, key, value)
		}
	}
	fill()
	if n := testing.AllocsPerRun(10, fill); n != 0 {
		t.Errorf("got %v allocations a refill, want 0", n)
	}
}

func TestKeysAreOrderedByPrefix(t *testing.T) {
	got := KeyPrefix(0x01020304).NewKey([]byte("ab"), nil, []byte("c"))
	if want := []byte("\x01\x02\x03\x04abc"); !bytes.Equal(got, want) {
		t.Errorf("got %x, want %x", got, want)
	}
	if bytes.Compare(KeyPrefix(1).NewKey([]byte{0xff, 0xff}), KeyPrefix(2).NewKey()) >= 0 {
		t.Error("a key with prefix 1 is not before the keys with prefix 2")
	}
}

func TestPrefixEnd(t *testing.T) {
	for _, c := range []struct{ prefix, want []byte }{
		{[]byte("a"), []byte("b")},
		{[]byte("a\xff"), []byte("b")},
		{[]byte("a\x00"), []byte("a\x01")},
		{[]byte("a\xfe\xff\xff"), []byte("a\xff")},
		{[]byte("\xff\xff"), nil},
		{nil, nil},
	} {
		got := PrefixEnd(c.prefix)
		if !bytes.Equal(got, c.want) || (got == nil) != (c.want == nil) {
			t.Errorf("PrefixEnd(%x): got %x, want %x", c.prefix, got, c.want)
		}
	}
	prefix := []byte("ab")
	PrefixEnd(prefix)
	if string(prefix) != "ab" {
		t.Errorf("PrefixEnd changed its argument to %q", prefix)
	}
}
