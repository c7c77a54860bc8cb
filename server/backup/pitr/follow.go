package pitr

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"filippo.io/age"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
)

const (
	// minEvery and maxEvery bound FollowOptions.Every. With more, the changes could be 30 seconds behind.
	MinFlushInterval, MaxFlushInterval = time.Second, 20 * time.Second
	// momentPause is the longest time between two moments, and failurePause the time between two tries.
	momentPause, failurePause = time.Second, time.Second
	// waitPause is the time between two requests while the member cannot tell all changes yet.
	waitPause = 100 * time.Millisecond
	// restFactor is how many times as long as an answer has taken the member is left alone, at least.
	restFactor = 4
	// freshBytes is how many bytes of changes are enough to ask early. While they are in the processor's cache, a busy
	// member reads them in half the time.
	freshBytes = 512 << 10
	// readTimeout is how long a member may take to answer, storeTimeout how long the destination may take for a
	// segment, and stopTimeout how long for the last one.
	storeTimeout, stopTimeout = 2 * time.Minute, 20 * time.Second
	// segmentBytes is the size of the records at which a segment is stored early.
	segmentBytes = 8 << 20
	// A new copy begins early when the changes are roundFactor times as large as the last copy, and at least
	// minRoundBytes. So the time of a restore depends on the size of the data, and not on how often they change.
	roundFactor, minRoundBytes = 16, 4 << 30
)

// Source is the change feed of a cluster or of one keyspace. Only the goroutine of Archiver.Run calls it.
type Source interface {
	// Read sends one request. A failure carries a failure.Reason, and the archiver retries it.
	Read(context.Context, *metastorepb.ChangesRequest) (*metastorepb.ChangesResponse, error)
	// Close releases the connection, if there is one.
	Close()
}

// Config configures an Archiver.
type Config struct {
	// Archive is where the changes are written. The archiver needs no identities.
	Archive Archive
	Source  Source
	// Compression is codec.Zstd or codec.None. Segments are encrypted if there are Recipients.
	Compression string
	Recipients  []age.Recipient
	// FlushInterval is the time between two segments, Retention the length of the recovery window, and
	// BaseInterval the time between two base snapshots.
	FlushInterval, Retention, BaseInterval time.Duration
	Logger                                 *slog.Logger
}

// progress is what a follower needs to go on after a segment.
type progress struct {
	ClusterID uint64 `json:"clusterID,string"`
	// HistoryBegan is when the archiver has last noticed a restore of the cluster; zero if it has not.
	// DataSince is ChangesResponse.DataSince of the member that it has last read from.
	HistoryBegan time.Time `json:"historyBegan,omitzero"`
	DataSince    int64     `json:"dataSince,omitempty"`
	// ArchivedMillis is the time that the archive has covered since it was created. It only grows, and
	// leaves out interruptions and jumps of the clock.
	ArchivedMillis int64 `json:"archivedMillis"`
	// RoundBegan is when the last copy of all keys began. CopyBytes is the size of the records until it was complete,
	// 0 before that. RoundBytes is the size of all records since it began.
	RoundBegan time.Time `json:"roundBegan"`
	CopyBytes  int64     `json:"copyBytes"`
	RoundBytes int64     `json:"roundBytes"`
	// Until is the newest moment that can be restored, and Revision the revision of the default keyspace then.
	Until    time.Time `json:"until,omitzero"`
	Revision int64     `json:"revision"`
	Gaps     int64     `json:"gaps"`
	LastGap  time.Time `json:"lastGap,omitzero"`
}

// Follower stores the changes of a cluster, or of one keyspace.
type Archiver struct {
	o       Config
	archive Archive
	// now is the clock, pause the time between two moments, and packSegments the size of a pack. Tests replace them.
	now          func() time.Time
	pause        time.Duration
	packSegments int
	caller       uint64

	// The goroutine of Run owns the fields up to mu.

	cursor changefeed.Cursor
	progress
	// open is the segment that has the records, or that will have the next one.
	open    segment
	records []byte
	// changed has the origins of the keyspaces that the records mention.
	changed map[uint32]bool
	// pack has the stored segments between the last pack and open.
	pack pack
	// sinceCheckpointBytes is the size of the segments that were stored after the last checkpoint.
	sinceCheckpointBytes int
	// last is the time of the last record, and storeAt when the open segment is due.
	last, storeAt time.Time
	pace          pace
	// pruneNow wakes the pruning goroutine, and replaced passes it the objects that a pack has replaced.
	pruneNow chan struct{}
	replaced chan []segment

	mu     sync.Mutex
	round  storedRound
	status ArchiverStatus
}

