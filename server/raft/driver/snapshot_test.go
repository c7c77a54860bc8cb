package driver

import (
	"bytes"
	"errors"
	"io"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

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
	d.ReceiveMessage(&raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(term + 1)})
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
	for _, late := range []bool{false, true} {
		free := int64(10 * spaceCheckIntervalBytes)
		r := &freeSpaceCheckingReader{source: bytes.NewReader(make([]byte, 20*spaceCheckIntervalBytes)), engineBuffersInMemory: late, checkFreeSpace: func(n int64) error {
			if n > free {
				return full
			}
			if !late {
				free -= n // these bytes are on disk now
			}
			return nil
		}}
		n, err := io.Copy(io.Discard, r)
		if !errors.Is(err, full) || n < 10*spaceCheckIntervalBytes || n > 12*spaceCheckIntervalBytes {
			t.Errorf("late %v: %d bytes were taken: %v", late, n, err)
		}
	}
}
