package changefeed

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/hack/test/testseed"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// feed builds responses without a member, so that tests can afford many rows and keyspaces.
type feed struct {
	t       *testing.T
	pending map[uint32]*metastorepb.KeyspaceChanges
}

func newFeed(t *testing.T) *feed {
	return &feed{t: t, pending: map[uint32]*metastorepb.KeyspaceChanges{}}
}

func (f *feed) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

// open returns a Replayer with a sort buffer of the given size.
func (f *feed) open(o ReplayerOptions, bufferBytes int) *Replayer {
	o.TempDir = cmp.Or(o.TempDir, f.t.TempDir())
	c := NewReplayer(o)
	c.keySorter.maxBufferBytes, c.revisionSorter.maxBufferBytes = bufferBytes, bufferBytes
	f.t.Cleanup(func() { f.must(c.Close()) })
	return c
}

func (f *feed) keyspace(originalID uint32) *metastorepb.KeyspaceChanges {
	if f.pending[originalID] == nil {
		f.pending[originalID] = &metastorepb.KeyspaceChanges{
			Position: &metastorepb.ChangesPosition{Origin: originalID}, Leases: map[int64]int64{},
		}
	}
	return f.pending[originalID]
}

// add appends a row to the next response. The TTL of a lease is 100 more than its ID.
func (f *feed) add(originalID uint32, kv *mvccpb.KeyValue, deleted bool) {
	row, err := proto.Marshal(kv)
	f.must(err)
	k := f.keyspace(originalID)
	k.Rows, k.Leases[kv.Lease] = appendRow(k.Rows, kv.ModRevision, deleted, row), 100+kv.Lease
}

func (f *feed) response() *metastorepb.ChangesResponse {
	defer clear(f.pending)
	return &metastorepb.ChangesResponse{Keyspaces: slices.Collect(maps.Values(f.pending))}
}

// The rows and their order depend on the changes alone, and not on how the sort splits them into runs.
func TestContentsMatchAMap(t *testing.T) {
	r, f := testseed.Rand(t), newFeed(t)
	all := []*Replayer{
		f.open(ReplayerOptions{}, sortBufferBytes), f.open(ReplayerOptions{}, 1500), f.open(ReplayerOptions{TrackSizesOnly: true}, 1500),
	}
	model := map[uint32]map[string]*mvccpb.KeyValue{}
	for rev := range int64(300) {
		originalID := uint32(r.IntN(4))
		if k := f.keyspace(originalID); model[originalID] == nil || originalID > 1 && r.IntN(20) == 0 {
			k.Beginning, model[originalID] = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP, map[string]*mvccpb.KeyValue{}
		}
		for range r.IntN(30) {
			// An encoded row starts with the byte "\n", so a key made of line feeds can match the row at the
			// wrong offset. That must not corrupt the row.
			key := strings.Repeat("\n", 1+r.IntN(12)) + strings.Repeat("k", r.IntN(30))
			kv := &mvccpb.KeyValue{Key: []byte(key), ModRevision: rev, Value: make([]byte, r.IntN(100)), Lease: r.Int64N(2) * r.Int64N(500)}
			deleted := r.IntN(4) == 0
			if model[originalID][key] = kv; deleted {
				delete(model[originalID], key)
			}
			f.add(originalID, kv, deleted)
		}
		response := f.response()
		for _, c := range all {
			f.must(c.ApplyResponse(response))
			if rev%100 == 99 {
				for originalID, keys := range model {
					f.wantKeyspace(c, originalID, slices.Collect(maps.Values(keys)))
				}
			}
		}
	}
}

func (f *feed) wantKeyspace(c *Replayer, originalID uint32, want []*mvccpb.KeyValue) {
	f.t.Helper()
	slices.SortFunc(want, func(a, b *mvccpb.KeyValue) int {
		return cmp.Or(cmp.Compare(a.ModRevision, b.ModRevision), bytes.Compare(a.Key, b.Key))
	})
	wantBytes, wantTTLs := 0, map[int64]int64{}
	for _, kv := range want {
		if wantBytes += proto.Size(kv); kv.Lease != 0 {
			wantTTLs[kv.Lease] = 100 + kv.Lease
		}
	}
	if keys, size, err := c.KeyspaceSize(originalID); err != nil || keys != int64(len(want)) || size != int64(wantBytes) {
		f.t.Fatalf("keyspace %d has %d keys of %d bytes, want %d of %d: %v", originalID, keys, size, len(want), wantBytes, err)
	}
	if c.opts.TrackSizesOnly {
		return
	}
	p, err := c.ExportKeyspace(originalID)
	f.must(err)
	ttls := map[int64]int64{}
	for _, l := range p.Leases {
		ttls[int64(l.ID)] = l.TTLSeconds
	}
	if !maps.Equal(ttls, wantTTLs) {
		f.t.Fatalf("keyspace %d has the leases %v, want %v", originalID, ttls, wantTTLs)
	}
	for pass := range 2 {
		var got []*mvccpb.KeyValue
		f.must(p.ForEachRow(func(rev int64, row []byte) error {
			kv := &mvccpb.KeyValue{}
			if got = append(got, kv); proto.Unmarshal(row, kv) != nil || kv.ModRevision != rev {
				return fmt.Errorf("revision %d has the row %x", rev, row)
			}
			return nil
		}))
		if !slices.EqualFunc(got, want, func(a, b *mvccpb.KeyValue) bool { return proto.Equal(a, b) }) {
			f.t.Fatalf("pass %d: keyspace %d has\n%v\nwant\n%v", pass, originalID, got, want)
		}
	}
}

