package history

import (
	"context"
	"fmt"
	"time"

	"metastore.io/metastore/server/backup/pitr"
)

// Point is a position in a store's history. In a Query, either field may be zero. In a result, the time is zero
// unless the source is a change archive.
type Point struct {
	Revision int64     `json:"revision"`
	Time     time.Time `json:"time,omitzero"`
}

// IsSet reports whether p differs from the zero value.
func (p Point) IsSet() bool { return p.Revision != 0 || !p.Time.IsZero() }

func (p Point) String() string {
	if p.Time.IsZero() {
		return fmt.Sprint("revision ", p.Revision)
	}
	return fmt.Sprintf("revision %d (%s)", p.Revision, p.Time.Format(pitr.TargetTimeFormat))
}

// Version is a put or the deletion of a key.
type Version struct {
	Key string
	// Point has a time if the source saw the change at most pitr.MaxRecoveryPointLag after it happened.
	Point
	Deleted   bool
	SizeBytes int
	Lease     int64
	// Value is set only with Query.KeepValues.
	Value []byte
	// InGap is true if the change was inferred from the states around a gap. The revision of a deletion is then that
	// of the gap's end.
	InGap bool
	// checksum tells apart two puts that have the same revision in the histories before and after a restore.
	checksum uint32
}

func (v Version) isSameAs(other Version) bool {
	return v.Revision == other.Revision && v.checksum == other.checksum
}

// Gap is a part of the history whose changes the source lacks.
type Gap struct {
	From Point `json:"from"`
	// To is zero if the source does not continue.
	To Point `json:"to,omitzero"`
	// Restored is true if the keyspace was restored, deleted or replaced, so that revisions may repeat.
	Restored bool `json:"restored"`
}

func (g Gap) String() string {
	switch {
	case !g.To.IsSet():
		return fmt.Sprintf("the changes after %s are missing; the live store may still have them", g.From)
	case g.Restored:
		return fmt.Sprintf("the store was restored or replaced between %s and %s", g.From, g.To)
	}
	return fmt.Sprintf("the changes between %s and %s are missing", g.From, g.To)
}

// Query selects the keys and the part of the history to read.
type Query struct {
	Selector
	// Since and Until default to the start and the end of the source. The changes at Since are not included.
	Since, Until Point
	KeepValues   bool
	// Now, if set, is the present time. A change archive that ends long before it has a gap at its end.
	Now time.Time
	// Progress, if not nil, is called often with a description of how far the scan is.
	Progress func(format string, args ...any)
}

// Report calls q.Progress, if there is one.
func (q Query) Report(format string, args ...any) {
	if q.Progress != nil {
		q.Progress(format, args...)
	}
}

// Visitor receives the history in order. After a scan has failed, all that it received must be discarded.
type Visitor interface {
	// Existing is called for each key that exists at the start.
	Existing(Version)
	Changed(Version)
	// Gap precedes the changes that are inferred from it, which end with the deletions.
	Gap(Gap)
	// ReachedUntil is called at Query.Until, and reports whether the visitor also wants the later changes.
	ReachedUntil() (keepReading bool)
}

// Coverage is the part of the history that a scan has read.
type Coverage struct {
	// Source describes the source for people.
	Source string `json:"source"`
	Start  Point  `json:"start"`
	End    Point  `json:"end"`
	// Truncated is true if the source has no changes from before Start, although the store is older.
	Truncated bool  `json:"truncated"`
	Gaps      []Gap `json:"gaps"`
	// ClusterID is that of the source's cluster at End.
	ClusterID uint64 `json:"-"`
	// IsBackup is true if the source is one copy of the store, which does not follow later changes.
	IsBackup bool `json:"-"`
}

// Source is a live store, a backup or a change archive.
type Source interface {
	// Scan fails if q.Since or q.Until is outside of the source.
	Scan(ctx context.Context, q Query, v Visitor) (Coverage, error)
}
