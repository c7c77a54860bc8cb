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
	// MinFlushInterval and MaxFlushInterval bound ArchiverConfig.FlushInterval. With a longer interval, the
	// newest recovery point could be 30 seconds or more behind the cluster.
	MinFlushInterval, MaxFlushInterval = time.Second, 20 * time.Second
	// maxPollInterval is the longest time between two recovery points. retryDelay is the delay after a
	// failure.
	maxPollInterval, retryDelay = time.Second, time.Second
	// notReadyDelay is the delay between two requests while the member cannot return all changes yet.
	notReadyDelay = 100 * time.Millisecond
	// idleFactor limits the load on the member: after a request, the archiver waits this many times as long
	// as the request took, up to the poll interval.
	idleFactor = 4
	// pollTargetBytes is the amount of new changes at which the archiver polls early. A busy member reads
	// changes twice as fast while they are still in the CPU cache.
	pollTargetBytes = 512 << 10
	// uploadTimeout limits the upload of a segment, and shutdownTimeout the upload of the final segment.
	uploadTimeout, shutdownTimeout = 2 * time.Minute, 20 * time.Second
	// segmentBytes is the size of the buffered records at which a segment is flushed before the interval has
	// elapsed.
	segmentBytes = 8 << 20
	// A new base snapshot starts early when a generation exceeds both maxGenerationFactor times the size of
	// its base snapshot and minGenerationBytes. Restore time therefore depends on the data size, not on the
	// write rate.
	maxGenerationFactor, minGenerationBytes = 16, 4 << 30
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
	// Archive is where the changes are written. The archiver never decrypts, so it needs no age identities.
	Archive Archive
	Source  Source
	// Compression is codec.CompressionZstd or codec.CompressionNone. Segments are encrypted if there are
	// AgeRecipients.
	Compression string
	Recipients  []age.Recipient
	// FlushInterval is the time between two segment uploads, Retention the length of the recovery window, and
	// BaseSnapshotInterval the time between two base snapshots.
	FlushInterval, Retention, BaseInterval time.Duration
	Logger                                 *slog.Logger
}

// progress is the archiver state that each segment header records, so that the archiver can resume after that
// segment.
type progress struct {
	ClusterID uint64 `json:"clusterID,string"`
	// RestoreDetectedAt is when the archiver last detected that the cluster was restored, or zero if it never
	// did. DataCreatedUnixMillis is when the cluster first started after it was created or restored, as the
	// member that was read last reports it.
	HistoryStart time.Time `json:"historyBegan,omitzero"`
	DataSince    int64     `json:"dataSince,omitempty"`
	// TotalCoveredMillis is the total length of the time ranges for which the archive has had recovery points
	// since its creation. It never decreases, and excludes outages of the archiver and clock jumps.
	ArchivedMillis int64 `json:"archivedMillis"`
	// GenerationStart is when the latest base snapshot started. BaseBytes is the size of the records from
	// then until the base snapshot was complete, or 0 while it is incomplete. GenerationBytes is the size of
	// all records since GenerationStart.
	GenerationStart time.Time `json:"roundBegan"`
	BaseBytes       int64     `json:"copyBytes"`
	GenerationBytes int64     `json:"roundBytes"`
	// NewestPointTime is the time of the newest recovery point, and NewestPointRevision the default
	// keyspace's revision at that point.
	Until    time.Time `json:"until,omitzero"`
	Revision int64     `json:"revision"`
	Gaps     int64     `json:"gaps"`
	LastGap  time.Time `json:"lastGap,omitzero"`
}

// Archiver continuously writes the changes of a cluster, or of a single keyspace, to a change archive.
type Archiver struct {
	config  Config
	archive Archive
	// now, pollInterval and segmentsPerPack are fields so that tests can override them.
	now             func() time.Time
	pollInterval    time.Duration
	segmentsPerPack int
	callerID        uint64

	// The fields from here to mu are owned by the goroutine that calls Run.

	cursor changefeed.Cursor
	progress
	// openSegment describes the segment being built, and bufferedRecords holds its records.
	open    segment
	records []byte
	// changedKeyspaceOriginalIDs is the set of keyspaces that appear in bufferedRecords. A keyspace is
	// identified by the ID that it was created with, which never changes.
	changed map[uint32]bool
	// pack collects the segments that were uploaded since the last pack.
	pack pack
	// sinceCheckpointBytes is the total size of the segments uploaded since the last checkpoint.
	sinceCheckpointBytes int
	// lastRecordAt is the time of the last record. flushAt is when the open segment must be flushed.
	lastRecordAt, flushAt time.Time
	rate                  pollRate
	// pruneRequestCh wakes the pruning goroutine. replacedSegmentsCh sends it the segments that a pack has
	// replaced, for deletion.
	pruneNow chan struct{}
	replaced chan []segment

	mu     sync.Mutex
	active activeGeneration
	status ArchiverStatus
}

