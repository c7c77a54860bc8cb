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
type stallingReadsOpener struct {
	engine.Opener
	hang atomic.Bool
	goOn chan struct{}
}

func (h *stallingReadsOpener) Open(dir string) (engine.Engine, error) {
	e, err := h.Opener.Open(dir)
	return stallingEngine{e, h}, err
}

type stallingEngine struct {
	engine.Engine
	reads *stallingReadsOpener
}

func (e stallingEngine) ScanBounded(s engine.Space, from, to []byte, maxRows int, fn func(key, value []byte) error) ([]byte, error) {
	if e.reads.hang.Load() {
		<-e.reads.goOn
	}
	return e.Engine.ScanBounded(s, from, to, maxRows, fn)
}

// Writes do not wait for the scans that precede the removal of rows.
func TestPutsWhileReadsHang(t *testing.T) {
	for name, remove := range map[string]func(d *Driver) state.Command{
		"compaction": func(*Driver) state.Command {
			body, err := proto.Marshal(&pb.CompactionRequest{Revision: 3})
			if err != nil {
				t.Fatal(err)
			}
			return state.Command{Kind: state.KindCompact, Body: body}
		},
		"deleted keyspace": func(d *Driver) state.Command {
			return state.NewDeleteKeyspaceCommand(d.Machine().KeyspaceByName("one").ID())
		},
	} {
		t.Run(name, func(t *testing.T) { testPutsWhileReadsHang(t, remove) })
	}
}

func testPutsWhileReadsHang(t *testing.T, remove func(d *Driver) state.Command) {
	fs := memdisk.New(1)
	reads := &stallingReadsOpener{Opener: memory.Opener{FS: fs}, goOn: make(chan struct{})}
	goOn := sync.OnceFunc(func() { close(reads.goOn) })
	d := newDriverWithEngine(t, reads, fs, 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	defer goOn()
	raiseToNewestLevel(t, d)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	do := func(c state.Command) {
		t.Helper()
		if err := d.proposeAndCheckResult(ctx, c); err != nil {
			t.Fatal(err)
		}
	}
	do(state.NewCreateKeyspaceCommand("one", state.KeyspaceSettings{}, false))
	for _, k := range []state.KeyspaceID{state.DefaultKeyspace, d.Machine().KeyspaceByName("one").ID()} {
		for range 10 {
			c := put(t, "k")
			c.Keyspace = k
			do(c)
		}
	}
	rows := func() (n int) {
		t.Helper()
		err := d.Machine().Options().Engine.Scan(engine.RevisionsSpace, nil, nil, func(_, _ []byte) (bool, error) { n++; return true, nil })
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := rows()
	reads.hang.Store(true)
	do(remove(d))
	for range 10 {
		do(put(t, "k"))
		time.Sleep(2 * compactionStepPause)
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
