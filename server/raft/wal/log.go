package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"metastore.io/metastore/server/sys/disk"
)

const (
	defaultSegmentSizeBytes = 64 << 20
	defaultCacheBytes       = 4 << 20
	minSegmentSizeBytes     = 4 << 10
	// maxIdleBufferBytes is the largest encoding buffer that is kept between appends.
	maxIdleBufferBytes = 4 << 20
)

var errClosed = errors.New("raft log is closed")

// Options configure Open.
type Options struct {
	FS               disk.FS
	Dir              string       // the log's own folder; made if it is missing
	SegmentSizeBytes int64        // 0: 64 MiB; at least 4 KiB
	CacheBytes       int64        // memory for the newest entries of each group; 0: 4 MiB
	Logger           *slog.Logger // nil: none
	Rand             io.Reader    // the source of a new log's salt; nil: crypto/rand
	Observer         Observer     // nil: none
}

// Observer measures the disk. Append and Close call it and wait for it.
type Observer interface {
	// Appended reports that sizeBytes were written in the time write, and then made durable in
	// the time sync.
	Appended(sizeBytes int, write, sync time.Duration)
}

type unobserved struct{}

func (unobserved) Appended(int, time.Duration, time.Duration) {}

// Write is a change to the log of one group. An Append may have several for a group.
type Write struct {
	Group GroupID
	// HardState is nil if it is unchanged. If only the commit index has changed, it is
	// not written to disk at once, unless Durable is set; see the package comment.
	HardState *raftpb.HardState
	// Durable has the commit index of HardState written to disk in any case.
	Durable bool
	// Entries have consecutive indexes. They replace the log's entries from the first
	// one's index on. The log keeps them, so the caller must not change them.
	Entries []*raftpb.Entry
	// Reset removes all entries, before Entries are added. The log then starts after
	// this position. The hard state stays.
	Reset *Position
}

// Log is an open log.
type Log struct {
	o         Options
	salt      uint32
	sizeBytes atomic.Int64

	mu     sync.Mutex // guards the fields up to the blank line; never held across I/O
	groups map[GroupID]*Group
	// compactions has the groups whose compaction readers already see, but which is not
	// written to disk yet.
	compactions []*Group
	failure     error // the first failure; the log stays unusable after it

	torn    TornTail // set by Open
	sharing sharing

	// The goroutine in Open, append or Close owns the fields below.

	segments   []*segment // live, in order and without gaps; the last is written to
	spares     []string   // paths
	nextAppend uint64     // the number of the next append
	sealed     bool       // the last append is a mark, and nothing waits to be written
	mayReclaim bool       // there may be segments that nobody needs
	buf        []byte
	changes    []change
}

// Group returns the log of a group. It is empty if the group is new.
func (l *Log) Group(id GroupID) *Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.groups[id]
	if g == nil {
		g = &Group{id: id}
		l.groups[id] = g
	}
	return g
}

// SizeBytes is the length of the live segments' files.
func (l *Log) SizeBytes() int64 { return l.sizeBytes.Load() }

// TornTail is the position of an unfinished append at the end of the log, which the
// last process had begun. Open removes it. Nothing is lost, since that Append had not
// returned.
type TornTail struct {
	File   string // "": there was none
	Offset int64
}

// TornTail returns the unfinished append that Open has removed.
func (l *Log) TornTail() TornTail { return l.torn }

// Segments returns the number of live segments. Only the goroutine that calls Append
// may call it.
func (l *Log) Segments() int { return len(l.segments) }

func (l *Log) append(writes []Write) error {
	if err := l.failed(); err != nil {
		return err
	}
	if l.needsDisk(writes) {
		if err := l.write(writes); err != nil {
			return l.fail(err)
		}
	}
	for i := range writes {
		w := &writes[i]
		if hard := hardStateOf(w.HardState); hard != (hardState{}) {
			g := l.Group(w.Group)
			g.setNewest(hard)
			g.publishHard()
			l.sealed = l.sealed && g.newest == g.recorded.hard
		}
	}
	return nil
}

// Compact removes a group's entries up to index. Readers stop seeing them at once;
// the next Append that writes to disk records the compaction and frees segments. It is
// no error if the index is already compacted. If it is beyond the last entry, the error
// is raft.ErrUnavailable.
func (l *Log) Compact(id GroupID, index uint64) error {
	if err := l.failed(); err != nil {
		return err
	}
	g := l.Group(id)
	list, err := g.compact(index)
	if list {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.compactions = append(l.compactions, g)
	}
	return err
}

// Close writes what is not on disk yet, then a mark, and closes the files. Nobody may
// use the log or its groups after that.
func (l *Log) Close() error {
	err := l.failed()
	if err == nil {
		err = l.seal()
	}
	err = errors.Join(err, l.closeFiles())
	_ = l.fail(errClosed) // the first failure counts
	return err
}

func (l *Log) closeFiles() (err error) {
	for _, s := range l.segments {
		err = errors.Join(err, s.file.Close())
	}
	l.segments = nil
	return err
}

func (l *Log) failed() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failure
}

// fail makes the log unusable, and returns its first failure.
func (l *Log) fail(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		l.failure = fmt.Errorf("raft log: %w", err)
	}
	return l.failure
}

func (l *Log) tail() *segment { return l.segments[len(l.segments)-1] }

func (l *Log) sortedGroups() []*Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	groups := make([]*Group, 0, len(l.groups))
	for _, g := range l.groups {
		groups = append(groups, g)
	}
	slices.SortFunc(groups, func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
	return groups
}

func (l *Log) takeCompactions() []*Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	groups := l.compactions
	l.compactions = nil
	return groups
}
