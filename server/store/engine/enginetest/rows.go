package enginetest

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"metastore.io/metastore/server/store/engine"
)

const (
	metaSpace      = engine.MetaSpace
	revisionsSpace = engine.RevisionsSpace
)

func testEmptyEngine(t *testing.T, o engine.Opener) {
	if o.Name() == "" {
		t.Error("the engine has no name")
	}
	e := openEngineInTempDir(t, o)
	assertRows(t, e, metaSpace)
	assertRows(t, e, revisionsSpace)
	assertKeyMissing(t, e, metaSpace, "a")
	e.apply(func(*engine.Batch) {})
	e.flush()
	if err := e.Defragment(0); err != nil {
		t.Errorf("defragment: %v", err)
	}
}

func testPutOverwriteDelete(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	e.put(metaSpace, "a", "1")
	e.put(revisionsSpace, "a", "other space")
	assertValue(t, e, metaSpace, "a", "1")
	e.put(metaSpace, "a", "longer than before")
	assertValue(t, e, metaSpace, "a", "longer than before")
	e.put(metaSpace, "b", "2")
	e.apply(func(b *engine.Batch) { b.Delete(metaSpace, []byte("a")); b.Delete(metaSpace, []byte("not there")) })
	assertKeyMissing(t, e, metaSpace, "a")
	assertRows(t, e, metaSpace, "b=2")
	assertRows(t, e, revisionsSpace, "a=other space")
	e.put(metaSpace, "a", "again")
	assertRows(t, e, metaSpace, "a=again", "b=2")
}

func testOrderWithinABatch(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	e.apply(func(b *engine.Batch) {
		b.Put(metaSpace, []byte("put-delete"), []byte("x"))
		b.Delete(metaSpace, []byte("put-delete"))
		b.Delete(metaSpace, []byte("delete-put"))
		b.Put(metaSpace, []byte("delete-put"), []byte("y"))
		b.Put(metaSpace, []byte("twice"), []byte("first"))
		b.Put(metaSpace, []byte("twice"), []byte("second"))
		b.Put(revisionsSpace, []byte("r1"), []byte("x"))
		b.Put(revisionsSpace, []byte("r2"), []byte("x"))
		b.DeleteRange(revisionsSpace, []byte("r1"), []byte("r2"))
		b.DeleteRange(revisionsSpace, []byte("s"), nil)
		b.Put(revisionsSpace, []byte("s1"), []byte("kept"))
	})
	assertRows(t, e, metaSpace, "delete-put=y", "twice=second")
	assertRows(t, e, revisionsSpace, "r2=x", "s1=kept")
}

func testBatchMayBeReused(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	b := engine.NewBatch()
	for i := range 10 {
		b.Reset()
		b.Put(metaSpace, fmt.Appendf(nil, "k%d", i), fmt.Appendf(nil, "v%d", i))
		if err := e.Apply(b); err != nil {
			t.Fatalf("apply: %v", err)
		}
	}
	for i := range 10 {
		assertValue(t, e, metaSpace, fmt.Sprintf("k%d", i), fmt.Sprintf("v%d", i))
	}
}

func testDeleteRange(t *testing.T, o engine.Opener) {
	for _, c := range []struct {
		name, from, to string
		want           []string
	}{
		{"middle", "b", "d", []string{"a=1", "d=1", "e=1"}},
		{"bounds between keys", "aa", "cc", []string{"a=1", "d=1", "e=1"}},
		{"from the start", "", "c", []string{"c=1", "d=1", "e=1"}},
		{"to the end", "c", "", []string{"a=1", "b=1"}},
		{"everything", "", "", nil},
		{"nothing there", "f", "z", []string{"a=1", "b=1", "c=1", "d=1", "e=1"}},
		{"empty range", "b", "b", []string{"a=1", "b=1", "c=1", "d=1", "e=1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			e := openEngineInTempDir(t, o)
			e.apply(func(b *engine.Batch) {
				for _, k := range []string{"a", "b", "c", "d", "e"} {
					b.Put(revisionsSpace, []byte(k), []byte("1"))
				}
				b.Put(metaSpace, []byte("b"), []byte("other space"))
			})
			e.apply(func(b *engine.Batch) { b.DeleteRange(revisionsSpace, rangeBoundOrNil(c.from), rangeBoundOrNil(c.to)) })
			assertRows(t, e, revisionsSpace, c.want...)
			assertRows(t, e, metaSpace, "b=other space")
		})
	}
}