// NewArchiver returns an archiver for a valid configuration.
func NewArchiver(c Config) *Archiver {
	return &Archiver{
		config: c, archive: c.Archive, now: time.Now, pollInterval: maxPollInterval, segmentsPerPack: segmentsPerPack, callerID: rand.Uint64(), changed: map[uint32]bool{},
		pruneNow: make(chan struct{}, 1), replaced: make(chan []segment, maxPendingDeletions),
	}
}

// Run archives changes until ctx is canceled, and then flushes the buffered records. Failures of the members
// or the destination are retried indefinitely.
func (a *Archiver) Run(ctx context.Context) error {
	if err := a.retry(ctx, a.resume); err != nil {
		return nil // canceled before anything was read
	}
	var pruning sync.WaitGroup
	pruning.Go(func() { a.runPruning(ctx) })
	defer pruning.Wait()
	for ctx.Err() == nil {
		if a.isGenerationDue() {
			a.beginGeneration(ctx)
		}
		delay, err := a.poll(ctx)
		if err != nil && ctx.Err() == nil {
			a.reportFailure("read changes from the cluster", err)
		}
		if len(a.records) >= segmentBytes || !a.now().Add(delay).Before(a.flushAt) {
			_ = a.retry(ctx, a.flush) // fails only if ctx is canceled
		}
		sleep(ctx, delay)
	}
	a.config.Source.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), shutdownTimeout)
	defer cancel()
	return a.flush(ctx)
}

