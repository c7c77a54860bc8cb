package state

import (
	"fmt"
	"testing"
	"testing/synctest"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// Defragment after a compaction reclaims the space of everything that was compacted. It stops waiting if the
// compaction stalls.
func TestDefragmentAwaitsTheCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(t)
		for i := range 100 {
			m.do(KindPut, &pb.PutRequest{Key: []byte("k"), Value: fmt.Appendf(nil, "%0100000d", i)})
		}
		m.do(KindCompact, &pb.CompactionRequest{Revision: m.KV().Rev()})
		done := make(chan error, 2)
		go func() { done <- m.Defragment() }()
		synctest.Wait()
		if len(done) > 0 {
			t.Fatal("it does not wait for the rows to go")
		}
		m.settle()
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if size := m.Size(); size.TotalBytes > 2<<20 {
			t.Errorf("after 10 MB of history: %+v", size)
		}
		m.do(KindPut, &pb.PutRequest{Key: []byte("k")})
		m.do(KindCompact, &pb.CompactionRequest{Revision: m.KV().Rev()})
		if err := m.Defragment(); err != nil { // Defragment stops waiting after defragCompactionWaitTimeout
			t.Fatal(err)
		}
	})
}