func liveHeapBytes() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestContentsMemoryDoesNotGrowWithKeys(t *testing.T) {
	const keys, bufferBytes = 100_000, 32 << 10
	f, before := newFeed(t), liveHeapBytes()
	c := f.open(ReplayerOptions{}, bufferBytes)
	for i := range int64(keys) {
		f.add(0, &mvccpb.KeyValue{Key: fmt.Appendf(nil, "%032d", i*7919%keys), ModRevision: i}, false)
		if i%1000 == 999 {
			f.must(c.ApplyResponse(f.response()))
		}
	}
	p, err := c.ExportKeyspace(0)
	f.must(err)
	var next int64
	f.must(p.ForEachRow(func(rev int64, _ []byte) error {
		if rev != next {
			return fmt.Errorf("revision %d, want %d", rev, next)
		}
		if next++; next == keys/2 {
			if grown := liveHeapBytes() - before; grown > 2<<20 {
				t.Errorf("%d keys take %d bytes of memory", keys, grown)
			}
		}
		return nil
	}))
	if next != keys {
		t.Errorf("%d rows, want %d", next, keys)
	}
	if files := len(c.keySorter.sortedRuns) + len(c.revisionSorter.sortedRuns); files > 2*mergeFanIn {
		t.Errorf("%d files are open", files)
	}
	if names, err := os.ReadDir(c.opts.TempDir); runtime.GOOS != "windows" && (err != nil || len(names) > 0) {
		t.Errorf("a crash would leave %v behind: %v", names, err)
	}
}

func TestContentsDiskDoesNotGrowWithChanges(t *testing.T) {
	const keys, valueBytes, bufferBytes = 100, 100, 4 << 10
	for name, change := range map[string]func(f *feed, kv *mvccpb.KeyValue){
		"overwrites": func(f *feed, kv *mvccpb.KeyValue) {
			kv.Key = fmt.Append(nil, kv.ModRevision%keys)
			f.add(0, kv, false)
		},
		"deletes": func(f *feed, kv *mvccpb.KeyValue) {
			f.add(0, kv, false)
			f.add(0, &mvccpb.KeyValue{Key: fmt.Append(nil, kv.ModRevision-keys)}, true)
		},
		"gaps": func(f *feed, kv *mvccpb.KeyValue) {
			f.add(0, kv, false)
			if kv.ModRevision%keys == 0 {
				f.keyspace(0).Beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP
			}
		},
	} {
		f := newFeed(t)
		c := f.open(ReplayerOptions{}, bufferBytes)
		for rev := range int64(50 * keys) {
			change(f, &mvccpb.KeyValue{Key: fmt.Append(nil, rev), ModRevision: rev, Value: make([]byte, valueBytes)})
			f.must(c.ApplyResponse(f.response()))
			if size := c.keySorter.totalRunBytes(); size > 3*keys*valueBytes+minSortBuffersBetweenCompactions*bufferBytes {
				t.Fatalf("%s: %d bytes on disk at revision %d", name, size, rev)
			}
		}
	}
}

func TestManySmallKeyspacesNeedNoFiles(t *testing.T) {
	const keyspaces = 10_000
	f := newFeed(t)
	c := f.open(ReplayerOptions{TempDir: filepath.Join(t.TempDir(), "missing")}, sortBufferBytes)
	row := func(originalID uint32) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte("k"), ModRevision: int64(originalID)}
	}
	for originalID := range uint32(keyspaces) {
		f.add(originalID, row(originalID), false)
	}
	f.must(c.ApplyResponse(f.response()))
	for originalID := range uint32(keyspaces) {
		f.wantKeyspace(c, originalID, []*mvccpb.KeyValue{row(originalID)})
	}
}

func TestContentsReportAnUnusableDirectory(t *testing.T) {
	f := newFeed(t)
	c := f.open(ReplayerOptions{TempDir: filepath.Join(t.TempDir(), "missing")}, 1000)
	f.add(0, &mvccpb.KeyValue{Key: []byte("k"), Value: make([]byte, 500)}, false)
	f.must(c.ApplyResponse(f.response()))
	if _, _, err := c.KeyspaceSize(0); !errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrCorrupt) {
		t.Errorf("Size: %v", err)
	}
}
