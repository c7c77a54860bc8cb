package mvcc

import (
	"fmt"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc/keyindex"
)

// Revision identifies one change of one key.
type Revision = keyindex.Revision

// ScanChanges calls fn for each stored row, in revision order, until fn returns false. The scan starts at
// from and ends with the main revision to. A row is valid only during the call. ScanChanges returns the last
// revision available for reading, which is lower than requested if a large delete still has tombstones to
// write.
//
// Unlike History, it also reads compacted revisions as long as their rows still exist; see OldestRetainedRev.
// Otherwise it returns ErrCompacted, and the caller must discard what fn received.
func (s *Store) ScanChanges(from Revision, to int64, fn func(at Revision, row []byte) (more bool)) (last int64, err error) {
	to = min(to, s.Rev())
	if pendingRev := s.firstPendingDeleteRev(from.Main); pendingRev != 0 {
		to = min(to, pendingRev-1)
	}
	if from.Main <= to && from.Main >= s.OldestRetainedRev() {
		from.Tombstone = false
		err = s.engine.Scan(engine.RevisionsSpace, appendRowKey(nil, s.prefix, from),
			appendRevisionPrefix(nil, s.prefix, to+1), func(key, row []byte) (bool, error) {
				at, err := parseRowKey(key)
				return err == nil && fn(at, row), err
			})
	}
	if s.IsRetired() {
		return 0, ErrRetired
	}
	if err != nil {
		return 0, fmt.Errorf("scan revisions from %d: %w", from.Main, err)
	}
	// A compaction raises OldestRetainedRev before it removes any row, so checking after the scan detects
	// missing rows.
	if from.Main < s.OldestRetainedRev() {
		return 0, ErrCompacted
	}
	return to, nil
}

// OldestRetainedRev returns the oldest revision whose rows are guaranteed to exist. It is lower than
// CompactRev from the time a compaction is applied until CompactStep starts working on it.
func (s *Store) OldestRetainedRev() int64 { return s.oldestRetainedRev.Load() }
