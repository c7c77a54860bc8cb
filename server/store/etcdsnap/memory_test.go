package etcdsnap

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// Writing and streaming a snapshot of 100,000 keys with history takes no more memory than a
// batch.
func TestWriteHoldsOneBatch(t *testing.T) {
	const keys, rounds, valueBytes, limitBytes = 100_000, 2, 512, 16 << 20
	s := newStore(t)
	if err := s.Bootstrap(77, []state.Member{{ID: 0xa, PeerURLs: []string{"http://a:2380"}}}); err != nil {
		t.Fatal(err)
	}
	value := make([]byte, valueBytes)
	rnd := rand.NewChaCha8([32]byte{})
	for range rounds {
		for k := 0; k < keys; k += 500 {
			var cmds []state.Command
			for i := range 500 {
				_, _ = rnd.Read(value) // this call never returns an error
				body, err := proto.Marshal(&pb.PutRequest{Key: fmt.Appendf(nil, "key/%06d", k+i), Value: value})
				if err != nil {
					t.Fatal(err)
				}
				cmds = append(cmds, state.Command{Kind: state.KindPut, Body: body})
			}
			s.apply(state.Entry{Commands: cmds})
		}
	}
	snap := s.snapshot()
	// Collect garbage often, so that the heap has only what is in use.
	defer debug.SetGCPercent(debug.SetGCPercent(5))
	runtime.GC()
	before := heapBytes()
	var peak uint64
	look := func() { peak = max(peak, heapBytes()) }
	snap.Snapshot = samplingReader{snap.Snapshot, look}
	tmp, err := NewStreamer(t.Context(), snap)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	err = tmp.Stream(t.Context(), func(chunk []byte, _ int64) error {
		if n++; n%64 == 0 {
			look()
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if tmp.SizeBytes() < 3*limitBytes {
		t.Fatalf("the file has %d bytes only", tmp.SizeBytes())
	}
	grown := int64(peak) - int64(before)
	t.Logf("%d bytes were made and sent with %d bytes of memory more", tmp.SizeBytes(), grown)
	if grown > limitBytes {
		t.Errorf("memory grew by %d bytes, at most %d are allowed", grown, limitBytes)
	}
}

// samplingReader calls a function periodically while rows are read.
type samplingReader struct {
	engine.Snapshot
	look func()
}

func (l samplingReader) Scan(s engine.Space, from, to []byte, fn func(k, v []byte) (bool, error)) error {
	n := 0
	return l.Snapshot.Scan(s, from, to, func(k, v []byte) (bool, error) {
		if n++; n%500 == 0 {
			l.look()
		}
		return fn(k, v)
	})
}

// heapBytes is the size of the objects in the heap.
func heapBytes() uint64 {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}
