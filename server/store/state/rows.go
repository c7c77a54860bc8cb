package state

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// The group's state is stored in engine.MetaSpace. Each key is GroupID.Prefix (4 bytes), "state/" and one of:
//
//	"applied"                               index (8 B) | term (8 B) | revision (8 B)
//	"cluster"                               cluster ID (8 B)
//	"version"                               cluster version, text
//	"downgrade"                             downgrade target version, text
//	"level"                                 feature level (4 B); absent for FeatureLevelInitial
//	"member/"  | ID (8 B)                   see appendMember
//	"removed/" | ID (8 B)                   empty
//	"leaving/" | ID (8 B)                   empty: the member is being removed
//	"group/"   | ID (8 B)                   GroupInfo: a uvarint count, then ID (8 B) and flags (1 B)
//	                                        of each initial member
//	"alarm/"   | type (4 B) | member (8 B)  empty
//	"replication"                           Replication, as JSON; requires FeatureLevelReplicas
//	"keyspace/" ...                         see catalog.go
//
// A non-default keyspace has three kinds of rows under its own prefix: "applied", for the last entry that
// changed the keyspace, "alarm/" and "replication".
//
// Each value starts with a one-byte format version. It is 1, except that "applied" has version 2; its version
// 1 lacks the revision. Integers are big endian. The Raft configuration has no row, because it is derived
// from the members.
const (
	rowFormatVersion        = 1
	appliedRowFormatVersion = 2

	stateRowPrefix         = "state/"
	appliedIndexRowName    = "applied"
	clusterIDRowName       = "cluster"
	clusterVersionRowName  = "version"
	downgradeRowName       = "downgrade"
	featureLevelRowName    = "level"
	replicationRowName     = "replication"
	memberRowPrefix        = "member/"
	removedMemberRowPrefix = "removed/"
	alarmRowPrefix         = "alarm/"
	catalogRowPrefix       = "keyspace/"
	leavingMemberRowPrefix = "leaving/"
	groupRowPrefix         = "group/"
)

func rowKey(prefix engine.KeyPrefix, name string, ids ...uint64) []byte {
	key := prefix.AppendTo(make([]byte, 0, 4+len(stateRowPrefix)+len(name)+8*len(ids)))
	key = append(append(key, stateRowPrefix...), name...)
	for _, id := range ids {
		key = binary.BigEndian.AppendUint64(key, id)
	}
	return key
}

func alarmKey(prefix engine.KeyPrefix, a alarm) []byte {
	key := binary.BigEndian.AppendUint32(rowKey(prefix, alarmRowPrefix), uint32(a.alarmType))
	return binary.BigEndian.AppendUint64(key, a.memberID)
}

func putAppliedIndex(b *engine.Batch, prefix engine.KeyPrefix, index, term uint64, rev int64) {
	v := append(make([]byte, 0, 1+3*8), appliedRowFormatVersion)
	v = binary.BigEndian.AppendUint64(v, index)
	v = binary.BigEndian.AppendUint64(v, term)
	b.Put(engine.MetaSpace, rowKey(prefix, appliedIndexRowName), binary.BigEndian.AppendUint64(v, uint64(rev)))
}

func putClusterID(b *engine.Batch, prefix engine.KeyPrefix, id uint64) {
	b.Put(engine.MetaSpace, rowKey(prefix, clusterIDRowName), binary.BigEndian.AppendUint64([]byte{rowFormatVersion}, id))
}

func putClusterVersion(b *engine.Batch, prefix engine.KeyPrefix, v string) {
	b.Put(engine.MetaSpace, rowKey(prefix, clusterVersionRowName), append([]byte{rowFormatVersion}, v...))
}

func putDowngrade(b *engine.Batch, prefix engine.KeyPrefix, target string) {
	if target == "" {
		b.Delete(engine.MetaSpace, rowKey(prefix, downgradeRowName))
	} else {
		b.Put(engine.MetaSpace, rowKey(prefix, downgradeRowName), append([]byte{rowFormatVersion}, target...))
	}
}

func putMember(b *engine.Batch, prefix engine.KeyPrefix, m Member) {
	b.Put(engine.MetaSpace, rowKey(prefix, memberRowPrefix, m.ID), appendMember([]byte{rowFormatVersion}, m))
}

func putRemovedMember(b *engine.Batch, prefix engine.KeyPrefix, id uint64) {
	b.Delete(engine.MetaSpace, rowKey(prefix, memberRowPrefix, id))
	b.Delete(engine.MetaSpace, rowKey(prefix, leavingMemberRowPrefix, id))
	b.Put(engine.MetaSpace, rowKey(prefix, removedMemberRowPrefix, id), []byte{rowFormatVersion})
}