// retry calls a destination operation until it succeeds or ctx is canceled.
func (a *Archiver) retry(ctx context.Context, operation func(context.Context) error) error {
	for {
		err := operation(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		a.reportFailure("access the destination", err)
		sleep(ctx, retryDelay)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func (a *Archiver) isGenerationDue() bool {
	if a.open.startsBase && len(a.records) == 0 {
		return false
	}
	return a.currentGeneration().packMissing || a.lastRecordAt.Sub(a.now()) > maxClockSkew || a.GenerationStart.IsZero() ||
		a.BaseBytes > 0 && (a.now().Sub(a.GenerationStart) >= a.config.BaseInterval || a.GenerationBytes > max(maxGenerationFactor*a.BaseBytes, minGenerationBytes))
}

// beginGeneration flushes the buffered data and makes the next segment start a base snapshot.
func (a *Archiver) beginGeneration(ctx context.Context) {
	if a.retry(ctx, a.flush) != nil || a.retry(ctx, a.flushPack) != nil {
		return
	}
	if a.lastRecordAt.Sub(a.now()) > maxClockSkew {
		a.config.Logger.Warn("the clock is or was wrong; some recovery points in the archive are in the future", "until", a.lastRecordAt)
		a.open.parent, a.lastRecordAt = 0, time.Time{}
	}
	if a.endGeneration() {
		a.recordGap("archived segments are missing")
		a.open.parent = 0
	}
	a.open.startsBase = true
	a.cursor.BeginCopy()
}

// isNewHistory reports whether the cluster may have been restored since the last record. The cluster ID alone
// cannot show this, because it stays the same when a new cluster is forced or the same backup is restored
// twice. In those cases, the cluster's data is younger than the last record.
func (a *Archiver) isNewHistory(at time.Time, r *metastorepb.ChangesResponse) bool {
	return r.ClusterId != a.cursor.ClusterID ||
		a.cursor.Len() > 0 && r.DataSince != 0 && r.DataSince != a.DataSince && r.DataAgeMillis <= at.Sub(a.lastRecordAt).Milliseconds()
}

// beginHistory discards all change feed positions and starts a generation that has no parent.
func (a *Archiver) beginHistory(ctx context.Context, at time.Time, clusterID uint64) {
	if a.beginGeneration(ctx); ctx.Err() != nil {
		return
	}
	if a.cursor.Len() > 0 {
		a.HistoryStart = at
	}
	if clusterID == a.cursor.ClusterID {
		a.recordGap("the cluster was restored or a new cluster was forced, with the same cluster ID")
	}
	a.config.Logger.Info("starting a new history", "cluster-id", fmt.Sprintf("%x", clusterID))
	a.cursor, a.open.parent = changefeed.Cursor{ClusterID: clusterID}, 0
}

// poll requests the next changes, appends them to the open segment, and returns the delay before the next
// request.
func (a *Archiver) poll(ctx context.Context) (delay time.Duration, err error) {
	start := a.now()
	r, err := a.config.Source.Read(ctx, a.cursor.Request(a.callerID))
	if err != nil {
		return retryDelay, err
	}
	a.clearFailure()
	return a.handleResponse(ctx, start, r)
}

// handleResponse processes the response to a request that was sent at start, and returns the delay before the
// next request.
func (a *Archiver) handleResponse(ctx context.Context, start time.Time, r *metastorepb.ChangesResponse) (delay time.Duration, err error) {
	// Round up, so that every change in the response was written before this time.
	at := a.now().UTC().Truncate(time.Millisecond).Add(time.Millisecond)
	if a.isNewHistory(at, r) {
		a.beginHistory(ctx, at, r.ClusterId)
		return 0, nil
	}
	a.DataSince, r.DataSince, r.DataAgeMillis = r.DataSince, 0, 0
	if r.More && len(r.Keyspaces)+len(r.Deleted) == 0 {
		return notReadyDelay, nil
	}
	if err := a.appendResponse(at, r); err != nil {
		return retryDelay, err
	}
	switch elapsed := a.now().Sub(start); {
	case r.More:
		return 0, nil
	case a.cursor.Copying():
		return min(idleFactor*elapsed, a.pollInterval), nil
	default:
		return min(max(a.rate.next(at, a.GenerationBytes), idleFactor*elapsed), max(a.pollInterval-elapsed, 0)), nil
	}
}

// pollRate estimates the write rate from the time of the last recovery point and the total record size at
// that time.
type pollRate struct {
	at    time.Time
	bytes int64
}

// next records a new recovery point and returns how long pollTargetBytes of changes take to accumulate at the
// current rate.
func (p *pollRate) next(at time.Time, bytes int64) time.Duration {
	elapsed, added := min(at.Sub(p.at), time.Minute), bytes-p.bytes
	*p = pollRate{at, bytes}
	return elapsed * pollTargetBytes / time.Duration(max(added, 1))
}

// appendResponse appends a response to the open segment. Record times are strictly increasing, even if the
// clock goes backwards.
func (a *Archiver) appendResponse(at time.Time, r *metastorepb.ChangesResponse) error {
	if !at.After(a.lastRecordAt) {
		at = a.lastRecordAt.Add(time.Millisecond)
	}
	before, records := len(a.records), a.records
	var err error
	if before == 0 {
		records, err = a.appendCheckpoint(records, at)
	}
	if err == nil {
		records, err = appendRecord(records, at, r)
	}
	if err == nil {
		err = a.cursor.Add(r)
	}
	if err != nil {
		return err
	}
	if before == 0 {
		a.open.first, a.flushAt = at, a.now().Add(a.config.FlushInterval)
		if a.open.startsBase {
			a.GenerationStart, a.BaseBytes, a.GenerationBytes = at, 0, 0
		}
	}
	a.advanceArchivedTime(at)
	a.records, a.open.last, a.lastRecordAt = records, at, at
	a.GenerationBytes += int64(len(records) - before)
	for _, origin := range r.Deleted {
		a.changed[origin], a.open.hasBreak = true, true
	}
	for _, k := range r.Keyspaces {
		a.changed[k.Position.Origin] = true
		if k.Beginning == metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP {
			a.open.hasBreak = true
			a.recordGap("the next changes are no longer available from the members", "keyspace", k.Description.GetName())
		}
	}
	if r.More || !a.cursor.Complete() {
		return nil
	}
	a.Until, a.Revision = at, a.cursor.Get(0).Position.Revision
	if a.BaseBytes == 0 && !a.cursor.Copying() {
		a.BaseBytes, a.open.completesBase = a.GenerationBytes, true
	}
	return nil
}

// advanceArchivedTime adds the time since the last record to ArchivedMillis, capped at MaxPointDistance.
func (a *Archiver) advanceArchivedTime(next time.Time) {
	if a.lastRecordAt.IsZero() {
		a.ArchivedMillis++
		return
	}
	if next.Sub(a.lastRecordAt) > maxClockSkew {
		a.config.Logger.Warn("archiving was interrupted or the clock jumped ahead; this time does not count toward --keep", "from", a.lastRecordAt, "until", next)
	}
	a.ArchivedMillis += min(next.Sub(a.lastRecordAt), MaxPointDistance).Milliseconds()
}

// recordGap logs and counts a gap in the archive, and publishes it in the status immediately.
func (a *Archiver) recordGap(cause string, args ...any) {
	a.config.Logger.Warn("gap in the change archive, starting a new base snapshot: "+cause, args...)
	a.Gaps, a.LastGap = a.Gaps+1, a.now().UTC().Truncate(time.Millisecond)
	a.updateStatus(func(s *ArchiverStatus) { s.Gaps, s.LastGap, s.BaseComplete = a.Gaps, a.LastGap, false })
}
