package driver

import (
	"io"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// switchableLeader is a transport whose leader confirms reads after a delay, if that is positive.
type switchableLeader struct {
	noPeers
	to          *Driver
	isConnected atomic.Bool
	readDelay   atomic.Int64
}

func (l *switchableLeader) ConnectedSince(uint64) (since time.Time) {
	if l.isConnected.Load() {
		since = time.Now()
	}
	return since
}

func (l *switchableLeader) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		if delay := time.Duration(l.readDelay.Load()); m.GetType() == raftpb.MsgReadIndex && delay > 0 {
			resp := &raftpb.Message{Type: raftpb.MsgReadIndexResp.Enum(), From: m.To, To: m.From, Entries: m.Entries, Index: new(uint64(1))}
			time.AfterFunc(delay, func() { l.to.ReceiveMessage(resp) })
		}
	}
}

func TestServingState(t *testing.T) {
	withFakeTime(t, func(t *testing.T) {
		d := newDriver(t, memdisk.New(1), 1, 1, 2, 3)
		d.cfg.RequestTimeout = 7 * d.ElectionTimeout()
		leader := &switchableLeader{to: d}
		leader.isConnected.Store(true)
		d.Start(leader, nil)
		defer d.Close()
		expect := func(when string, electionTimeouts int, want raftgroup.ServingState) {
			t.Helper()
			time.Sleep(time.Duration(electionTimeouts) * d.ElectionTimeout())
			if got := d.Status().ServingState; got != want {
				t.Fatalf("%s, the member %s", when, got)
			}
		}
		expect("at its start", 0, raftgroup.ServingSoon)
		expect("without a leader", 2, raftgroup.CutOff)
		sendHeartbeats(t, d)
		expect("before its first read", 2, raftgroup.CatchingUp)
		leader.readDelay.Store(int64(2 * d.cfg.RequestTimeout))
		if expect("while reads would time out", 50, raftgroup.CatchingUp); !d.IsCaughtUp() {
			t.Error("no read has succeeded")
		}
		leader.readDelay.Store(int64(d.cfg.RequestTimeout / 2))
		expect("while reads are merely slow", 50, raftgroup.Serving)

		leader.isConnected.Store(false)
		if expect("while it cannot send", 2, raftgroup.CutOff); d.Status().LeaderID != 2 {
			t.Error("the member has lost its leader, although it gets heartbeats")
		}
		leader.isConnected.Store(true)
		expect("after the cut", 1, raftgroup.Serving)

		leader.readDelay.Store(0)
		snapshot, sender := io.Pipe()
		failed := make(chan error)
		go func() { failed <- d.ReceiveSnapshot(t.Context(), new(raftpb.Message), snapshot) }()
		expect("during a snapshot", 2, raftgroup.CatchingUp)
		_ = sender.Close()
		<-failed
		expect("after a snapshot has failed", 2, raftgroup.CatchingUp)
		leader.readDelay.Store(1)
		expect("once reads succeed", 1, raftgroup.Serving)
	})
}
