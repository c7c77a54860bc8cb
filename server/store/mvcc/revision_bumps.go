package mvcc

import (
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
)

// revisionBumpsKey is the key in engine.MetaSpace of a store's latest RevisionBumps, oldest first. Integers are big
// endian:
//
//	format version (1 B) | { FromRev (8 B) | ToRev (8 B) | CompactRev (8 B) }...
//
// The row needs no feature level. Older versions never decode it, but import, move and discard it with the other
// rows. They do not add to it, so the list can be incomplete, and the result of a command must not depend on it.
var revisionBumpsKey = []byte("mvcc/bumps")

const (
	revisionBumpsFormatVersion = 1
	revisionBumpBytes          = 3 * 8
	maxRevisionBumps           = 64
)

// RevisionBump records that a store skipped the revisions between FromRev and ToRev, both exclusive. A replica that
// has one of those has writes that the store has lost.
type RevisionBump struct {
	FromRev, ToRev int64
	// CompactRev is the compact revision before the bump.
	CompactRev int64
}

// RevisionBumps returns the recorded bumps, oldest first.
func (s *Store) RevisionBumps() ([]RevisionBump, error) {
	v, ok, err := s.engine.Get(engine.MetaSpace, s.prefix.NewKey(revisionBumpsKey))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", revisionBumpsKey, err)
	}
	if !ok {
		return nil, nil
	}
	if len(v)%revisionBumpBytes != 1 || v[0] != revisionBumpsFormatVersion {
		return nil, fmt.Errorf("read %s: invalid value %x: %w", revisionBumpsKey, v, engine.ErrCorrupt)
	}
	bumps := make([]RevisionBump, len(v)/revisionBumpBytes)
	_, err = binary.Decode(v[1:], binary.BigEndian, bumps)
	return bumps, err
}

// RecordBump adds to b the store's RevisionBumps, followed by one from its published revision to toRev. prefix is
// that of the store itself, or of the one that replaces it.
func (s *Store) RecordBump(b *engine.Batch, prefix engine.KeyPrefix, toRev int64) error {
	bumps, err := s.RevisionBumps()
	if err != nil {
		return err
	}
	bumps = append(bumps, RevisionBump{FromRev: s.Rev(), ToRev: toRev, CompactRev: s.CompactRev()})
	bumps = bumps[max(len(bumps)-maxRevisionBumps, 0):]
	v, err := binary.Append([]byte{revisionBumpsFormatVersion}, binary.BigEndian, bumps)
	if err != nil {
		return fmt.Errorf("encode %s: %w", revisionBumpsKey, err)
	}
	b.Put(engine.MetaSpace, prefix.NewKey(revisionBumpsKey), v)
	return nil
}
