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
	// MinFlushInterval and MaxFlushInterval bound Config.FlushInterval. With a longer interval, the archive
	// could lag by 30 seconds.
	MinFlushInterval, MaxFlushInterval = time.Second, 20 * time.Second
	// maxPollInterval is the longest time between two recovery points. retryDelay is the delay after a
	// failure.
	momentPause, failurePause = time.Second, time.Second
	// notReadyDelay is the delay between two requests while the member cannot return all changes yet.
	waitPause = 100 * time.Millisecond
	// idleFactor limits the load on the member: after a request, the archiver waits this many times as long
	// as the request took, up to the poll interval.
	restFactor = 4
	// pollTargetBytes is the amount of new changes at which the archiver polls early. A busy member reads
	// changes twice as fast while they are still in the CPU cache.
	freshBytes = 512 << 10
	// uploadTimeout limits the upload of a segment, and shutdownTimeout the upload of the final segment.
	storeTimeout, stopTimeout = 2 * time.Minute, 20 * time.Second
	// segmentBytes is the size of the buffered records at which a segment is flushed before the interval has
	// elapsed.
	segmentBytes = 8 << 20
	// A new base snapshot starts early when a generation exceeds both maxGenerationFactor times the size of
	// its base snapshot and minGenerationBytes. Restore time therefore depends on the data size, not on the
	// write rate.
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

// progress is the archiver state that each segment header records, so that the archiver can resume after that
// segment.
type progress struct {
	ClusterID uint64 `json:"clusterID,string"`
	// HistoryStart is when the archiver last detected that the cluster was restored, or zero if it never did.
	// DataSince is ChangesResponse.DataSince of the member that was read last.
	HistoryBegan time.Time `json:"historyBegan,omitzero"`
	DataSince    int64     `json:"dataSince,omitempty"`
	// ArchivedMillis is the total time that the archive has covered since its creation. It is monotonic, and
	// excludes outages of the archiver and clock jumps.
	ArchivedMillis int64 `json:"archivedMillis"`
	// GenerationStart is when the latest base snapshot started. BaseBytes is the size of the records from
	// then until the base snapshot was complete, or 0 while it is incomplete. GenerationBytes is the size of
	// all records since GenerationStart.
	RoundBegan time.Time `json:"roundBegan"`
	CopyBytes  int64     `json:"copyBytes"`
	RoundBytes int64     `json:"roundBytes"`
	// Until is the time of the newest recovery point, and Revision the default keyspace's revision at that
	// point.
	Until    time.Time `json:"until,omitzero"`
	Revision int64     `json:"revision"`
	Gaps     int64     `json:"gaps"`
	LastGap  time.Time `json:"lastGap,omitzero"`
}

// Archiver continuously writes the changes of a cluster, or of a single keyspace, to a change archive.
type Archiver struct {
	o       Config
	archive Archive
	// now, pollInterval and segmentsPerPack are fields so that tests can override them.
	now          func() time.Time
	pause        time.Duration
	packSegments int
	caller       uint64

	// The fields from here to mu are owned by the goroutine that calls Run.

	cursor changefeed.Cursor
	progress
	// open describes the segment being built, and records holds its buffered records.
	open    segment
	records []byte
	// changed is the set of keyspaces, by origin, that appear in the buffered records.
	changed map[uint32]bool
	// pack collects the segments that were uploaded since the last pack.
	pack pack
	// sinceCheckpointBytes is the total size of the segments uploaded since the last checkpoint.
	sinceCheckpointBytes int
	// lastRecordAt is the time of the last record. flushAt is when the open segment must be flushed.
	last, storeAt time.Time
	pace          pace
	// pruneNow wakes the pruning goroutine. replaced sends it the segments that a pack has replaced, for
	// deletion.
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

// Run archives changes until ctx is canceled, and then flushes the buffered records. Failures of the members
// or the destination are retried indefinitely.
func (f *Archiver) Run(ctx context.Context) error {
	if err := f.retry(ctx, f.resume); err != nil {
		return nil // canceled before anything was read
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
			f.fail("read changes from the cluster", err)
		}
		if len(f.records) >= segmentBytes || !f.now().Add(pause).Before(f.storeAt) {
			_ = f.retry(ctx, f.store) // fails only if ctx is canceled
		}
		sleep(ctx, pause)
	}
	f.o.Source.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer cancel()
	return f.store(ctx)
}

