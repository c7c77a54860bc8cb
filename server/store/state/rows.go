package state

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// The group's state is stored in engine.Meta. Each key is GroupID.Prefix (4 bytes), "state/" and one of:
//
//	"applied"                               index (8 B) | term (8 B) | revision (8 B)
//	"cluster"                               cluster ID (8 B)
//	"version"                               cluster version, text
//	"downgrade"                             downgrade target version, text
//	"level"                                 feature level (4 B); absent for FirstLevel
//	"member/"  | ID (8 B)                   see appendMember
//	"removed/" | ID (8 B)                   empty
//	"leaving/" | ID (8 B)                   empty: the member is being removed
//	"group/"   | ID (8 B)                   GroupInfo: a uvarint count, then ID (8 B) and flags (1 B)
//	                                        of each initial member
//	"alarm/"   | type (4 B) | member (8 B)  empty
//	"keyspace/" ...                         see catalog.go
//
// A non-default keyspace has two kinds of rows under its own prefix: "applied", for the last entry that
// changed the keyspace, and "alarm/".
//
// Each value starts with a one-byte format version. It is 1, except that "applied" has version 2; its version
// 1 lacks the revision. Integers are big endian. The Raft configuration has no row, because it is derived
// from the members.
const (
	rowVersion     = 1
	appliedVersion = 2

	rowsPrefix    = "state/"
	rowApplied    = "applied"
	rowCluster    = "cluster"
	rowVersionTag = "version"
	rowDowngrade  = "downgrade"
	rowLevel      = "level"
	rowMember     = "member/"
	rowRemoved    = "removed/"
	rowAlarm      = "alarm/"
	rowKeyspace   = "keyspace/"
	rowLeaving    = "leaving/"
	rowGroup      = "group/"
)

func rowKey(prefix engine.Prefix, name string, ids ...uint64) []byte {
	key := prefix.Append(make([]byte, 0, 4+len(rowsPrefix)+len(name)+8*len(ids)))
	key = append(append(key, rowsPrefix...), name...)
	for _, id := range ids {
		key = binary.BigEndian.AppendUint64(key, id)
	}
	return key
}

func alarmKey(prefix engine.Prefix, a alarm) []byte {
	key := binary.BigEndian.AppendUint32(rowKey(prefix, rowAlarm), uint32(a.kind))
	return binary.BigEndian.AppendUint64(key, a.member)
}

func putApplied(b *engine.Batch, prefix engine.Prefix, index, term uint64, rev int64) {
	v := append(make([]byte, 0, 1+3*8), appliedVersion)
	v = binary.BigEndian.AppendUint64(v, index)
	v = binary.BigEndian.AppendUint64(v, term)
	b.Put(engine.Meta, rowKey(prefix, rowApplied), binary.BigEndian.AppendUint64(v, uint64(rev)))
}

func putClusterID(b *engine.Batch, prefix engine.Prefix, id uint64) {
	b.Put(engine.Meta, rowKey(prefix, rowCluster), binary.BigEndian.AppendUint64([]byte{rowVersion}, id))
}

func putClusterVersion(b *engine.Batch, prefix engine.Prefix, v string) {
	b.Put(engine.Meta, rowKey(prefix, rowVersionTag), append([]byte{rowVersion}, v...))
}

func putDowngrade(b *engine.Batch, prefix engine.Prefix, target string) {
	if target == "" {
		b.Delete(engine.Meta, rowKey(prefix, rowDowngrade))
	} else {
		b.Put(engine.Meta, rowKey(prefix, rowDowngrade), append([]byte{rowVersion}, target...))
	}
}

func putMember(b *engine.Batch, prefix engine.Prefix, m Member) {
	b.Put(engine.Meta, rowKey(prefix, rowMember, m.ID), appendMember([]byte{rowVersion}, m))
}

func putRemoved(b *engine.Batch, prefix engine.Prefix, id uint64) {
	b.Delete(engine.Meta, rowKey(prefix, rowMember, id))
	b.Delete(engine.Meta, rowKey(prefix, rowLeaving, id))
	b.Put(engine.Meta, rowKey(prefix, rowRemoved, id), []byte{rowVersion})
}

func putAlarm(b *engine.Batch, prefix engine.Prefix, a alarm, on bool) {
	if on {
		b.Put(engine.Meta, alarmKey(prefix, a), []byte{rowVersion})
	} else {
		b.Delete(engine.Meta, alarmKey(prefix, a))
	}
}

// storedState is the decoded content of the state rows.
type storedState struct {
	index, term uint64
	// rev is the latest revision at appliedIndex, or 0 if it was not recorded. If the MVCC rows end before
	// rev, data has been lost.
	rev     int64
	cluster cluster
	alarms  alarms
	catalog catalogRows
}

// loadState reads all state rows under prefix. The error wraps engine.ErrCorrupt if a row cannot be decoded.
func loadState(r engine.Reader, prefix engine.Prefix) (*storedState, error) {
	if err := checkLevel(r, prefix); err != nil {
		return nil, fmt.Errorf("read state: %w", err)
	}
	s := &storedState{}
	from := rowKey(prefix, "")
	err := r.Scan(engine.Meta, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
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

// decodeRow adds one stored row. Rows arrive in key order, so the ID lists end up sorted.
func (s *storedState) decodeRow(name, value []byte) error {
	id := decoder{b: name}
	v := decoder{b: value}
	withRev := string(name) == rowApplied && len(value) > 0 && value[0] == appliedVersion
	if withRev {
		v.version(appliedVersion)
	} else {
		v.version(rowVersion)
	}
	switch {
	case string(name) == rowApplied:
		id.take(len(name))
		s.index, s.term = v.uint64(), v.uint64()
		if withRev {
			s.rev = int64(v.uint64())
		}
	case string(name) == rowCluster:
		id.take(len(name))
		s.cluster.id = v.uint64()
	case string(name) == rowVersionTag:
		id.take(len(name))
		s.cluster.version = string(v.take(len(v.b)))
	case string(name) == rowDowngrade:
		id.take(len(name))
		s.cluster.downgrade = string(v.take(len(v.b)))
	case string(name) == rowLevel:
		id.take(len(name))
		s.cluster.level = Level(v.uint32())
	case bytes.HasPrefix(name, []byte(rowMember)):
		id.take(len(rowMember))
		m := v.member()
		if id.uint64() != m.ID {
			id.fail("the key does not match the stored member ID %x", m.ID)
		}
		s.cluster.members = append(s.cluster.members, m)
	case bytes.HasPrefix(name, []byte(rowRemoved)):
		id.take(len(rowRemoved))
		s.cluster.removed = append(s.cluster.removed, id.uint64())
	case bytes.HasPrefix(name, []byte(rowLeaving)):
		id.take(len(rowLeaving))
		s.cluster.leaving = append(s.cluster.leaving, id.uint64())
	case bytes.HasPrefix(name, []byte(rowGroup)):
		id.take(len(rowGroup))
		s.cluster.groups = append(s.cluster.groups, v.group(id.uint64()))
	case bytes.HasPrefix(name, []byte(rowAlarm)):
		id.take(len(rowAlarm))
		a := alarm{kind: pb.AlarmType(id.uint32())}
		a.member = id.uint64()
		s.alarms = append(s.alarms, a)
	case bytes.HasPrefix(name, []byte(rowKeyspace)):
		id.take(len(rowKeyspace))
		s.catalog.decodeRow(&id, &v)
	default:
		return fmt.Errorf("%w: unknown row name", ErrFormat)
	}
	if err := id.end(); err != nil {
		return err
	}
	return v.end()
}
