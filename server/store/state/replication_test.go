package state

import (
	"errors"
	"math"
	"testing"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// These commands stay in WALs, so their encoding must never change.
func TestReplicaCommandFormats(t *testing.T) {
	changes, err := NewReplicaChangesCommand(1, ReplicaChanges{
		Leases: []lease.Lease{{ID: 2, TTLSeconds: 3}}, Events: []*mvccpb.Event{{Type: mvccpb.Event_DELETE}}, RevokedLeases: []lease.ID{4},
	})
	users, authErr := NewReplicaAuthCommand(1, true, 2, []*authpb.User{{Name: []byte("u")}}, nil)
	if err := errors.Join(err, authErr); err != nil {
		t.Fatal(err)
	}
	const z = "\x00\x00\x00\x00\x00\x00\x00"
	following := &Replication{Version: 1, Phase: PhaseFollowing, Session: 2, Source: &ReplicaSource{Endpoints: []string{"e"}, ClusterID: 3}}
	for want, c := range map[string]Command{
		z + "\x01\xff\xff\xff\xff\xff\xff\xff\xff\x01" + z + "\x02" + z + "\x03\x01\x02\x08\x01\x01" + z + "\x04": changes,
		z + "\x01" + z + "\x02\x01\x01\x03\x0a\x01u\x00":                                                          users,
		z + "\x01" + z + "\x02" + z + "\x03" + z +
			"\x04": NewReplicaDiscardCommand(1, 2, 3, 4),
		z + "\x01\x01\x01k\x01v": NewReplicaRowsCommand(1, []mvcc.Row{{Key: []byte("k"), Value: []byte("v")}}),
		z + "\x01":               NewReplicaFinishLoadCommand(1),
		z + "\x05" +
			`{"version":1,"phase":"Following","source":{"endpoints":["e"],"clusterID":3},"session":2}`: NewSetReplicationCommand(
			following, 5),
	} {
		if string(c.Body) != want {
			t.Errorf("command %d is\n%q, want\n%q", c.Kind, c.Body, want)
		}
	}
}

// A member that restarts during a load ends up with the same state as one that does not.
func TestReplicaLoadSurvivesRestarts(t *testing.T) {
	for name, opener := range testEngines() {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			steady, m := newMachine(t), openMachine(t, opener, dir)
			m.bootstrap()
			for _, c := range []Command{
				command(t, KindPut, put("old", "v")),
				NewSetReplicationCommand(&Replication{Phase: PhaseStarting, Source: &ReplicaSource{}, Session: 1}, 0),
				NewReplicaDiscardCommand(1, 0, math.MaxInt64, -1),
				NewReplicaRowsCommand(1, leasedRows(t, 0, 50, 3).RevisionRows),
				NewReplicaRowsCommand(1, leasedRows(t, 50, 49, 3).RevisionRows),
				NewReplicaFinishLoadCommand(1),
			} {
				steady.must(c)
				m.must(c)
				_, err := m.Flush()
				if err := errors.Join(err, m.Close()); err != nil {
					t.Fatal(err)
				}
				m = openMachine(t, opener, dir)
			}
			sameState(t, "restarted", m, steady)
			if old, err := m.KV().Range([]byte("old"), nil, mvcc.RangeOptions{}); err != nil || old.Count != 0 || m.KV().Rev() != 100 {
				t.Errorf("revision %d, old keys %v, %v", m.KV().Rev(), old, err)
			}
			for want, c := range map[error]Command{
				ErrReplica: command(t, KindPut, put("a", "v")), ErrStaleReplication: NewReplicaDiscardCommand(2, 0, 9, -1),
			} {
				if err := m.runAll(c).EntryResults[0].CommandResults[0].Err; !errors.Is(err, want) {
					t.Errorf("command %d returned %v, want %v", c.Kind, err, want)
				}
			}
		})
	}
}