// retry calls a destination operation until it succeeds or ctx is canceled.
func (f *Archiver) retry(ctx context.Context, try func(context.Context) error) error {
	for {
		err := try(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		f.fail("access the destination", err)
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

// beginGeneration flushes the buffered data and makes the next segment start a base snapshot.
func (f *Archiver) beginRound(ctx context.Context) {
	if f.retry(ctx, f.store) != nil || f.retry(ctx, f.storePack) != nil {
		return
	}
	if f.last.Sub(f.now()) > wrongClock {
		f.o.Logger.Warn("the clock is or was wrong; some recovery points in the archive are in the future", "until", f.last)
		f.open.parent, f.last = 0, time.Time{}
	}
	if f.leaveRound() {
		f.noteGap("archived segments are missing")
		f.open.parent = 0
	}
	f.open.full = true
	f.cursor.BeginCopy()
}

// isNewHistory reports whether the cluster may have been restored since the last record. The cluster ID alone
// cannot show this, because it stays the same when a new cluster is forced or the same backup is restored
// twice. In those cases, the cluster's data is younger than the last record.
func (f *Archiver) isOtherHistory(at time.Time, r *metastorepb.ChangesResponse) bool {
	return r.ClusterId != f.cursor.ClusterID ||
		f.cursor.Len() > 0 && r.DataSince != 0 && r.DataSince != f.DataSince && r.DataAgeMillis <= at.Sub(f.last).Milliseconds()
}

// beginHistory discards all change feed positions and starts a generation that has no parent.
func (f *Archiver) beginHistory(ctx context.Context, at time.Time, clusterID uint64) {
	if f.beginRound(ctx); ctx.Err() != nil {
		return
	}
	if f.cursor.Len() > 0 {
		f.HistoryBegan = at
	}
	if clusterID == f.cursor.ClusterID {
		f.noteGap("the cluster was restored or a new cluster was forced, with the same cluster ID")
	}
	f.o.Logger.Info("starting a new history", "cluster-id", fmt.Sprintf("%x", clusterID))
	f.cursor, f.open.parent = changefeed.Cursor{ClusterID: clusterID}, 0
}

// poll requests the next changes, appends them to the open segment, and returns the delay before the next
// request.
func (f *Archiver) read(ctx context.Context) (pause time.Duration, err error) {
	began := f.now()
	r, err := f.o.Source.Read(ctx, f.cursor.Request(f.caller))
	if err != nil {
		return failurePause, err
	}
	f.succeeded()
	return f.accept(ctx, began, r)
}

// handleResponse processes the response to a request that was sent at start, and returns the delay before the
// next request.
func (f *Archiver) accept(ctx context.Context, began time.Time, r *metastorepb.ChangesResponse) (pause time.Duration, err error) {
	// Round up, so that every change in the response was written before this time.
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

// pollRate estimates the write rate from the time of the last recovery point and the total record size at
// that time.
type pace struct {
	at    time.Time
	bytes int64
}

// next records a new recovery point and returns how long pollTargetBytes of changes take to accumulate at the
// current rate.
func (p *pace) next(at time.Time, bytes int64) time.Duration {
	took, added := min(at.Sub(p.at), time.Minute), bytes-p.bytes
	*p = pace{at, bytes}
	return took * freshBytes / time.Duration(max(added, 1))
}

// appendResponse appends a response to the open segment. Record times are strictly increasing, even if the
// clock goes backwards.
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
			f.noteGap("the next changes are no longer available from the members", "keyspace", k.Description.GetName())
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

// advanceArchivedTime adds the time since the last record to ArchivedMillis, capped at MaxPointDistance.
func (f *Archiver) countArchived(next time.Time) {
	if f.last.IsZero() {
		f.ArchivedMillis++
		return
	}
	if next.Sub(f.last) > wrongClock {
		f.o.Logger.Warn("archiving was interrupted or the clock jumped ahead; this time does not count toward --keep", "from", f.last, "until", next)
	}
	f.ArchivedMillis += min(next.Sub(f.last), MaxPointDistance).Milliseconds()
}

// recordGap logs and counts a gap in the archive, and publishes it in the status immediately.
func (f *Archiver) noteGap(why string, args ...any) {
	f.o.Logger.Warn("gap in the change archive, starting a new base snapshot: "+why, args...)
	f.Gaps, f.LastGap = f.Gaps+1, f.now().UTC().Truncate(time.Millisecond)
	f.changeStatus(func(s *ArchiverStatus) { s.Gaps, s.LastGap, s.Whole = f.Gaps, f.LastGap, false })
}