// testDeleteLargeRange deletes a range that is large enough for an engine to use a bulk deletion path.
func testDeleteLargeRange(t *testing.T, o engine.Opener) {
	const rows = 3000
	e := openEngineInTempDir(t, o)
	fill := func() {
		e.apply(func(b *engine.Batch) {
			for i := range rows {
				b.Put(revisionsSpace, fmt.Appendf(nil, "m%05d", i), []byte("1"))
			}
			b.Put(revisionsSpace, []byte("a"), []byte("1"))
			b.Put(revisionsSpace, []byte("z"), []byte("1"))
			b.Put(metaSpace, []byte("m"), []byte("other space"))
		})
	}
	fill()
	e.apply(func(b *engine.Batch) {
		b.Put(revisionsSpace, []byte("mx"), []byte("put before"))
		b.DeleteRange(revisionsSpace, []byte("m"), []byte("n"))
		b.Put(revisionsSpace, []byte("m00001"), []byte("put after"))
	})
	assertRows(t, e, revisionsSpace, "a=1", "m00001=put after", "z=1")
	fill()
	e.apply(func(b *engine.Batch) {
		b.Put(revisionsSpace, []byte("zz"), []byte("put before"))
		b.DeleteRange(revisionsSpace, []byte("m"), nil)
		b.Put(revisionsSpace, []byte("zzz"), []byte("put after"))
	})
	assertRows(t, e, revisionsSpace, "a=1", "zzz=put after")
	e.flush()
	e.apply(func(b *engine.Batch) { b.DeleteRange(revisionsSpace, nil, nil) })
	assertRows(t, e, revisionsSpace)
	assertRows(t, e, metaSpace, "m=other space")
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			b.Put(revisionsSpace, fmt.Appendf(nil, "n%05d", i), []byte("1"))
		}
		b.DeleteRange(revisionsSpace, []byte("n"), []byte("n02990"))
		b.DeleteRange(revisionsSpace, []byte("n02995"), nil)
	})
	assertRows(t, e, revisionsSpace, "n02990=1", "n02991=1", "n02992=1", "n02993=1", "n02994=1")
}

// rangeBoundOrNil converts "" to nil, which means unbounded.
func rangeBoundOrNil(s string) []byte {
	if s == "" {
		return nil
	}
	return []byte(s)
}

func testBinaryKeys(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	keys := []string{
		"", "\x00", "\x00\x00", "\x00\x01", "\x00\xff", "\x01", "a", "a\x00", "a\x00\x00", "a\x01",
		"\x7f", "\x80", "\xfe", "\xff", "\xff\x00", "\xff\xff", "\xff\xff\xff\xff\xff\xff\xff\xff",
	}
	values := []string{"", "\x00", "\xff\x00\xff", "plain"}
	var want []string
	e.apply(func(b *engine.Batch) {
		for i, k := range keys {
			v := values[i%len(values)]
			b.Put(revisionsSpace, []byte(k), []byte(v))
			want = append(want, formatRow([]byte(k), []byte(v)))
		}
	})
	check := func(e *testEngine) {
		t.Helper()
		if got := scanRows(t, e, revisionsSpace, nil, nil); !slices.Equal(got, want) {
			t.Errorf("got rows %v, want %v", got, want)
		}
		for i, k := range keys {
			assertValue(t, e, revisionsSpace, k, values[i%len(values)])
			from := engine.PrefixEnd([]byte(k))
			if got := scanRows(t, e, revisionsSpace, []byte(k), append([]byte(k), 0)); len(got) != 1 || got[0] != want[i] {
				t.Errorf("scan of the key %q alone: got %v, want %s", k, got, want[i])
			}
			if from != nil && len(scanRows(t, e, revisionsSpace, []byte(k), from)) == 0 {
				t.Errorf("scan of the prefix %q found nothing", k)
			}
		}
	}
	check(e)
	e.apply(func(b *engine.Batch) { b.Delete(revisionsSpace, []byte("a\x00")) })
	assertKeyMissing(t, e, revisionsSpace, "a\x00")
	assertValue(t, e, revisionsSpace, "a", values[slices.Index(keys, "a")%len(values)])
	e.apply(func(b *engine.Batch) { b.DeleteRange(revisionsSpace, []byte("\x80"), nil) })
	i := slices.Index(keys, "a\x00")
	want = slices.Delete(slices.Clone(want[:slices.Index(keys, "\x80")]), i, i+1)
	if got := scanRows(t, e, revisionsSpace, nil, nil); !slices.Equal(got, want) {
		t.Errorf("after deletes: got rows %v, want %v", got, want)
	}
}

