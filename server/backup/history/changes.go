package history

import "context"

// Entry is a line of a key's history: a version, or a gap.
type Entry struct {
	Version
	// Existed is true for the version that the key had at the start.
	Existed bool
	Gap     *Gap
}

// Changes returns the history that q selects. With q.KeepValues, it keeps only the values at valueRevision.
func Changes(ctx context.Context, s Source, q Query, valueRevision int64) ([]Entry, Coverage, error) {
	l := &entryList{valueRevision: valueRevision}
	c, err := s.Scan(ctx, q, l)
	return l.entries, c, err
}

type entryList struct {
	valueRevision int64
	entries       []Entry
}

func (l *entryList) Existing(v Version) { l.add(Entry{Version: v, Existed: true}) }
func (l *entryList) Changed(v Version)  { l.add(Entry{Version: v}) }
func (l *entryList) Gap(g Gap)          { l.add(Entry{Gap: &g}) }
func (l *entryList) ReachedUntil() bool { return false }

func (l *entryList) add(e Entry) {
	if e.Revision != l.valueRevision {
		e.Value = nil
	}
	l.entries = append(l.entries, e)
}