// NewArchiver returns an archiver for a valid configuration.
func NewArchiver(c Config) *Archiver {
	return &Archiver{
		o: c, archive: c.Archive, now: time.Now, pause: momentPause, packSegments: packSegments, caller: rand.Uint64(), changed: map[uint32]bool{},
		pruneNow: make(chan struct{}, 1), replaced: make(chan []segment, maxReplaced),
	}
}

// Run follows until ctx ends, and then stores what it has. When members or the destination fail, it tries again.
func (f *Archiver) Run(ctx context.Context) error {
	if err := f.retry(ctx, f.resume); err != nil {
		return nil // it has nothing to store
	}
	var pruning sync.WaitGroup
	pruning.Go(func() { f.runPruning(ctx) })
	defer pruning.Wait()
	for ctx.Err() == nil {
		if f.isRoundDue() {
			f.beginRound(ctx)
		}
		pause, err := f.read(ctx)
		if err != nil && ctx.Err() == nil {
			f.fail("read the changes", err)
		}
		if len(f.records) >= segmentBytes || !f.now().Add(pause).Before(f.storeAt) {
			_ = f.retry(ctx, f.store) // it fails only when ctx has ended
		}
		sleep(ctx, pause)
	}
	f.o.Source.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return f.store(ctx)
}