func testScanBounds(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	for _, k := range []string{"d", "b", "a", "c"} {
		e.put(metaSpace, k, "1")
	}
	all := []string{"a=1", "b=1", "c=1", "d=1"}
	for _, c := range []struct {
		from, to []byte
		want     []string
	}{
		{nil, nil, all},
		{[]byte{}, nil, all},
		{[]byte("a"), []byte("e"), all},
		{[]byte("b"), nil, all[1:]},
		{nil, []byte("c"), all[:2]},
		{[]byte("b"), []byte("d"), all[1:3]},
		{[]byte("aa"), []byte("bb"), all[1:2]},
		{[]byte("b"), []byte("b"), nil},
		{[]byte("c"), []byte("b"), nil},
		{nil, []byte{}, nil},
		{[]byte("x"), nil, nil},
	} {
		assertScanResult(t, e, metaSpace, c.from, c.to, c.want...)
	}
}

func testScanStopsEarly(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	for i := range 50 {
		e.put(revisionsSpace, fmt.Sprintf("%03d", i), "x")
	}
	stop := errors.New("stop")
	for _, at := range []int{1, 2, 20, 50} {
		for _, wantErr := range []error{nil, stop} {
			calls := 0
			err := e.Scan(revisionsSpace, nil, nil, func(_, _ []byte) (bool, error) {
				calls++
				return calls != at || wantErr != nil, errorIf(calls == at, wantErr)
			})
			if calls != at || err != wantErr {
				t.Errorf("stop at row %d with %v: got %d calls and error %v", at, wantErr, calls, err)
			}
		}
	}
}

func errorIf(here bool, err error) error {
	if here {
		return err
	}
	return nil
}

// testEngineCallsFromScanCallback uses the engine from within a scan callback, which requires that no lock is held.
func testEngineCallsFromScanCallback(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	for i := range 40 {
		e.put(metaSpace, fmt.Sprintf("%03d", i), "old")
	}
	n := 0
	err := e.Scan(metaSpace, nil, nil, func(key, value []byte) (bool, error) {
		n++
		if string(value) != "old" {
			t.Errorf("%q: the scan sees the later value %q", key, value)
		}
		e.put(metaSpace, string(key), "new")
		e.put(metaSpace, string(key)+"a", "new")
		e.apply(func(b *engine.Batch) { b.Delete(metaSpace, []byte("039")) })
		assertValue(t, e, metaSpace, string(key)+"a", "new")
		inner := 0
		return true, e.Scan(metaSpace, nil, nil, func(_, _ []byte) (bool, error) { inner++; return inner < 3, nil })
	})
	if err != nil || n != 40 {
		t.Errorf("got %d rows and error %v, want the 40 rows that existed when the scan started", n, err)
	}
}

func testScanManyRows(t *testing.T, o engine.Opener) {
	const rows = 5000
	e := openEngineInTempDir(t, o)
	big := bytes.Repeat([]byte("v"), 300_000)
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			value := fmt.Appendf(nil, "v%d", i)
			if i%1000 == 500 {
				value = big
			}
			b.Put(revisionsSpace, fmt.Appendf(nil, "%06d", i), value)
		}
	})
	for _, from := range []int{0, 1, 499, rows - 1} {
		i := from
		err := e.Scan(revisionsSpace, fmt.Appendf(nil, "%06d", from), nil, func(key, value []byte) (bool, error) {
			want := fmt.Appendf(nil, "v%d", i)
			if i%1000 == 500 {
				want = big
			}
			if string(key) != fmt.Sprintf("%06d", i) || !bytes.Equal(value, want) {
				t.Fatalf("row %d: got key %q and %d bytes of value", i, key, len(value))
			}
			i++
			return true, nil
		})
		if err != nil || i != rows {
			t.Errorf("from %d: got up to row %d and error %v, want %d", from, i, err, rows)
		}
	}
}

