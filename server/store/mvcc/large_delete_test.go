package mvcc

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// twin is a store together with the lease attachments that its caller would track.
type twin struct {
	*Store
	leases map[string]int64
}

func openTwin(t *testing.T, e engine.Engine) *twin {
	t.Helper()
	return newTwin(t, openStore(t, e))
}

func newTwin(t *testing.T, s *Store) *twin {
	w := &twin{Store: s, leases: map[string]int64{}}
	s.ForEachLeasedKey(func(lease int64, key []byte) { w.leases[string(key)] = lease })
	s.OnLeaseDetach(func(lease int64, key []byte) {
		if w.leases[string(key)] != lease {
			t.Errorf("%q is detached from lease %d, but it has %d", key, lease, w.leases[string(key)])
		}
		delete(w.leases, string(key))
	})
	return w
}

// play runs a random workload determined by the seed. It returns all results and the number of large deletes.
func (s *twin) play(t *testing.T, seed uint64, keys, maxDeleted int) (_ string, deletions int) {
	var answers strings.Builder
	r := rand.New(rand.NewPCG(seed, 1))
	key := func() []byte { return fmt.Appendf(nil, "key/%04d", r.IntN(keys)) }
	end := func() []byte { return [][]byte{nil, {0}, key(), key(), key()}[r.IntN(5)] }
	read := func(from func(key, end []byte, o RangeOptions) (RangeResult, error)) {
		o := RangeOptions{
			Rev: max(s.Rev()-r.Int64N(12), 0) * r.Int64N(2), Limit: 1 + r.Int64N(9), CountOnly: r.IntN(4) == 0, KeysOnly: r.IntN(4) == 0,
		}
		answers.WriteString(showRange(from(key(), end(), o)))
	}
	var later []func()
	// readStaged reads within an open batch, and expects a ReadPoint to return the same key-value pairs after
	// the batch.
	readStaged := func(w *Writer) {
		read(func(key, end []byte, o RangeOptions) (RangeResult, error) {
			want, err := w.Range(key, end, o)
			if at := w.ReadPoint(); err == nil {
				later = append(later, func() {
					got, err := at.Range(key, end, o)
					if got.Rev = want.Rev; showRange(got, err) != showRange(want, nil) {
						t.Errorf("%q to %q with %+v is later\n%s\nwant\n%s", key, end, o, showRange(got, err), showRange(want, nil))
					}
				})
			}
			return want, err
		})
	}
	batch(t, s.Store, func(w *Writer) {
		w.SetMaxTombstones(maxDeleted)
		for range 1 + r.IntN(4) {
			w.BeginCommand()
			changes := 1 + r.IntN(3)
			if readStaged(w); r.IntN(5) == 0 {
				changes = 0
				fmt.Fprintln(&answers, "revoked", s.revoke(w, 1+r.Int64N(3)))
			}
			for range changes {
				if r.IntN(4) == 0 {
					fmt.Fprintln(&answers, "deleted", w.DeleteRange(key(), end()))
				} else {
					for range 1 + r.IntN(keys/4) {
						lease := r.Int64N(3)
						if r.IntN(4*keyindex.KeyVisitsPerLookup) == 0 {
							lease = 3 // this lease has so few keys that they are looked up one by one
						}
						answers.WriteString(s.put(w, key(), lease))
					}
				}
				left := 5
				w.ForEachKey(key(), end(), func(kv *mvccpb.KeyValue) bool {
					fmt.Fprintln(&answers, showKV(kv), kv.Lease)
					left--
					return left > 0
				})
				leased, _ := w.FindKeyWithLease(func(yield func(from, to []byte) bool) { yield(key(), nil) }, 1)
				fmt.Fprintln(&answers, string(leased), s.LeaseOf(key()))
				readStaged(w)
				read(s.Range)
			}
			rev, _, _ := w.EndCommand()
			fmt.Fprintln(&answers, "revision", rev)
			deletions += len(w.LargeDeletes())
		}
		if r.IntN(10) == 0 {
			fmt.Fprintln(&answers, w.Compact(w.Rev()-r.Int64N(10)))
		}
	})
	for range 3 {
		read(s.Range)
	}
	for _, check := range later {
		check()
	}
	return answers.String(), deletions
}

