package driver

import (
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// busyLog is a WAL whose disk is stalled in another group's append.
type busyLog struct {
	Log
	hangs atomic.Bool
	goOn  chan struct{}
}

func (l *busyLog) Append(writes []wal.Write) error {
	if l.hangs.Load() {
		<-l.goOn
	}
	return l.Log.Append(writes)
}

func (l *busyLog) TryAppend(writes []wal.Write) (bool, error) {
	if l.hangs.Load() {
		return false, nil
	}
	return l.Log.TryAppend(writes)
}

// capturingPeers is a transport that passes sent messages to the test.
type capturingPeers struct {
	noPeers
	sent chan *raftpb.Message
}

func (a *capturingPeers) Send(messages []*raftpb.Message) {
	for _, m := range messages {
		a.sent <- m
	}
}

// A member responds to heartbeats, even those with a new commit index, while another group's append is
// stalled.
func TestHeartbeatsWhileAnotherGroupAppends(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1, 2)
	l := &busyLog{Log: d.cfg.Log, goOn: make(chan struct{})}
	d.cfg.Log = l
	a := &capturingPeers{sent: make(chan *raftpb.Message, 1000)}
	d.Start(a, nil)
	defer d.Close()
	defer close(l.goOn)
	ask := func(kind, want raftpb.MessageType, m *raftpb.Message) {
		t.Helper()
		m.Type, m.From, m.To, m.Term = kind.Enum(), proto.Uint64(2), proto.Uint64(1), proto.Uint64(2)
		d.ReceiveMessage(m)
		for limit := time.After(10 * time.Second); ; {
			select {
			case got := <-a.sent:
				if got.GetType() == want && got.GetTerm() == 2 {
					return
				}
			case <-limit:
				t.Fatalf("no %s", want)
			}
		}
	}
	entry := &raftpb.Entry{Index: proto.Uint64(2), Term: proto.Uint64(2)}
	ask(raftpb.MsgApp, raftpb.MsgAppResp, &raftpb.Message{
		Index: proto.Uint64(1), LogTerm: proto.Uint64(1), Entries: []*raftpb.Entry{entry}, Commit: proto.Uint64(1),
	})
	l.hangs.Store(true)
	for range 3 {
		ask(raftpb.MsgHeartbeat, raftpb.MsgHeartbeatResp, &raftpb.Message{Commit: proto.Uint64(2)})
	}
}