// getManyUntilDone calls GetMany until it has looked up all keys.
func getManyUntilDone(r engine.Reader, s engine.Space, keys, values [][]byte, mem *engine.ScratchAllocator) error {
	for len(keys) > 0 {
		n, err := r.GetMany(s, keys, values, mem)
		if err != nil {
			return err
		}
		if n == 0 {
			return errors.New("GetMany made no progress")
		}
		keys = keys[n:]
		values = values[n:]
	}
	return nil
}

func testGetMany(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	const rows = 1000
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			b.Put(revisionsSpace, fmt.Appendf(nil, "%04d", i), fmt.Appendf(nil, "v%d", i))
		}
		b.Put(revisionsSpace, []byte("empty"), nil)
	})
	var keys [][]byte
	for i := range rows {
		keys = append(keys, fmt.Appendf(nil, "%04d", (i*7)%rows), fmt.Appendf(nil, "missing%d", i))
	}
	keys = append(keys, []byte("empty"), []byte("0000"), []byte("0000"), nil)
	for name, r := range map[string]engine.Reader{"engine": e, "snapshot": e.snapshot()} {
		values := make([][]byte, len(keys))
		for i := range values {
			values[i] = []byte("stale")
		}
		if err := getManyUntilDone(r, revisionsSpace, keys, values, nil); err != nil {
			t.Fatalf("%s: get many: %v", name, err)
		}
		for i, k := range keys {
			want := ""
			exists := string(k) == "empty"
			if len(k) == 4 {
				var n int
				_, _ = fmt.Sscanf(string(k), "%d", &n)
				want = fmt.Sprintf("v%d", n)
				exists = true
			}
			if got := values[i]; string(got) != want || (got != nil) != exists {
				t.Errorf("%s: key %q: got %q (nil: %v), want %q", name, k, got, got == nil, want)
			}
		}
		if n, err := r.GetMany(revisionsSpace, nil, nil, nil); n != 0 || err != nil {
			t.Errorf("%s: get many of no keys: %d, %v", name, n, err)
		}
	}
}

// testGetManyAscendingKeys looks up ascending keys with small and large gaps, including missing keys. It is a
// separate test because an engine may use an iterator instead of point lookups for ascending keys.
func testGetManyAscendingKeys(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	const rows = 9000
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, i%700) }
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			b.Put(revisionsSpace, fmt.Appendf(nil, "%05d", 2*i), value(i))
		}
		b.Put(revisionsSpace, []byte("long"), bytes.Repeat([]byte("x"), 3<<20))
	})
	deleted := func(i int) bool {
		inLongGap := i >= 4000 && i < 5000
		inShortGap := i >= 6000 && i < 6200
		return inLongGap || inShortGap
	}
	e.apply(func(b *engine.Batch) {
		for i := range rows {
			if deleted(i) {
				b.Delete(revisionsSpace, fmt.Appendf(nil, "%05d", 2*i))
			}
		}
	})
	var scratch engine.ScratchAllocator
	for _, step := range []int{1, 2, 3, 5, 16, 200} {
		for r, mem := range map[engine.Reader]*engine.ScratchAllocator{e: &scratch, e.snapshot(): nil} {
			var keys [][]byte
			for i := 0; i < 2*rows+2*step; i += step {
				keys = append(keys, fmt.Appendf(nil, "%05d", i))
			}
			keys = append(keys, []byte("long"), []byte("z"))
			values := make([][]byte, len(keys))
			if err := getManyUntilDone(r, revisionsSpace, keys, values, mem); err != nil {
				t.Fatalf("step %d: %v", step, err)
			}
			for n, i := 0, 0; i < 2*rows+2*step; n, i = n+1, i+step {
				exists := i%2 == 0 && i < 2*rows && !deleted(i/2)
				wrongValue := exists && !bytes.Equal(values[n], value(i/2))
				if exists != (values[n] != nil) || wrongValue {
					t.Fatalf("step %d: key %d: got %d bytes (nil: %v)", step, i, len(values[n]), values[n] == nil)
				}
			}
			if n := len(keys); len(values[n-2]) != 3<<20 || values[n-1] != nil {
				t.Errorf("step %d: the last ones have %d and %d bytes", step, len(values[n-2]), len(values[n-1]))
			}
			scratch.Reset()
		}
	}
}

