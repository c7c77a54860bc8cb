package driver

import (
	"errors"
	"io"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A deposed leader stops sending its snapshot, which would never be installed.
func TestDeposedLeaderAbortsSnapshot(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	// Wait until the member has become the leader.
	if err := d.ReadBarrier(t.Context()); err != nil {
		t.Fatal(err)
	}
	term := d.Status().Term
	w := leadershipCheckingWriter{io.Discard, d, term}
	if _, err := w.Write([]byte("a")); err != nil {
		t.Error(err)
	}
	d.ReceiveMessage(&raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(term + 1),
	})
	for end := time.Now().Add(30 * time.Second); d.Status().Term == term; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatal("it does not hear of the next leader")
		}
	}
	if _, err := w.Write([]byte("b")); err == nil {
		t.Error("it goes on")
	}
}

// Receiving a snapshot fails when the volume runs out of space. The memory engine needs space for all rows at
// the end.
func TestSnapshotFailsWithoutSpace(t *testing.T) {
	full := errors.New("full")
	for _, inMemory := range []bool{false, true} {
		free := int64(10 * spaceCheckIntervalBytes)
		reservations := &diskSpaceReservations{checkFreeSpace: func(n int64) error {
			if n > free {
				return full
			}
			if !inMemory {
				free -= n // these bytes are on disk now
			}
			return nil
		}}
		e := diskSpaceReservingEngine{Engine: discardingEngine{inMemory: inMemory}, reservations: reservations}
		err := e.BulkLoad(engine.RevisionsSpace, func(put func(key, value []byte) error) (err error) {
			for value := make([]byte, 1000); err == nil && e.loadedBytes < 20*spaceCheckIntervalBytes; {
				err = put(nil, value)
			}
			return err
		})
		if n := e.loadedBytes; !errors.Is(err, full) || n < 10*spaceCheckIntervalBytes || n > 12*spaceCheckIntervalBytes {
			t.Errorf("in memory %v: %d bytes were loaded: %v", inMemory, n, err)
		}
	}
}

// discardingEngine discards the rows of a bulk load.
type discardingEngine struct {
	engine.Engine
	inMemory bool
}

func (e discardingEngine) InMemory() bool { return e.inMemory }

func (discardingEngine) BulkLoad(_ engine.Space, parts ...engine.LoadPartition) error {
	return parts[0](func(_, _ []byte) error { return nil })
}
