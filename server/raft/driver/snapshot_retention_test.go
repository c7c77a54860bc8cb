package driver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/driver/retention"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// While a member catches up after a snapshot, the log retains more than CatchUpBytes as long as the volume
// has space. On a full volume it is truncated as usual.
func TestLogKeepsWhatFollowsASnapshot(t *testing.T) {
	const valueBytes, limitBytes = 1 << 10, 8 << 10
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.SnapshotEntries, h.c.CatchUpEntries = 10, 5000
	h.retention.Limits = LogLimits{FlushBytes: limitBytes, CatchUpBytes: limitBytes, MaxUnflushedBytes: 4 * limitBytes}
	var full atomic.Bool
	h.c.LogRoom = func() int64 {
		if full.Load() {
			return -1 << 30
		}
		return 1 << 30
	}
	h.Start(&nobody{}, nil)
	defer h.Close()
	write := func(n int) {
		t.Helper()
		for i := range n {
			if r, _, err := h.Propose(t.Context(), putValue(t, fmt.Sprint(i%10), make([]byte, valueBytes))); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
	}
	write(20)
	h.retention.BeginTransfer(2)
	at, _ := h.Machine().Applied()
	write(20 * limitBytes / valueBytes)
	log := h.c.Log.Group(1)
	if first := log.FirstIndex(); first > at+1 {
		t.Errorf("the snapshot on its way is of index %d, and the log begins at %d", at, first)
	}
	full.Store(true)
	write(10 * limitBytes / valueBytes)
	if got, most := log.BytesSince(0), int64(6*limitBytes); got > most {
		t.Errorf("the log has %d bytes on a full volume, want at most %d", got, most)
	}
}

// Lag is also measured in bytes: a few large entries can exceed what the log retains for ordinary followers.
func TestLargeEntriesAreKeptUntilTheMemberIsNear(t *testing.T) {
	h := newHost(t, memdisk.New(1), 1, 1)
	h.c.SnapshotEntries, h.c.CatchUpEntries = 1000, 5000
	h.Start(&nobody{}, nil)
	for i := range 40 {
		if r, _, err := h.Propose(t.Context(), putValue(t, fmt.Sprint(i), make([]byte, 1<<10))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	h.Close()
	h.retention.Limits.CatchUpBytes = 16 << 10
	last, _ := h.Machine().Applied()
	if h.keepsUp(last-30, last) || !h.keepsUp(last-2, last) {
		t.Error("a member that lacks 30 large entries keeps up by itself, or one that lacks two does not")
	}
}

// snapshotRejectingPeers is a transport to members that have no space for a snapshot.
type refusing struct {
	nobody
	tries atomic.Int64
}

func (r *refusing) SendSnapshot(context.Context, *raftpb.Message, func(io.Writer) error) error {
	r.tries.Add(1)
	return errors.New("the volume has no room for a snapshot")
}

// A snapshot that a member rejected for lack of space is not resent immediately, although Raft requests it on
// every heartbeat.
func TestSnapshotWithoutRoomIsNotSentAtOnce(t *testing.T) {
	h, peers := newHost(t, memdisk.New(1), 1, 1, 2, 3), &refusing{}
	h.Start(peers, nil)
	defer h.Close()
	m := replica.SnapshotMessage(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), To: new(uint64(2))}, 1, 1, h.Machine().ConfState())
	ask := func() (failures int) {
		asked := make(chan struct{})
		h.inbox.do(func(*replica.Replica) error {
			h.startSnapshot(m)
			close(asked)
			return nil
		})
		<-asked
		failures, _ = h.retention.TransferStatus(2)
		return failures
	}
	for ask() == 0 {
		time.Sleep(time.Millisecond) // until the first one has failed
	}
	began := time.Now()
	for range 100 {
		ask()
	}
	if n, took := peers.tries.Load(), time.Since(began); n > 1+int64(took/retention.MinRetryDelay) {
		t.Errorf("%d snapshots are sent in %s", n, took)
	}
}