// testGetManyLargeValues checks that one GetMany call copies only a bounded amount of data, however large the
// values are. It covers both adjacent keys and keys that are too far apart to be read with an iterator.
func testGetManyLargeValues(t *testing.T, o engine.Opener) {
	for _, valueBytes := range []int{32 << 10, 128 << 10} {
		testGetManyWithValueSize(t, o, 50<<20/valueBytes, valueBytes)
	}
}

func testGetManyWithValueSize(t *testing.T, o engine.Opener, rows, valueBytes int) {
	t.Helper()
	e := openEngineInTempDir(t, o)
	for i := range rows {
		e.apply(func(b *engine.Batch) {
			b.Put(revisionsSpace, fmt.Appendf(nil, "%04d", i), bytes.Repeat([]byte{byte(i)}, valueBytes))
			for j := range 20 {
				b.Put(revisionsSpace, fmt.Appendf(nil, "%04d.%d", i, j), nil)
			}
		})
	}
	keys := make([][]byte, rows)
	values := make([][]byte, rows)
	for i := range keys {
		keys[i] = fmt.Appendf(nil, "%04d", i)
	}
	n, err := e.GetMany(revisionsSpace, keys, values, nil)
	readTooMuch := !e.InMemory() && n*valueBytes > 4*engine.MaxGetManyBytes
	if err != nil || readTooMuch {
		t.Errorf("one call has looked up %d values of %d bytes, %v", n, valueBytes, err)
	}
	if err := getManyUntilDone(e, revisionsSpace, keys, values, nil); err != nil {
		t.Fatal(err)
	}
	for i, v := range values {
		if len(v) != valueBytes || v[0] != byte(i) {
			t.Errorf("value %d has %d bytes", i, len(v))
		}
	}
}

func testReturnedValuesStayValid(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	value := bytes.Repeat([]byte("a"), 1000)
	e.apply(func(b *engine.Batch) { b.Put(metaSpace, []byte("k"), value) })
	one, _, err := e.Get(metaSpace, []byte("k"))
	if err != nil {
		t.Fatal(err)
	}
	many := make([][]byte, 2)
	if err := getManyUntilDone(e, metaSpace, [][]byte{[]byte("k"), []byte("k")}, many, nil); err != nil {
		t.Fatal(err)
	}
	for i := range 100 {
		e.apply(func(b *engine.Batch) { b.Put(metaSpace, []byte("k"), bytes.Repeat([]byte{byte(i)}, 1000)) })
		_, _, _ = e.Get(metaSpace, []byte("k"))
	}
	e.flush()
	e.close()
	for i, got := range [][]byte{one, many[0], many[1]} {
		if !bytes.Equal(got, value) {
			t.Errorf("value %d changed after it was read", i)
		}
	}
}

func testUnknownSpace(t *testing.T, o engine.Opener) {
	e := openEngineInTempDir(t, o)
	const unknown = engine.Space(engine.SpaceCount)
	b := engine.NewBatch()
	b.Put(metaSpace, []byte("a"), []byte("1"))
	b.Put(unknown, []byte("a"), []byte("1"))
	_, _, getErr := e.Get(unknown, []byte("a"))
	_, stepErr := e.ScanBounded(unknown, nil, nil, 1, nil)
	for what, err := range map[string]error{
		"apply": e.Apply(b), "get": getErr,
		"get many":  getManyUntilDone(e, unknown, make([][]byte, 1), make([][]byte, 1), nil),
		"scan":      e.Scan(unknown, nil, nil, func(_, _ []byte) (bool, error) { return true, nil }),
		"scan step": stepErr,
	} {
		if err == nil {
			t.Errorf("%s accepted an invalid space", what)
		}
	}
	assertRows(t, e, metaSpace)
}
