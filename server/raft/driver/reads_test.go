package driver

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// stallingReadsOpener opens engines whose scans can be stalled.
type hangingReads struct {
	engine.Opener
	hang atomic.Bool
	goOn chan struct{}
}

func (h *hangingReads) Open(dir string) (engine.Engine, error) {
	e, err := h.Opener.Open(dir)
	return hangingEngine{e, h}, err
}

type hangingEngine struct {
	engine.Engine
	reads *hangingReads
}

func (e hangingEngine) ScanStep(s engine.Space, from, to []byte, maxRows int, fn func(key, value []byte) error) ([]byte, error) {
	if e.reads.hang.Load() {
		<-e.reads.goOn
	}
	return e.Engine.ScanStep(s, from, to, maxRows, fn)
}

// Writes do not wait for the scans that precede the removal of rows.
func TestPutsWhileReadsHang(t *testing.T) {
	for name, remove := range map[string]func(h *Host) state.Command{
		"compaction": func(*Host) state.Command {
			body, err := proto.Marshal(&pb.CompactionRequest{Revision: 3})
			if err != nil {
				t.Fatal(err)
			}
			return state.Command{Kind: state.KindCompact, Body: body}
		},
		"deleted keyspace": func(h *Host) state.Command { return state.DeleteKeyspace(h.Machine().Find("one").ID()) },
	} {
		t.Run(name, func(t *testing.T) { testPutsWhileReadsHang(t, remove) })
	}
}

func testPutsWhileReadsHang(t *testing.T, remove func(h *Host) state.Command) {
	d := memdisk.New(1)
	reads := &hangingReads{Opener: memory.Opener{FS: d}, goOn: make(chan struct{})}
	goOn := sync.OnceFunc(func() { close(reads.goOn) })
	h := newHostWith(t, reads, d, 1, 1)
	h.Start(&nobody{}, nil)
	defer h.Close()
	defer goOn()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	do := func(c state.Command) {
		t.Helper()
		if err := h.do(ctx, c); err != nil {
			t.Fatal(err)
		}
	}
	do(state.CreateKeyspace("one", state.KeyspaceSettings{}, false))
	for _, k := range []state.KeyspaceID{state.DefaultKeyspace, h.Machine().Find("one").ID()} {
		for range 10 {
			c := put(t, "k")
			c.Keyspace = k
			do(c)
		}
	}
	rows := func() (n int) {
		t.Helper()
		err := h.Machine().Options().Engine.Scan(engine.Revisions, nil, nil, func(_, _ []byte) (bool, error) { n++; return true, nil })
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := rows()
	reads.hang.Store(true)
	do(remove(h))
	for range 10 {
		do(put(t, "k"))
		time.Sleep(2 * compactPause)
	}
	if n := rows(); n != before+10 {
		t.Errorf("there are %d rows, want the %d from before and 10", n, before)
	}
	for goOn(); rows() == before+10; time.Sleep(time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatal("no rows are removed")
		}
	}
}