func (s *twin) put(w *Writer, key []byte, lease int64) string {
	was := w.Put(key, []byte("v"), lease)
	answer := fmt.Sprintln("had lease", was, s.leases[string(key)])
	if delete(s.leases, string(key)); lease != 0 {
		s.leases[string(key)] = lease
	}
	return answer
}

// revoke deletes the keys of a lease, and returns their number.
func (s *twin) revoke(w *Writer, lease int64) (deleted int) {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(s.leases)), func(key string) bool { return s.leases[key] != lease })
	return w.DeleteLeaseKeys(lease, listed(keys), true)
}

// listed is a LeaseKeys that returns its keys in order.
type listed []string

func (l listed) Len() int { return len(l) }

func (l listed) Sorted() (keys [][]byte) {
	for _, key := range l {
		keys = append(keys, []byte(key))
	}
	return keys
}

// searched is a LeaseKeys with so many keys that the store must scan the index instead of listing them.
type searched int

func (s searched) Len() int         { return int(s) }
func (s searched) Sorted() [][]byte { panic("the keys of a large lease are listed") }

// A lease still lists keys whose tombstones a large delete has yet to write. Revoking it must not look each
// of them up, which would take seconds.
func TestLeaseOfDeletedKeys(t *testing.T) {
	s := deleting(t)
	command(t, s, func(w *Writer) {
		if n := w.DeleteLeaseKeys(7, searched(1000), true); n != 0 {
			t.Errorf("%d keys are deleted", n)
		}
	})
}

// After all keys are deleted, their leases are revoked one by one. Scanning for each would traverse the whole
// lease table.
func TestSmallLeasesOfAnEmptyStore(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	command(t, s, func(w *Writer) {
		for i := range int64(1000) {
			w.Put(fmt.Append(nil, "k", i), nil, 1+i)
		}
	})
	command(t, s, func(w *Writer) {
		w.SetMaxTombstones(1)
		if w.DeleteRange([]byte("k"), []byte("l")); w.IsIndexScanFasterThanLookups(0, 1) || w.IsIndexScanFasterThanLookups(0, 0) {
			t.Error("the index is searched for a lease with one key or none")
		}
	})
}

func finishDeletes(t *testing.T, s *Store) {
	t.Helper()
	for s.HasPendingDeletes() {
		if err := s.LargeDeleteStep(100); err != nil {
			t.Fatal(err)
		}
	}
}

// sameRows checks that two stores end with the same rows, index, size and leases.
func sameRows(t *testing.T, got, want *twin) {
	t.Helper()
	finishDeletes(t, got.Store)
	var rows [2][]string
	for i, s := range []*twin{got, want} {
		sweepAll(t, s.Store, 1000)
		for _, space := range []engine.Space{engine.MetaSpace, engine.RevisionsSpace} {
			rows[i] = append(rows[i], rowsIn(t, s.engine, space, s.prefix.NewKey())...)
		}
	}
	if !slices.Equal(rows[0], rows[1]) {
		t.Fatalf("the rows are\n%q\nwant\n%q", rows[0], rows[1])
	}
	if err := got.CompareIndex(want.Store); err != nil {
		t.Fatal(err)
	}
	if got.RowBytes() != want.RowBytes() || !maps.Equal(got.leases, want.leases) {
		t.Fatalf("%d bytes and the leases %v, want %d and %v", got.RowBytes(), got.leases, want.RowBytes(), want.leases)
	}
}

