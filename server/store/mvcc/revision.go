package mvcc

import (
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

const (
	keyspacePrefixLen   = 4
	encodedRevisionLen  = 8 + 1 + 8
	rowKeyLen           = keyspacePrefixLen + encodedRevisionLen
	mainSubRevSeparator = '_'
	tombstoneSuffix     = 't'
)

// appendRowKey appends the engine key of a revision.
func appendRowKey(dst []byte, prefix engine.KeyPrefix, at keyindex.Revision) []byte {
	dst = appendRevisionPrefix(dst, prefix, at.Main)
	dst = append(dst, mainSubRevSeparator)
	dst = binary.BigEndian.AppendUint64(dst, uint64(at.Sub))
	if at.Tombstone {
		dst = append(dst, tombstoneSuffix)
	}
	return dst
}

// appendRevisionPrefix appends the prefix shared by all engine keys of a main revision. A scan from that
// revision starts there.
func appendRevisionPrefix(dst []byte, prefix engine.KeyPrefix, main int64) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(prefix))
	return binary.BigEndian.AppendUint64(dst, uint64(main))
}

// parseRowKey decodes an engine key.
func parseRowKey(key []byte) (keyindex.Revision, error) {
	tombstone := len(key) == rowKeyLen+1 && key[rowKeyLen] == tombstoneSuffix
	validLength := len(key) == rowKeyLen || tombstone
	if !validLength || key[keyspacePrefixLen+8] != mainSubRevSeparator {
		return keyindex.Revision{}, fmt.Errorf("mvcc: malformed row key %x: %w", key, engine.ErrCorrupt)
	}
	main := int64(binary.BigEndian.Uint64(key[keyspacePrefixLen:]))
	sub := binary.BigEndian.Uint64(key[keyspacePrefixLen+9:])
	if main < 0 || sub > keyindex.MaxSubRevision {
		return keyindex.Revision{}, fmt.Errorf("mvcc: row key %x is out of bounds: %w", key, engine.ErrCorrupt)
	}
	return keyindex.Revision{Main: main, Sub: uint32(sub), Tombstone: tombstone}, nil
}
