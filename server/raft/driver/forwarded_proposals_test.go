package driver

import (
	"bytes"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/sys/disk/memdisk"
)

// disconnectedPeers is a transport that has no connection for the first proposals.
type disconnectedPeers struct {
	noPeers
	host      *Driver
	refusals  int
	proposals chan *raftpb.Message
}

func (u *disconnectedPeers) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		switch {
		case m.GetType() != raftpb.MsgProp:
		case u.refusals > 0:
			u.refusals--
			u.host.HandleUnsentProposal(m)
		default:
			u.proposals <- m
		}
	}
}

// A follower's proposal is forwarded once the leader becomes reachable.
func TestForwardedProposalsWaitForAConnection(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2)
	u := &disconnectedPeers{host: d, refusals: 3, proposals: make(chan *raftpb.Message, 10)}
	d.Start(u, nil)
	defer d.Close()
	go func() { _, _, _ = d.Propose(t.Context(), put(t, "k")) }() // returns when the driver stops
	lead := func() {
		d.ReceiveMessage(&raftpb.Message{
			Type: raftpb.MsgHeartbeat.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: proto.Uint64(2), Commit: proto.Uint64(0),
		})
	}
	beat := time.NewTicker(5 * time.Millisecond)
	defer beat.Stop()
	for limit := time.After(10 * time.Second); ; {
		select {
		case m := <-u.proposals:
			if m.GetTo() != 2 || len(m.GetEntries()) != 1 || !bytes.Contains(m.GetEntries()[0].GetData(), []byte("k")) {
				t.Errorf("it is %v", m)
			}
			return
		case <-beat.C:
			lead()
		case <-limit:
			t.Fatal("the proposal was lost")
		}
	}
}