// retry calls try until it succeeds, or ctx ends.
func (f *Archiver) retry(ctx context.Context, try func(context.Context) error) error {
	for {
		err := try(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		f.fail("use the destination", err)
		sleep(ctx, failurePause)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func (f *Archiver) isRoundDue() bool {
	if f.open.full && len(f.records) == 0 {
		return false
	}
	return f.currentRound().lost || f.last.Sub(f.now()) > wrongClock || f.RoundBegan.IsZero() ||
		f.CopyBytes > 0 && (f.now().Sub(f.RoundBegan) >= f.o.BaseInterval || f.RoundBytes > max(roundFactor*f.CopyBytes, minRoundBytes))
}

// beginRound makes the next segment the first one of a base snapshot.
func (f *Archiver) beginRound(ctx context.Context) {
	if f.retry(ctx, f.store) != nil || f.retry(ctx, f.storePack) != nil {
		return
	}
	if f.last.Sub(f.now()) > wrongClock {
		f.o.Logger.Warn("the clock is or was wrong; some points in the archive lie in the future", "until", f.last)
		f.open.parent, f.last = 0, time.Time{}
	}
	if f.leaveRound() {
		f.noteGap("stored segments are missing")
		f.open.parent = 0
	}
	f.open.full = true
	f.cursor.BeginCopy()
}

// isOtherHistory reports whether the cluster may have been restored since the last record. The cluster ID does not
// always show that: it stays the same if a new cluster is forced, or the same backup is restored twice. But then the
// cluster is younger than the record.
func (f *Archiver) isOtherHistory(at time.Time, r *metastorepb.ChangesResponse) bool {
	return r.ClusterId != f.cursor.ClusterID ||
		f.cursor.Len() > 0 && r.DataSince != 0 && r.DataSince != f.DataSince && r.DataAgeMillis <= at.Sub(f.last).Milliseconds()
}

// beginHistory forgets all positions, and starts a round that builds on nothing.
func (f *Archiver) beginHistory(ctx context.Context, at time.Time, clusterID uint64) {
	if f.beginRound(ctx); ctx.Err() != nil {
		return
	}
	if f.cursor.Len() > 0 {
		f.HistoryBegan = at
	}
	if clusterID == f.cursor.ClusterID {
		f.noteGap("the cluster was restored or forced, and has kept its ID")
	}
	f.o.Logger.Info("a new history begins", "cluster-id", fmt.Sprintf("%x", clusterID))
	f.cursor, f.open.parent = changefeed.Cursor{ClusterID: clusterID}, 0
}

// read adds the next answer to the open segment, and returns how long to wait before the next one.
func (f *Archiver) read(ctx context.Context) (pause time.Duration, err error) {
	began := f.now()
	r, err := f.o.Source.Read(ctx, f.cursor.Request(f.caller))
	if err != nil {
		return failurePause, err
	}
	f.succeeded()
	return f.accept(ctx, began, r)
}

// accept is the part of read that follows the request, which was sent at began.
func (f *Archiver) accept(ctx context.Context, began time.Time, r *metastorepb.ChangesResponse) (pause time.Duration, err error) {
	// All that the response has was written before this time.
	at := f.now().UTC().Truncate(time.Millisecond).Add(time.Millisecond)
	if f.isOtherHistory(at, r) {
		f.beginHistory(ctx, at, r.ClusterId)
		return 0, nil
	}
	f.DataSince, r.DataSince, r.DataAgeMillis = r.DataSince, 0, 0
	if r.More && len(r.Keyspaces)+len(r.Deleted) == 0 {
		return waitPause, nil
	}
	if err := f.add(at, r); err != nil {
		return failurePause, err
	}
	switch took := f.now().Sub(began); {
	case r.More:
		return 0, nil
	case f.cursor.Copying():
		return min(restFactor*took, f.pause), nil
	default:
		return min(max(f.pace.next(at, f.RoundBytes), restFactor*took), max(f.pause-took, 0)), nil
	}
}

// pace has the time of the last moment, and the size of all records then.
type pace struct {
	at    time.Time
	bytes int64
}

// next takes a new moment, and returns the time in which freshBytes will come at the same rate.
func (p *pace) next(at time.Time, bytes int64) time.Duration {
	took, added := min(at.Sub(p.at), time.Minute), bytes-p.bytes
	*p = pace{at, bytes}
	return took * freshBytes / time.Duration(max(added, 1))
}

// add adds an answer to the open segment. Times never go back.
func (f *Archiver) add(at time.Time, r *metastorepb.ChangesResponse) error {
	if !at.After(f.last) {
		at = f.last.Add(time.Millisecond)
	}
	before, records := len(f.records), f.records
	var err error
	if before == 0 {
		records, err = f.appendCheckpoint(records, at)
	}
	if err == nil {
		records, err = appendRecord(records, at, r)
	}
	if err == nil {
		err = f.cursor.Add(r)
	}
	if err != nil {
		return err
	}
	if before == 0 {
		f.open.first, f.storeAt = at, f.now().Add(f.o.FlushInterval)
		if f.open.full {
			f.RoundBegan, f.CopyBytes, f.RoundBytes = at, 0, 0
		}
	}
	f.countArchived(at)
	f.records, f.open.last, f.last = records, at, at
	f.RoundBytes += int64(len(records) - before)
	for _, origin := range r.Deleted {
		f.changed[origin], f.open.breaks = true, true
	}
	for _, k := range r.Keyspaces {
		f.changed[k.Position.Origin] = true
		if k.Beginning == metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP {
			f.open.breaks = true
			f.noteGap("the members no longer have the next changes", "keyspace", k.Description.GetName())
		}
	}
	if r.More || !f.cursor.Whole() {
		return nil
	}
	f.Until, f.Revision = at, f.cursor.Get(0).Position.Revision
	if f.CopyBytes == 0 && !f.cursor.Copying() {
		f.CopyBytes, f.open.whole = f.RoundBytes, true
	}
	return nil
}

// countArchived adds the time between the last record and the next one to ArchivedMillis.
func (f *Archiver) countArchived(next time.Time) {
	if f.last.IsZero() {
		f.ArchivedMillis++
		return
	}
	if next.Sub(f.last) > wrongClock {
		f.o.Logger.Warn("archiving was interrupted, or the clock has jumped ahead; this time does not count toward --keep", "from", f.last, "until", next)
	}
	f.ArchivedMillis += min(next.Sub(f.last), MaxPointDistance).Milliseconds()
}

// noteGap counts a gap. The status tells of it at once.
func (f *Archiver) noteGap(why string, args ...any) {
	f.o.Logger.Warn("the changes have a gap, and a full copy begins: "+why, args...)
	f.Gaps, f.LastGap = f.Gaps+1, f.now().UTC().Truncate(time.Millisecond)
	f.changeStatus(func(s *ArchiverStatus) { s.Gaps, s.LastGap, s.Whole = f.Gaps, f.LastGap, false })
}
