package mvcc

import (
	"encoding/binary"
	"fmt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

const (
	prefixLen       = 4
	revisionLen     = 8 + 1 + 8
	rowKeyLen       = prefixLen + revisionLen
	separator       = '_'
	tombstoneSuffix = 't'
)

// appendRowKey appends the engine key of a revision.
func appendRowKey(dst []byte, prefix engine.Prefix, at keyindex.Revision) []byte {
	dst = appendRevisionPrefix(dst, prefix, at.Main)
	dst = append(dst, separator)
	dst = binary.BigEndian.AppendUint64(dst, uint64(at.Sub))
	if at.Tombstone {
		dst = append(dst, tombstoneSuffix)
	}
	return dst
}

// appendRevisionPrefix appends the prefix shared by all engine keys of a main revision. A scan from that
// revision starts there.
func appendRevisionPrefix(dst []byte, prefix engine.Prefix, main int64) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(prefix))
	return binary.BigEndian.AppendUint64(dst, uint64(main))
}

// parseRowKey decodes an engine key.
func parseRowKey(key []byte) (keyindex.Revision, error) {
	tombstone := len(key) == rowKeyLen+1 && key[rowKeyLen] == tombstoneSuffix
	if len(key) != rowKeyLen && !tombstone || key[prefixLen+8] != separator {
		return keyindex.Revision{}, fmt.Errorf("mvcc: malformed row key %x: %w", key, engine.ErrCorrupt)
	}
	main := int64(binary.BigEndian.Uint64(key[prefixLen:]))
	sub := binary.BigEndian.Uint64(key[prefixLen+9:])
	if main < 0 || sub > keyindex.MaxSub {
		return keyindex.Revision{}, fmt.Errorf("mvcc: row key %x is out of bounds: %w", key, engine.ErrCorrupt)
	}
	return keyindex.Revision{Main: main, Sub: uint32(sub), Tombstone: tombstone}, nil
}
