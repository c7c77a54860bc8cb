package driver

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/sys/disk/memdisk"
)

// An admitted member never votes in a term in which it may have voted before it lost its data, even after a
// restart.
func TestAdmittedMemberNeverVotesTwice(t *testing.T) {
	for _, term := range []uint64{4, 5, 6} {
		c := newDriver(t, memdisk.New(1), 1, 1, 2, 3).cfg
		c.LastNonVotingTerm, c.Groups = 5, nil
		d, err := New(c)
		if err != nil {
			t.Fatal(err)
		}
		d.attachTransport(&noPeers{}, nil)
		d.ReceiveMessage(&raftpb.Message{
			Type: raftpb.MsgVote.Enum(), From: proto.Uint64(2), To: proto.Uint64(1), Term: &term,
			Index: proto.Uint64(9), LogTerm: proto.Uint64(3),
		})
		if err := d.stepRaft(false); err != nil {
			t.Fatal(err)
		}
		if voted := d.Status().Term == term; voted != (term > 5) {
			t.Errorf("it votes in term %d: %v", term, voted)
		}
	}
}
