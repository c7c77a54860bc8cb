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

// Snapshot is a frozen view of the machine with the position in the log that it
// stands for. Close it.
type Snapshot struct {
	engine.Snapshot
	// Prefix is the prefix of the rows in the snapshot. They belong to the group with its
	// default keyspace, or to another keyspace.
	Prefix      engine.Prefix
	Index, Term uint64
	ConfState   ConfState
	Cluster     Cluster
}

// Cluster is what the state holds beside keys and leases, for callers that copy it
// elsewhere.
type Cluster struct {
	ID      uint64
	Version string // empty until it was set
	// Downgrade is the version to which the cluster may be downgraded; empty if it may
	// not.
	Downgrade string
	Members   []Member // sorted by ID
	Removed   []uint64 // sorted
	Alarms    []*pb.AlarmMember
}

// Snapshot freezes a view of everything applied, without making Apply wait.
// Position and membership are read from the view itself, and so belong to it
// even while Apply goes on.
func (k *Keyspace) Snapshot() (*Snapshot, error) {
	view, err := k.engine.Snapshot()
	if err != nil {
		return nil, fmt.Errorf("snapshot engine: %w", err)
	}
	s, err := load(view, k.group.Prefix())
	if err == nil && k.id != DefaultKeyspace {
		// Its clients may have the snapshot, but not know the members.
		s.cluster.members, s.cluster.removed = nil, nil
		var own *stored
		if own, err = load(view, k.prefix); err == nil {
			s.alarms = own.alarms
		}
	}
	if err != nil {
		_ = view.Close() // the first error is the one to tell
		return nil, err
	}
	c := &s.cluster
	return &Snapshot{
		Snapshot: view, Prefix: k.prefix, Index: s.index, Term: s.term, ConfState: c.confState(),
		Cluster: Cluster{
			ID: c.id, Version: c.version, Downgrade: c.downgrade, Members: c.members, Removed: c.removed,
			Alarms: s.alarms.list(pb.AlarmType_NONE),
		},
	}, nil
}

// ReadApplied returns the applied index in the rows of a group, without opening its state. It fails
// if this version cannot read the state.
func ReadApplied(r engine.Reader, g GroupID) (index uint64, err error) {
	s, err := load(r, g.Prefix())
	if err != nil {
		return 0, err
	}
	return s.index, nil
}

// Hash is a CRC32C over all rows of the keyspace but the applied index: a restart and an
// election add entries to the log that change nothing else, and etcd leaves it out as
// well. Members that applied the same commands and whose compaction is done have the
// same hash. The error may be mvcc.ErrDeleting, see RetryWhileDeleting.
func (k *Keyspace) Hash() (hash uint32, err error) {
	return k.HashInSteps(func() error { return nil })
}

// hashStepRows is how many rows a step of a hash has.
const hashStepRows = 4096

// HashInSteps is Hash with a call between steps, whose error ends the hash.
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
	if err := mvcc.CheckDeletesWritten(view, k.prefix); err != nil {
		return 0, err
	}
	table := crc32.MakeTable(crc32.Castagnoli)
	prefix, applied := k.prefix.Key(), rowKey(k.prefix, rowApplied)
	var head []byte
	rows := 0
	for s := engine.Space(0); s < engine.SpaceCount; s++ {
		err := view.Scan(s, prefix, engine.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
			if s == engine.Meta && bytes.Equal(key, applied) {
				return true, nil
			}
			if rows++; rows%hashStepRows == 0 {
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
