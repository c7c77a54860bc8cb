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
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// While a member catches up after a snapshot, the log retains more than MaxCatchUpBytes as long as the volume
// has space. On a full volume it is truncated as usual.
func TestLogKeepsWhatFollowsASnapshot(t *testing.T) {
	const valueBytes, limitBytes = 1 << 10, 8 << 10
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.cfg.FlushAfterEntries, d.cfg.SnapshotCatchUpEntries = 10, 5000
	d.logRetention.Limits = LogLimits{FlushThresholdBytes: limitBytes, MaxCatchUpBytes: limitBytes, MaxUnflushedBytes: 4 * limitBytes}
	var full atomic.Bool
	d.cfg.WALHeadroomBytes = func() int64 {
		if full.Load() {
			return -1 << 30
		}
		return 1 << 30
	}
	d.Start(&noPeers{}, nil)
	defer d.Close()
	write := func(n int) {
		t.Helper()
		for i := range n {
			if r, _, err := d.Propose(t.Context(), putValue(t, fmt.Sprint(i%10), make([]byte, valueBytes))); err != nil || r.Err != nil {
				t.Fatal(err, r.Err)
			}
		}
	}
	write(20)
	d.logRetention.BeginSnapshotTransfer(2)
	at, _ := d.Machine().AppliedIndexAndTerm()
	write(20 * limitBytes / valueBytes)
	log := d.cfg.Log.Group(1)
	if first := log.FirstIndex(); first > at+1 {
		t.Errorf("the snapshot on its way is of index %d, and the log begins at %d", at, first)
	}
	full.Store(true)
	write(10 * limitBytes / valueBytes)
	if got, most := log.EntryBytesAfter(0), int64(6*limitBytes); got > most {
		t.Errorf("the log has %d bytes on a full volume, want at most %d", got, most)
	}
}

// Lag is also measured in bytes: a few large entries can exceed what the log retains for ordinary followers.
func TestFollowerLagIsMeasuredInBytes(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.cfg.FlushAfterEntries, d.cfg.SnapshotCatchUpEntries = 1000, 5000
	d.Start(&noPeers{}, nil)
	for i := range 40 {
		if r, _, err := d.Propose(t.Context(), putValue(t, fmt.Sprint(i), make([]byte, 1<<10))); err != nil || r.Err != nil {
			t.Fatal(err, r.Err)
		}
	}
	d.Close()
	d.logRetention.Limits.MaxCatchUpBytes = 16 << 10
	last, _ := d.Machine().AppliedIndexAndTerm()
	if d.isFollowerCaughtUp(last-30, last) || !d.isFollowerCaughtUp(last-2, last) {
		t.Error("a member that lacks 30 large entries keeps up by itself, or one that lacks two does not")
	}
}

// snapshotRejectingPeers is a transport to members that have no space for a snapshot.
type snapshotRejectingPeers struct {
	noPeers
	tries atomic.Int64
}

func (r *snapshotRejectingPeers) SendSnapshot(context.Context, *raftpb.Message, func(io.Writer) error) error {
	r.tries.Add(1)
	return errors.New("the volume has no room for a snapshot")
}

// A snapshot that a member rejected for lack of space is not resent immediately, although Raft requests it on
// every heartbeat.
func TestRejectedSnapshotBacksOff(t *testing.T) {
	d, peers := newDriver(t, memdisk.New(1), 1, 1, 2, 3), &snapshotRejectingPeers{}
	d.Start(peers, nil)
	defer d.Close()
	m := raftgroup.NewSnapshotMessage(&raftpb.Message{Type: raftpb.MsgSnap.Enum(), To: new(uint64(2))}, 1, 1, d.Machine().ConfState())
	ask := func() (failures int) {
		requested := make(chan struct{})
		d.inbox.scheduleCallback(func(*raftgroup.Group) error {
			d.startSendingSnapshot(m)
			close(requested)
			return nil
		})
		<-requested
		failures, _ = d.logRetention.SnapshotTransferStatus(2)
		return failures
	}
	for ask() == 0 {
		time.Sleep(time.Millisecond) // wait until the first snapshot has failed
	}
	start := time.Now()
	for range 100 {
		ask()
	}
	if n, took := peers.tries.Load(), time.Since(start); n > 1+int64(took/retention.MinSnapshotRetryDelay) {
		t.Errorf("%d snapshots are sent in %s", n, took)
	}
}