func putAlarm(b *engine.Batch, prefix engine.KeyPrefix, a alarm, on bool) {
	if on {
		b.Put(engine.MetaSpace, alarmKey(prefix, a), []byte{rowFormatVersion})
	} else {
		b.Delete(engine.MetaSpace, alarmKey(prefix, a))
	}
}

// storedState is the decoded metadata of a Raft group or keyspace: the rows under "state/" in
// engine.MetaSpace.
type storedState struct {
	appliedIndex, appliedTerm uint64
	// rev is the latest revision at appliedIndex, or 0 if it was not recorded. If the MVCC rows end before
	// rev, data has been lost.
	rev     int64
	cluster cluster
	alarms  alarmList
	catalog catalogRows
	// replication is never nil.
	replication *Replication
}

// loadState reads the metadata of the Raft group or keyspace with the given prefix. The error wraps
// engine.ErrCorrupt if a row cannot be decoded.
func loadState(r engine.Reader, prefix engine.KeyPrefix) (*storedState, error) {
	if err := checkStoredFeatureLevel(r, prefix); err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	s := &storedState{replication: neverReplicated}
	from := rowKey(prefix, "")
	err := r.Scan(engine.MetaSpace, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		name := key[len(from):]
		if err := s.decodeRow(name, value); err != nil {
			return false, fmt.Errorf("row %q: %w: %w", name, err, engine.ErrCorrupt)
		}
		return true, nil
	})
	if err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	slices.SortFunc(s.alarms, compareAlarms)
	return s, nil
}

// decodeRow decodes one metadata row into s. Rows arrive in key order, so the lists of members and groups end
// up sorted by ID.
func (s *storedState) decodeRow(name, value []byte) error {
	id := decoder{remaining: name}
	v := decoder{remaining: value}
	withRev := string(name) == appliedIndexRowName && len(value) > 0 && value[0] == appliedRowFormatVersion
	if withRev {
		v.expectVersion(appliedRowFormatVersion)
	} else {
		v.expectVersion(rowFormatVersion)
	}
	switch {
	case string(name) == appliedIndexRowName:
		id.readN(len(name))
		s.appliedIndex = v.readUint64()
		s.appliedTerm = v.readUint64()
		if withRev {
			s.rev = int64(v.readUint64())
		}
	case string(name) == clusterIDRowName:
		id.readN(len(name))
		s.cluster.id = v.readUint64()
	case string(name) == clusterVersionRowName:
		id.readN(len(name))
		s.cluster.version = string(v.readN(len(v.remaining)))
	case string(name) == downgradeRowName:
		id.readN(len(name))
		s.cluster.downgradeTargetVersion = string(v.readN(len(v.remaining)))
	case string(name) == featureLevelRowName:
		id.readN(len(name))
		s.cluster.storedFeatureLevel = FeatureLevel(v.readUint32())
	case string(name) == replicationRowName:
		id.readN(len(name))
		s.replication = v.readReplication()
	case bytes.HasPrefix(name, []byte(memberRowPrefix)):
		id.readN(len(memberRowPrefix))
		m := v.readMember()
		if id.readUint64() != m.ID {
			id.setError("the member ID in the row key does not match the stored member ID %x", m.ID)
		}
		s.cluster.members = append(s.cluster.members, m)
	case bytes.HasPrefix(name, []byte(removedMemberRowPrefix)):
		id.readN(len(removedMemberRowPrefix))
		s.cluster.removedMemberIDs = append(s.cluster.removedMemberIDs, id.readUint64())
	case bytes.HasPrefix(name, []byte(leavingMemberRowPrefix)):
		id.readN(len(leavingMemberRowPrefix))
		s.cluster.leavingMemberIDs = append(s.cluster.leavingMemberIDs, id.readUint64())
	case bytes.HasPrefix(name, []byte(groupRowPrefix)):
		id.readN(len(groupRowPrefix))
		s.cluster.additionalGroups = append(s.cluster.additionalGroups, v.readGroupInfo(id.readUint64()))
	case bytes.HasPrefix(name, []byte(alarmRowPrefix)):
		id.readN(len(alarmRowPrefix))
		a := alarm{alarmType: pb.AlarmType(id.readUint32())}
		a.memberID = id.readUint64()
		s.alarms = append(s.alarms, a)
	case bytes.HasPrefix(name, []byte(catalogRowPrefix)):
		id.readN(len(catalogRowPrefix))
		s.catalog.decodeRow(&id, &v)
	default:
		return fmt.Errorf("%w: the row key does not belong to any known type of metadata", ErrInvalidEncoding)
	}
	if err := id.checkFullyRead(); err != nil {
		return err
	}
	return v.checkFullyRead()
}
