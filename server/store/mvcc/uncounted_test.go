package mvcc

import (
	"errors"
	"fmt"
	"testing"
)

// A read with SkipCount stops at its limit, even at old revisions, and returns the same pairs as a counted
// read.
func TestUncountedRangeEndsAtItsLimit(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	const keys = 3 * maxKeysPerLock
	for i := range keys {
		put(t, s, fmt.Sprintf("k%04d", i), "v")
	}
	old := s.Rev()
	put(t, s, "l", "v")
	for _, rev := range []int64{old, s.Rev()} {
		o := RangeOptions{Rev: rev, Limit: maxKeysPerLock + 5}
		counted, err := s.Range([]byte("k"), []byte("l"), o)
		if err != nil || counted.Count != keys {
			t.Fatalf("revision %d: count %d, %v", rev, counted.Count, err)
		}
		o.SkipCount = true
		got, err := s.Range([]byte("k"), []byte("l"), o)
		if err != nil {
			t.Fatal(err)
		}
		if rev == old && got.Count != o.Limit {
			t.Errorf("the read went on to %d keys, want %d", got.Count, o.Limit)
		}
		if got.Count = counted.Count; showRange(got, nil) != showRange(counted, nil) {
			t.Errorf("revision %d: got other pairs than a counted read", rev)
		}
	}
	if r, err := s.Range([]byte("k"), []byte("l"), RangeOptions{Rev: old, CountOnly: true, SkipCount: true}); err != nil ||
		r.Count != keys {
		t.Errorf("a read of the count alone gives %d, %v", r.Count, err)
	}
}

// Every kind of read calls ReserveBytes repeatedly, and aborts if it returns an error.
func TestReserveErrorAbortsRange(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	const keys = 10 * maxKeysPerLock
	for i := range keys {
		put(t, s, fmt.Sprintf("k%04d", i), "v")
	}
	old := s.Rev()
	put(t, s, "l", "v")
	gone := errors.New("nobody waits")
	for name, o := range map[string]RangeOptions{
		"values": {}, "keys": {KeysOnly: true}, "an old count": {Rev: old, CountOnly: true},
		"beyond the limit": {Rev: old, Limit: 1}, "encoded": {ProtobufFieldTag: 0x12},
	} {
		asked := 0
		o.ReserveBytes = func(int) error {
			if asked++; asked == 3 {
				return gone
			}
			return nil
		}
		if _, err := s.Range([]byte("k"), []byte("l"), o); !errors.Is(err, gone) || asked != 3 {
			t.Errorf("%s: asked %d times, %v", name, asked, err)
		}
	}
}
