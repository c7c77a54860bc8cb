package state

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// Snapshot is a point-in-time view of the state, with the Raft log position that it corresponds to. The
// caller must close it.
type Snapshot struct {
	engine.Snapshot
	// Prefix is the engine key prefix of the keyspace that the snapshot was taken of. For the default
	// keyspace, it is the Raft group's prefix.
	Prefix      engine.KeyPrefix
	Index, Term uint64
	ConfState   ConfState
	Cluster     ClusterMetadata
	// IsLoading is set if the keyspace is a replica whose rows are incomplete; see PhaseLoading.
	IsLoading bool
	// RowSizes lists the sizes of the keyspace's rows in engine.RevisionsSpace.
	RowSizes mvcc.RowSizes
}

// ClusterMetadata holds the cluster ID, members, versions and alarms recorded in a Snapshot.
type ClusterMetadata struct {
	ID      uint64
	Version string // empty if not set yet
	// DowngradeTargetVersion is the target version of an enabled downgrade, or empty.
	DowngradeTargetVersion string
	Members                []Member // sorted by ID
	RemovedMemberIDs       []uint64 // sorted in ascending order
	Alarms                 []*pb.AlarmMember
}

// Snapshot returns a view of the applied state without blocking Apply. The log position and the membership
// are read from the view itself, so they are consistent with it even while Apply continues.
func (k *Keyspace) Snapshot() (*Snapshot, error) {
	rowSizes := k.KV().RowSizes()
	view, err := k.engine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot engine: %w", err)
	}
	s, err := loadState(view, k.group.Prefix())
	if err == nil && k.id != DefaultKeyspace {
		// Omit the member list: a tenant may download a snapshot of its keyspace, but must not learn the
		// cluster's membership.
		s.cluster.members = nil
		s.cluster.removedMemberIDs = nil
		var keyspaceRows *storedState
		if keyspaceRows, err = loadState(view, k.keyPrefix); err == nil {
			s.alarms = keyspaceRows.alarms
			s.replication = keyspaceRows.replication
		}
	}
	if err != nil {
		_ = view.Close() // report the original error, not one from Close
		return nil, err
	}
	c := &s.cluster
	return &Snapshot{
		Snapshot: view, Prefix: k.keyPrefix, Index: s.appliedIndex, Term: s.appliedTerm, ConfState: c.confState(),
		IsLoading: s.replication.Phase == PhaseLoading, RowSizes: rowSizes,
		Cluster: ClusterMetadata{
			ID: c.id, Version: c.version, DowngradeTargetVersion: c.downgradeTargetVersion, Members: c.members,
			RemovedMemberIDs: c.removedMemberIDs,
			Alarms:           s.alarms.listByType(pb.AlarmType_NONE),
		},
	}, nil
}

// LogPosition is the last entry that a stored state includes, and the membership as of that entry.
type LogPosition struct {
	Index, Term uint64
	ConfState   ConfState
}

// LogPosition returns the position of the applied state. It opens no view of the engine, because RocksDB rewrites
// the newer table files whenever one is released.
func (m *Machine) LogPosition() LogPosition {
	p := m.published.Load()
	return LogPosition{p.appliedIndex, p.appliedTerm, p.cluster.confState()}
}

// ReadLogPosition returns the stored position of a Raft group without opening its state machine. It fails if
// this version cannot read the state.
func ReadLogPosition(r engine.Reader, g GroupID) (LogPosition, error) {
	s, err := loadState(r, g.Prefix())
	if err != nil {
		return LogPosition{}, err
	}
	return LogPosition{s.appliedIndex, s.appliedTerm, s.cluster.confState()}, nil
}

// ExportFiles returns the engine's files, which hold at least the entries applied before the call.
func (m *Machine) ExportFiles() (engine.FileExport, error) { return m.engine.ExportFiles() }

// Hash returns a CRC-32C of all rows of the keyspace. Like etcd, it omits the applied index, because restarts
// and elections advance that without changing any data. Members that have applied the same commands and
// finished compacting have the same hash. The error may be mvcc.ErrDeletePending; see RetryWhileDeletePending.
func (k *Keyspace) Hash() (hash uint32, err error) {
	return k.HashInSteps(func() error { return nil })
}

// rowsPerHashStep is the number of rows that HashInSteps hashes between pauses.
const rowsPerHashStep = 4096

// HashInSteps is like Hash, but calls pause between steps and aborts if it returns an error.
func (k *Keyspace) HashInSteps(pause func() error) (hash uint32, err error) {
	view, err := k.engine.Snapshot()
	if err != nil {
		return 0, fmt.Errorf("snapshot engine: %w", err)
	}
	defer func() {
		if cerr := view.Close(); err == nil && cerr != nil {
			err = fmt.Errorf("close snapshot: %w", cerr)
		}
	}()
	if err := mvcc.CheckNoPendingLargeDeletes(view, k.keyPrefix); err != nil {
		return 0, err
	}
	table := crc32.MakeTable(crc32.Castagnoli)
	prefix := k.keyPrefix.NewKey()
	applied := rowKey(k.keyPrefix, appliedIndexRowName)
	var head []byte
	rows := 0
	for s := engine.Space(0); s < engine.SpaceCount; s++ {
		err := view.Scan(s, prefix, engine.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
			if s == engine.MetaSpace && bytes.Equal(key, applied) {
				return true, nil
			}
			if rows++; rows%rowsPerHashStep == 0 {
				if err := pause(); err != nil {
					return false, err
				}
			}
			head = append(head[:0], byte(s))
			head = binary.AppendUvarint(head, uint64(len(key)))
			head = binary.AppendUvarint(head, uint64(len(value)))
			hash = crc32.Update(hash, table, head)
			hash = crc32.Update(hash, table, key)
			hash = crc32.Update(hash, table, value)
			return true, nil
		})
		if err != nil {
			return 0, fmt.Errorf("hash rows: %w", err)
		}
	}
	return hash, nil
}