func rowsIn(t *testing.T, r engine.Reader, space engine.Space, prefix []byte) (rows []string) {
	t.Helper()
	err := r.Scan(space, prefix, engine.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
		rows = append(rows, string(key)+"="+string(value))
		return true, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// A store with large deletes returns the same results as one that writes tombstones immediately, whenever its
// steps and restarts happen.
func TestLargeDeletesMatchImmediateDeletes(t *testing.T) {
	for keys, batches := range map[int]int{12: 400, 300: 120, 6000: 12} {
		t.Run(fmt.Sprint(keys, " keys"), func(t *testing.T) {
			r := testseed.Rand(t)
			atOnce, inSteps := openTwin(t, openEngine(t, t.TempDir())), openTwin(t, openEngine(t, t.TempDir()))
			image := imageOf(t, inSteps.Store)
			for deletions := 0; batches > 0 || deletions == 0; batches-- {
				next := r.Uint64()
				want, _ := atOnce.play(t, next, keys, 0)
				got, n := inSteps.play(t, next, keys, 1+r.IntN(3))
				if deletions += n; got != want {
					t.Fatalf("the answers are\n%s\nwant\n%s", got, want)
				}
				switch r.IntN(12) {
				case 0:
					inSteps = openTwin(t, inSteps.engine)
					sameRows(t, inSteps, atOnce)
				case 1:
					sameRows(t, inSteps, atOnce)
					image = imageOf(t, inSteps.Store)
				case 2:
					if s, _, err := OpenCheckpoint(inSteps.engine, 1, bytes.NewReader(image), imageAt); err == nil {
						inSteps = newTwin(t, s)
					} else if !errors.Is(err, ErrCheckpointMismatch) {
						t.Fatal(err)
					}
				default:
					_, err := inSteps.CompactStep(1+r.IntN(keys), nil)
					if err := errors.Join(err, inSteps.LargeDeleteStep(1+r.IntN(keys/2))); err != nil {
						t.Fatal(err)
					}
				}
			}
			sameRows(t, inSteps, atOnce)
		})
	}
}

// deleting returns a store with the keys a to e at revisions 2 to 6. Revision 7 has deleted b to d, but only
// b's tombstone is written so far. Revision 8 has put x.
func deleting(t *testing.T) *Store {
	t.Helper()
	s := openStore(t, openEngine(t, t.TempDir()))
	for _, key := range []string{"a", "b", "c", "d", "e"} {
		put(t, s, key, "v")
	}
	command(t, s, func(w *Writer) {
		w.SetMaxTombstones(1)
		w.DeleteRange([]byte("b"), []byte("e"))
	})
	if err := s.LargeDeleteStep(1); err != nil {
		t.Fatal(err)
	}
	put(t, s, "x", "v")
	return s
}

func TestOnlyCompleteRevisionsAreRead(t *testing.T) {
	s := deleting(t)
	history := func(from int64) (events string, next int64, err error) {
		next, err = s.History(from, 8, 1<<20, NoRevisionSizeLimit, HistoryFilter{NeedsPrevKV: PrevKVForAllKeys},
			func(_ int64, evs []*mvccpb.Event) error {
				events += showEvents(evs)
				return nil
			})
		return events, next, err
	}
	for from, want := range map[int64]int64{2: 7, 8: 9} {
		if _, next, err := history(from); next != want || err != nil {
			t.Errorf("the history from %d goes on at %d, %v; want %d", from, next, err, want)
		}
	}
	if _, _, _, err := s.HashKV(6); err != nil {
		t.Errorf("the hash before the delete: %v", err)
	}
	_, _, historyErr := history(7)
	_, _, _, hashErr := s.HashKV(0)
	for what, err := range map[string]error{
		"history": historyErr, "hash": hashErr, "copy": CheckNoPendingLargeDeletes(s.engine, s.prefix),
	} {
		if !errors.Is(err, ErrDeletePending) {
			t.Errorf("the %s: %v, want %v", what, err, ErrDeletePending)
		}
	}
	if err := s.WriteCheckpoint(&memoryFile{}, atImage); err == nil {
		t.Error("an image was written")
	}

	finishDeletes(t, s)
	const want = "DELETE b= c0 m7 v0 (before: b=v c3 m3 v1)\nDELETE c= c0 m7 v0 (before: c=v c4 m4 v1)\n" +
		"DELETE d= c0 m7 v0 (before: d=v c5 m5 v1)\nPUT x=v c8 m8 v1 (before: -)\n"
	if got, _, err := history(7); got != want || err != nil {
		t.Errorf("the history is\n%s%v\nwant\n%s", got, err, want)
	}
}

// Feature level 8 writes these bytes, so later versions must be able to read them.
func TestRangeDeleteIntentFormat(t *testing.T) {
	s := deleting(t)
	const key, value = "\x00\x00\x00\x01mvcc/deleting/\x00\x00\x00\x00\x00\x00\x00\x07\x00\x00\x00\x00",
		"\x01\x00\x00\x00\x03\x00\x00\x00\x01be"
	if got := rowsIn(t, s.engine, engine.MetaSpace, s.prefix.NewKey()); !slices.Equal(got, []string{key + "=" + value}) {
		t.Fatalf("the rows are %q", got)
	}

	b := engine.NewBatch()
	b.Delete(engine.RevisionsSpace, appendRowKey(nil, s.prefix, keyindex.Revision{Main: 4}))
	if err := s.engine.Apply(b); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(s.engine, s.prefix); !errors.Is(err, engine.ErrCorrupt) {
		t.Errorf("a store without one of the deleted keys opens with %v", err)
	}
}

// Feature level 9 writes these bytes, so later versions must be able to read them.
func TestLeaseDeleteIntentFormat(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	command(t, s, func(w *Writer) {
		for key, lease := range map[string]int64{"a": 0, "b": 7, "c": 8, "d": 7} {
			w.Put([]byte(key), nil, lease)
		}
	})
	command(t, s, func(w *Writer) {
		w.SetMaxTombstones(1)
		if n := w.DeleteLeaseKeys(7, listed{"b", "d"}, true); n != 2 || w.batch.Len() != 1 {
			t.Errorf("%d keys are deleted with %d rows, want 2 with 1", n, w.batch.Len())
		}
	})
	const key, value = "\x00\x00\x00\x01mvcc/deleting/\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x00",
		"\x02\x00\x00\x00\x02\x00\x00\x00\x01\x00\x00\x00\x00\x00\x00\x00\x07bd\x00"
	if got := rowsIn(t, s.engine, engine.MetaSpace, s.prefix.NewKey()); !slices.Equal(got, []string{key + "=" + value}) {
		t.Fatalf("the rows are %q", got)
	}
}

// A ReadPoint stays readable after a later compaction, until that compaction starts removing rows.
func TestReadPointBeforeCompaction(t *testing.T) {
	s := openStore(t, openEngine(t, t.TempDir()))
	put(t, s, "k", "old")
	var at ReadPoint
	command(t, s, func(w *Writer) {
		at = w.ReadPoint()
		w.Put([]byte("k"), []byte("new"), 0)
	})
	batch(t, s, func(w *Writer) { _ = w.Compact(w.Rev()) })
	if r, err := at.Range([]byte("k"), nil, RangeOptions{}); err != nil || string(r.KVs[0].Value) != "old" {
		t.Errorf("after the compaction: %v, %v", r, err)
	}
	sweepAll(t, s, 10)
	if _, err := at.Range([]byte("k"), nil, RangeOptions{}); !errors.Is(err, ErrCompacted) {
		t.Errorf("after the sweep: %v, want %v", err, ErrCompacted)
	}
}

// The batch of a large delete has the same size whatever the number of keys.
func TestLargeDeleteStagesOneRow(t *testing.T) {
	const keys = 20_000
	s := openStore(t, openEngine(t, t.TempDir()))
	command(t, s, func(w *Writer) {
		for i := range keys {
			w.Put(fmt.Appendf(nil, "k%d", i), nil, 0)
		}
	})
	command(t, s, func(w *Writer) {
		w.SetMaxTombstones(4096)
		if n := w.DeleteRange([]byte("k"), []byte("l")); n != keys || w.batch.Len() != 1 {
			t.Errorf("%d keys are deleted with %d rows, want %d with 1", n, w.batch.Len(), keys)
		}
	})
}

func FuzzDeletionNote(f *testing.F) {
	d := LargeDelete{FromKey: []byte("a"), ToKey: []byte("b"), FirstTombstoneRev: keyindex.Revision{Main: 9, Sub: 2}, KeyCount: 5000}
	f.Add(deleteIntentKey(0, d.FirstTombstoneRev)[keyspacePrefixLen+len(deleteIntentKeyPrefix):], appendDeleteIntent(nil, d))
	d.Lease = -3
	f.Add(deleteIntentKey(0, d.FirstTombstoneRev)[keyspacePrefixLen+len(deleteIntentKeyPrefix):], appendDeleteIntent(nil, d))
	f.Fuzz(func(t *testing.T, at, value []byte) {
		d, err := decodeDeleteIntent(at, value)
		if err != nil {
			if !errors.Is(err, engine.ErrCorrupt) || !reflect.DeepEqual(d, LargeDelete{}) {
				t.Fatalf("%x, %x: %+v, %v", at, value, d, err)
			}
			return
		}
		if !bytes.HasSuffix(deleteIntentKey(0, d.FirstTombstoneRev), at) || !bytes.Equal(appendDeleteIntent(nil, d), value) {
			t.Fatalf("%x, %x gives %+v, which has other bytes", at, value, d)
		}
	})
}
