package driver

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/sys/disk/memdisk"
)

// manualClock is a clock that a test sets.
type manualClock struct {
	systemRuntime
	now time.Time
}

func (c *manualClock) Now() time.Time { return c.now }

// A process that was paused for long drops the proposals that it received before the pause,
// because their clients have given up. It accepts new ones.
func TestNoOldProposalsAfterAPause(t *testing.T) {
	d, clock := newDriver(t, memdisk.New(1), 1, 1, 2, 3), &manualClock{now: time.Now()}
	d.cfg.Runtime = clock
	a := &capturingPeers{sent: make(chan *raftpb.Message, 1000)}
	m, err := d.StartManually(a, nil)
	if err != nil {
		t.Fatal(err)
	}
	receive := func(kind raftpb.MessageType, from, term uint64, entries ...*raftpb.Entry) {
		d.ReceiveMessage(&raftpb.Message{Type: kind.Enum(), From: &from, To: proto.Uint64(1), Term: &term, Entries: entries})
	}
	// turn runs one step of the raft goroutine, and returns the entries that it forwarded to the leader.
	turn := func() (data string) {
		t.Helper()
		if err := m.StepRaft(false); err != nil {
			t.Fatal(err)
		}
		for len(a.sent) > 0 {
			if m := <-a.sent; m.GetType() == raftpb.MsgProp {
				data += string(m.GetEntries()[0].GetData())
			}
		}
		return data
	}
	receive(raftpb.MsgHeartbeat, 2, 2)
	turn()
	for _, c := range []struct {
		data, want string
		later      time.Duration
	}{{"a", "a", d.cfg.TickInterval}, {"b", "", time.Minute}, {"c", "c", d.cfg.TickInterval}} {
		receive(raftpb.MsgProp, 3, 0, &raftpb.Entry{Data: []byte(c.data)})
		clock.now = clock.now.Add(c.later)
		if got := turn(); got != c.want {
			t.Errorf("%s after a proposal, %q is passed on, want %q", c.later, got, c.want)
		}
	}
	d.Close()
}
