package mvcc

import (
	"fmt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Revision is a change of a key.
type Revision = keyindex.Revision

// Changes calls fn for the rows from a change on, up to the revision to, until fn returns false. They are valid
// only during the call. It returns the last revision that it could have passed on: it stops before a large
// delete that lacks rows.
//
// Unlike History, it also reads compacted revisions as long as their rows are there, see SweptTo. Otherwise
// the error is ErrCompacted, and what fn has got must not be used.
func (s *Store) Changes(from Revision, to int64, fn func(at Revision, row []byte) (more bool)) (last int64, err error) {
	to = min(to, s.Rev())
	if lacking := s.nextDeletion(from.Main); lacking != 0 {
		to = min(to, lacking-1)
	}
	if from.Main <= to && from.Main >= s.SweptTo() {
		from.Tombstone = false
		err = s.engine.Scan(engine.Revisions, appendRowKey(nil, s.prefix, from), appendMain(nil, s.prefix, to+1), func(key, row []byte) (bool, error) {
			at, err := parseRowKey(key)
			return err == nil && fn(at, row), err
		})
	}
	if err != nil {
		return 0, fmt.Errorf("scan revisions from %d: %w", from.Main, err)
	}
	if from.Main < s.SweptTo() { // a sweep raises this before it removes anything
		return 0, ErrCompacted
	}
	return to, nil
}

// SweptTo is the oldest revision whose rows are sure to be there. It reaches CompactRev when CompactStep
// begins with that compaction.
func (s *Store) SweptTo() int64 { return s.sweptTo.Load() }
