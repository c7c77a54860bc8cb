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
	defaultEntryCacheBytes  = 4 << 20
	minSegmentSizeBytes     = 4 << 10
	// maxReusedEncodeBufferBytes is the capacity of the largest encoding buffer that is reused between appends.
	maxReusedEncodeBufferBytes = 4 << 20
)

var errClosed = errors.New("raft log is closed")

// Options configure Open.
type Options struct {
	FS               disk.FS
	Dir              string       // directory of the segments; created if it is missing
	SegmentSizeBytes int64        // default 64 MiB, minimum 4 KiB; see also Log.Adapt
	PageBytes        int64        // the power of two to which appends are padded; default 4 KiB
	EntryCacheBytes  int64        // size of each group's entry cache; default 4 MiB
	Logger           *slog.Logger // optional
	SaltSource       io.Reader    // source of a new WAL's random checksum salt; default crypto/rand
	Observer         Observer     // optional
}

// Observer receives the WAL's write and fsync latencies, for metrics. Append and Close call it synchronously.
type Observer interface {
	// ObserveAppend reports the size of an append, and the durations of its write and its fsync.
	ObserveAppend(sizeBytes int, write, sync time.Duration)
}

type nopObserver struct{}

func (nopObserver) ObserveAppend(int, time.Duration, time.Duration) {}

// Write is a change to one group's log. An Append may contain several for the same group.
type Write struct {
	GroupID GroupID
	// HardState is nil if it is unchanged. If only the commit index has changed, it is not written to disk
	// immediately unless SyncCommitIndex is set; see the package documentation.
	HardState *raftpb.HardState
	// SyncCommitIndex makes Append write and sync HardState even if only its commit index has changed.
	SyncCommitIndex bool
	// Entries must have consecutive indexes. They replace all existing entries from the index of the first
	// one on. The log keeps references to them, so the caller must not modify them.
	Entries []*raftpb.Entry
	// ResetTo, if set, removes all entries before Entries are added, and restarts the log after this
	// position. The hard state is kept.
	ResetTo *Position
}

// Log is an open WAL.
type Log struct {
	opts         Options
	checksumSalt uint32
	sizeBytes    atomic.Int64
	segmentBytes atomic.Int64 // the size at which a new segment is started; see Adapt
	spares       sparePool
	syncCount    atomic.Uint64

	mu         sync.Mutex // guards the next three fields; never held across I/O
	groupsByID map[GroupID]*Group
	// groupsWithPendingCompaction lists the groups with a compaction that is visible to readers but not yet on disk.
	groupsWithPendingCompaction []*Group
	firstErr                    error // the first failure, after which the log is unusable

	tornTail    TornTail // the incomplete write that Open removed from the end of the WAL, if any
	groupCommit groupCommit

	// The fields below are owned by the goroutine that runs Open, append or Close.

	segments           []*segment // the segments in use, in order; the last one is written to
	nextAppendNumber   uint64     // sequence number of the next append; the numbering continues across segments
	endsWithSyncMark   bool       // true if everything is on disk, and the WAL ends with a synced marker record that says so
	mayReclaimSegments bool       // true if compactions or resets may have made old segments unnecessary
	encodeBuf          []byte
	recordsToWrite     []record
}

// Group returns a group's log, which is empty if the group is new.
func (l *Log) Group(id GroupID) *Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.groupsByID[id]
	if g == nil {
		g = &Group{id: id, syncCount: &l.syncCount}
		l.groupsByID[id] = g
	}
	return g
}

// syncFile and syncDir perform all fsyncs of an append, so that Group.SyncCount includes them.
func (l *Log) syncFile(s *segment) error {
	defer l.syncCount.Add(1)
	return s.file.Sync()
}

func (l *Log) syncDir() error {
	defer l.syncCount.Add(1)
	return l.opts.FS.SyncDir(l.opts.Dir)
}

// SizeBytes returns the total file size of the live segments.
func (l *Log) SizeBytes() int64 { return l.sizeBytes.Load() }

// TornTail is the position of an incomplete append that the previous process left at the end of the log, and
// that Open removed. No data is lost, because that Append never returned.
type TornTail struct {
	File   string // the segment file that held the incomplete write; empty if there was none
	Offset int64
}

// TornTail returns the incomplete append that Open removed, if any.
func (l *Log) TornTail() TornTail { return l.tornTail }

// SegmentCount returns the number of live segments. Only the goroutine that calls Append
// may call it.
func (l *Log) SegmentCount() int { return len(l.segments) }

func (l *Log) append(writes []Write) error {
	if err := l.err(); err != nil {
		return err
	}
	if l.needsDiskWrite(writes) {
		if err := l.writeAppend(writes); err != nil {
			return l.recordFailure(err)
		}
	}
	for i := range writes {
		w := &writes[i]
		if hard := hardStateFromProto(w.HardState); hard != (hardState{}) {
			g := l.Group(w.GroupID)
			g.setLatestHardState(hard)
			g.publishHardState()
			l.endsWithSyncMark = l.endsWithSyncMark && g.latestHardState == g.durableState.hardState
		}
	}
	return nil
}

// Compact removes a group's entries up to index. They disappear for readers immediately; the next Append that
// writes to disk records the compaction and reclaims segments. An index that is already compacted is ignored.
// An index beyond the last entry returns raft.ErrUnavailable.
func (l *Log) Compact(id GroupID, index uint64) error {
	if err := l.err(); err != nil {
		return err
	}
	g := l.Group(id)
	enqueue, err := g.compact(index)
	if enqueue {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.groupsWithPendingCompaction = append(l.groupsWithPendingCompaction, g)
	}
	return err
}

// Close writes everything that is not on disk yet, followed by a sync mark, and closes the files. The log and
// its groups must not be used afterwards.
func (l *Log) Close() error {
	err := l.err()
	if err == nil {
		err = l.flushAndMarkSynced()
	}
	err = errors.Join(err, l.closeFiles())
	_ = l.recordFailure(errClosed) // reject further writes with errClosed, unless the log has already failed with another error
	return err
}

func (l *Log) closeFiles() (err error) {
	for _, s := range l.segments {
		err = errors.Join(err, s.file.Close())
	}
	l.segments = nil
	return err
}

func (l *Log) err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.firstErr
}

// recordFailure makes the log reject all further writes. It returns the first error that was ever recorded,
// which is err unless the log had already failed.
func (l *Log) recordFailure(err error) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.firstErr == nil {
		l.firstErr = fmt.Errorf("raft log: %w", err)
	}
	return l.firstErr
}

func (l *Log) tailSegment() *segment { return l.segments[len(l.segments)-1] }

func (l *Log) sortedGroups() []*Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	groups := make([]*Group, 0, len(l.groupsByID))
	for _, g := range l.groupsByID {
		groups = append(groups, g)
	}
	slices.SortFunc(groups, func(a, b *Group) int { return cmp.Compare(a.id, b.id) })
	return groups
}

func (l *Log) takePendingCompactions() []*Group {
	l.mu.Lock()
	defer l.mu.Unlock()
	groups := l.groupsWithPendingCompaction
	l.groupsWithPendingCompaction = nil
	return groups
}
