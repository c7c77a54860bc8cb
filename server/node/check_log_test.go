package node

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/raft/peer"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/raft/wal"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/tools/check"
)

// The survivor of a quorum loss is chosen by the term of its last entry, which differs from both the applied term
// and the current term.
func TestCheckReportsTheTermOfTheLastEntry(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	addGroups(t, nodes[0], 2)
	for _, n := range nodes {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	n := newNode(&configs[0])
	dir, err := datadir.Open(disk.OS(), configs[0].DataDir)
	if err != nil {
		t.Fatal(err)
	}
	n.attachDataDir(dir)
	if err := n.recoverOrBootstrap(t.Context(), peer.Dialer{}); err != nil {
		t.Fatal(err)
	}
	for group, term := range map[state.GroupID]uint64{1: 70, 2: 80} {
		log := raftgroup.GroupLog(n.storage.WAL, group)
		hard := log.HardState()
		hard.Term = new(term + 5)
		last := &raftpb.Entry{Index: new(log.LastIndex() + 1), Term: &term}
		err = errors.Join(err, n.storage.WAL.Append([]wal.Write{
			{GroupID: log.ID(), Entries: []*raftpb.Entry{last}, HardState: hard},
		}))
	}
	if err := errors.Join(err, n.storage.Close()); err != nil {
		t.Fatal(err)
	}
	r, err := check.Run(check.Options{DataDir: configs[0].DataDir})
	if err != nil || r.LastTerm != 70 || r.OtherRaftGroups[0].LastTerm != 80 {
		t.Errorf("the report is %+v, %v", r, err)
	}
}
