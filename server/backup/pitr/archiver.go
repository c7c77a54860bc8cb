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
	// maxPollInterval is the longest time between two requests for changes, and so between two recovery
	// points. failureRetryDelay is the delay before a failed request or upload is retried.
	maxPollInterval, failureRetryDelay = time.Second, time.Second
	// memberNotReadyDelay is the delay before the archiver polls again after a member has responded that it
	// has more changes but cannot return any yet.
	memberNotReadyDelay = 100 * time.Millisecond
	// pollDelayToLatencyRatio limits the load on the member. After each request, the archiver sleeps for this
	// multiple of the request's latency, but no longer than the poll interval.
	pollDelayToLatencyRatio = 4
	// targetBytesPerPoll is how many bytes of changes the archiver aims to fetch per request. Under heavy
	// write load, the archiver shortens its poll interval to stay near this size. A member serves such small,
	// recent batches twice as fast, because they are still in its CPU cache.
	targetBytesPerPoll = 512 << 10
	// segmentUploadTimeout limits the upload of a segment. finalUploadTimeout limits the last upload, when
	// the archiver shuts down.
	segmentUploadTimeout, finalUploadTimeout = 2 * time.Minute, 20 * time.Second
	// segmentFlushThresholdBytes is the amount of buffered changes at which the archiver uploads them without
	// waiting for FlushInterval to elapse.
	segmentFlushThresholdBytes = 8 << 20
	// These constants trigger a base snapshot (a full copy of all keys) ahead of schedule. That happens when
	// the data archived since the last base snapshot began exceeds both of these limits:
	//
	//   - maxChangesToBaseSizeRatio times the size of that snapshot
	//   - earlyBaseSnapshotMinBytes
	//
	// A restore replays all of that data, so the limits keep the restore time proportional to the database
	// size rather than the write rate.
	maxChangesToBaseSizeRatio, earlyBaseSnapshotMinBytes = 16, 4 << 30
)

// ChangeSource is the change feed of a cluster or of one keyspace. Only the goroutine of Archiver.Run calls it.
type ChangeSource interface {
	// Read sends one change feed request to a member. An error must carry a failure.Reason; the archiver
	// retries after any error.
	Read(context.Context, *metastorepb.ChangesRequest) (*metastorepb.ChangesResponse, error)
	// Close releases the connection, if there is one.
	Close()
}

// ArchiverConfig configures an Archiver.
type ArchiverConfig struct {
	// Archive is where the changes are written. The archiver never decrypts, so it needs no age identities.
	Archive Archive
	Source  ChangeSource
	// Compression is codec.CompressionZstd or codec.CompressionNone. Segments are encrypted if there are
	// AgeRecipients.
	Compression   string
	AgeRecipients []age.Recipient
	// FlushInterval is the time between two uploads of new changes. Retention is how far back the archive
	// must remain restorable. BaseSnapshotInterval is the time between two base snapshots (full copies of all
	// keys).
	FlushInterval, Retention, BaseSnapshotInterval time.Duration
	Logger                                         *slog.Logger
}

// archiverProgress is the part of the archiver's state that is saved in the header of every uploaded segment,
// so that a restarted archiver can resume after that segment.
type archiverProgress struct {
	ClusterID uint64 `json:"clusterID,string"`
	// RestoreDetectedAt is when the archiver last detected that the cluster had been restored, or zero if it
	// never did.
	RestoreDetectedAt time.Time `json:"historyBegan,omitzero"`
	// ClusterFirstStartUnixMillis is when the cluster first started after it was created or restored, as last
	// reported by a member. The archiver uses it to detect that the cluster was restored.
	ClusterFirstStartUnixMillis int64 `json:"dataSince,omitempty"`
	// ArchivedDurationMillis is the total time for which changes have been archived since the archive was
	// created. It excludes archiver outages and clock jumps, and never decreases.
	ArchivedDurationMillis int64 `json:"archivedMillis"`
	// BaseSnapshotStartedAt is when the latest base snapshot (a full copy of all keys) started.
	BaseSnapshotStartedAt time.Time `json:"roundBegan"`
	// BaseSnapshotBytes is the amount of data archived between the start and the completion of the latest base
	// snapshot, or 0 while that snapshot is incomplete.
	BaseSnapshotBytes int64 `json:"copyBytes"`
	// BytesSinceBaseSnapshotStart is the amount of data archived since the latest base snapshot started.
	BytesSinceBaseSnapshotStart int64 `json:"roundBytes"`
	// NewestRecoveryPointTime is the time of the newest recovery point.
	NewestRecoveryPointTime time.Time `json:"until,omitzero"`
	// NewestRecoveryPointRevision is the default keyspace's revision at the newest recovery point.
	NewestRecoveryPointRevision int64     `json:"revision"`
	GapCount                    int64     `json:"gaps"`
	LastGapAt                   time.Time `json:"lastGap,omitzero"`
}

// Archiver continuously writes the changes of a cluster, or of a single keyspace, to a change archive.
type Archiver struct {
	config  ArchiverConfig
	archive Archive
	// now, pollInterval and segmentsPerPack are fields so that tests can override them.
	now                func() time.Time
	pollInterval       time.Duration
	segmentsPerPack    int
	changeFeedClientID uint64

	// The fields from here to mu are owned by the goroutine that calls Run.

	feedCursor changefeed.Cursor
	archiverProgress
	// openSegment describes the segment that is being filled with changes and will be uploaded next.
	openSegment segmentInfo
	// bufferedRecords holds the encoded change feed responses that have not been uploaded yet.
	bufferedRecords []byte
	// changedKeyspaces is the set of keyspaces that have changes in bufferedRecords. The map key is the ID
	// that the keyspace was created with, which never changes.
	changedKeyspaces map[uint32]bool
	// pendingPack collects recently uploaded small segments, which will be merged into one object (a pack).
	pendingPack segmentPack
	// bytesSinceCheckpoint is the total size of the segments uploaded since the last checkpoint, a record
	// that lists the change feed positions of all keyspaces.
	bytesSinceCheckpoint int
	// lastRecordAt is the timestamp of the last recorded change feed response. flushDeadline is when the
	// buffered records must be uploaded.
	lastRecordAt, flushDeadline time.Time
	writeRate                   writeRateEstimator
	// pruneRequestCh wakes the goroutine that deletes expired data from the archive.
	pruneRequestCh chan struct{}
	// segmentsToDeleteCh passes small segments to the pruning goroutine for deletion, after they have been merged
	// into a larger object.
	segmentsToDeleteCh chan []segmentInfo

	mu               sync.Mutex
	activeGeneration activeGeneration
	status           ArchiverStatus
}

// NewArchiver returns an archiver for a valid configuration.
func NewArchiver(c ArchiverConfig) *Archiver {
	return &Archiver{
		config: c, archive: c.Archive, now: time.Now, pollInterval: maxPollInterval, segmentsPerPack: segmentsPerPack,
		changeFeedClientID: rand.Uint64(), changedKeyspaces: map[uint32]bool{},
		pruneRequestCh: make(chan struct{}, 1), segmentsToDeleteCh: make(chan []segmentInfo, maxPendingDeletions),
	}
}

// Run archives changes until ctx is canceled, and then flushes the buffered records. Failures of the members
// or the destination are retried indefinitely.
func (a *Archiver) Run(ctx context.Context) error {
	if err := a.retryUntilSuccess(ctx, a.resumeFromArchive); err != nil {
		return nil // ctx was canceled before any changes were read, so there is nothing to flush
	}
	var pruning sync.WaitGroup
	pruning.Go(func() { a.runPruning(ctx) })
	defer pruning.Wait()
	for ctx.Err() == nil {
		if a.needsNewGeneration() {
			a.beginGeneration(ctx)
		}
		delay, err := a.pollChanges(ctx)
		if err != nil && ctx.Err() == nil {
			a.reportFailure("read changes from the cluster", err)
		}
		if len(a.bufferedRecords) >= segmentFlushThresholdBytes || !a.now().Add(delay).Before(a.flushDeadline) {
			_ = a.retryUntilSuccess(ctx, a.flushOpenSegment) // this fails only if ctx is canceled, which ends the loop
		}
		sleepContext(ctx, delay)
	}
	a.config.Source.Close()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finalUploadTimeout)
	defer cancel()
	return a.flushOpenSegment(ctx)
}

// retryUntilSuccess calls a destination operation until it succeeds or ctx is canceled.
func (a *Archiver) retryUntilSuccess(ctx context.Context, operation func(context.Context) error) error {
	for {
		err := operation(ctx)
		if err == nil || ctx.Err() != nil {
			return err
		}
		a.reportFailure("access the destination", err)
		sleepContext(ctx, failureRetryDelay)
	}
}

func sleepContext(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func (a *Archiver) needsNewGeneration() bool {
	if a.openSegment.startsBaseSnapshot && len(a.bufferedRecords) == 0 {
		return false
	}
	if a.currentGeneration().hasMissingPack || a.lastRecordAt.Sub(a.now()) > maxClockSkew ||
		a.BaseSnapshotStartedAt.IsZero() {
		return true
	}
	if isBaseIncomplete := a.BaseSnapshotBytes <= 0; isBaseIncomplete {
		return false
	}
	return a.now().Sub(a.BaseSnapshotStartedAt) >= a.config.BaseSnapshotInterval ||
		a.BytesSinceBaseSnapshotStart > max(maxChangesToBaseSizeRatio*a.BaseSnapshotBytes, earlyBaseSnapshotMinBytes)
}

// beginGeneration starts a new generation, which is a base snapshot plus the changes after it. It uploads all
// buffered data first, so that the base snapshot starts in a new segment.
func (a *Archiver) beginGeneration(ctx context.Context) {
	if a.retryUntilSuccess(ctx, a.flushOpenSegment) != nil || a.retryUntilSuccess(ctx, a.flushPack) != nil {
		return
	}
	if a.lastRecordAt.Sub(a.now()) > maxClockSkew {
		a.config.Logger.Warn("the clock is or was wrong; some recovery points in the archive are in the future", "until", a.lastRecordAt)
		a.openSegment.parentID = 0
		a.lastRecordAt = time.Time{}
	}
	if a.endGeneration() {
		a.recordGap("archived segments are missing")
		a.openSegment.parentID = 0
	}
	a.openSegment.startsBaseSnapshot = true
	a.feedCursor.BeginBaseSnapshot()
}

// mayHaveBeenRestored reports whether the cluster may have been restored since the last archived response.
// Usually a restore changes the cluster ID. The ID stays the same after --force-new-cluster, or if the same
// backup is restored twice. To detect those cases, it also checks whether the cluster's data was created
// after the last archived response.
func (a *Archiver) mayHaveBeenRestored(at time.Time, r *metastorepb.ChangesResponse) bool {
	if r.ClusterId != a.feedCursor.ClusterID {
		return true
	}
	dataRecreated := a.feedCursor.KeyspaceCount() > 0 && r.DataSince != 0 &&
		r.DataSince != a.ClusterFirstStartUnixMillis
	return dataRecreated && r.DataAgeMillis <= at.Sub(a.lastRecordAt).Milliseconds()
}

// restartAfterClusterRestore discards all change feed positions and starts a new base snapshot. That snapshot
// is not linked to the earlier segments, because the restored cluster does not continue their history.
func (a *Archiver) restartAfterClusterRestore(ctx context.Context, at time.Time, clusterID uint64) {
	if a.beginGeneration(ctx); ctx.Err() != nil {
		return
	}
	if a.feedCursor.KeyspaceCount() > 0 {
		a.RestoreDetectedAt = at
	}
	if clusterID == a.feedCursor.ClusterID {
		a.recordGap("the cluster was restored or a new cluster was forced, with the same cluster ID")
	}
	a.config.Logger.Info("detected a new or restored cluster; archiving it from a new base snapshot", "cluster-id",
		fmt.Sprintf("%x", clusterID))
	a.feedCursor = changefeed.Cursor{ClusterID: clusterID}
	a.openSegment.parentID = 0
}

// pollChanges requests the next changes from a member, buffers them for upload, and returns the delay before
// the next request.
func (a *Archiver) pollChanges(ctx context.Context) (delay time.Duration, err error) {
	start := a.now()
	r, err := a.config.Source.Read(ctx, a.feedCursor.NextRequest(a.changeFeedClientID))
	if err != nil {
		return failureRetryDelay, err
	}
	a.clearFailure()
	return a.handleResponse(ctx, start, r)
}

// handleResponse processes a change feed response and returns the delay before the next request. The start
// argument is when the request was sent.
func (a *Archiver) handleResponse(ctx context.Context, start time.Time, r *metastorepb.ChangesResponse) (delay time.Duration, err error) {
	// Round the timestamp up to the next millisecond, so that it is later than every write in the response.
	at := a.now().UTC().Truncate(time.Millisecond).Add(time.Millisecond)
	if a.mayHaveBeenRestored(at, r) {
		a.restartAfterClusterRestore(ctx, at, r.ClusterId)
		return 0, nil
	}
	a.ClusterFirstStartUnixMillis = r.DataSince
	r.DataSince = 0
	r.DataAgeMillis = 0
	if r.More && len(r.Keyspaces)+len(r.Deleted) == 0 {
		return memberNotReadyDelay, nil
	}
	if err := a.appendResponse(at, r); err != nil {
		return failureRetryDelay, err
	}
	switch elapsed := a.now().Sub(start); {
	case r.More:
		return 0, nil
	case a.feedCursor.IsReadingBaseSnapshot():
		return min(pollDelayToLatencyRatio*elapsed, a.pollInterval), nil
	default:
		return min(max(a.writeRate.nextPollDelay(at, a.BytesSinceBaseSnapshotStart), pollDelayToLatencyRatio*elapsed),
			max(a.pollInterval-elapsed, 0)), nil
	}
}

// writeRateEstimator estimates the cluster's write rate from the number of bytes archived between two polls.
type writeRateEstimator struct {
	lastSampleAt         time.Time
	lastSampleTotalBytes int64
}

// nextPollDelay returns the estimated time until the cluster has written another targetBytesPerPoll of
// changes. It measures the write rate from the growth of bytes, the total archived size, since the previous
// call.
func (p *writeRateEstimator) nextPollDelay(at time.Time, bytes int64) time.Duration {
	elapsed := min(at.Sub(p.lastSampleAt), time.Minute)
	added := bytes - p.lastSampleTotalBytes
	*p = writeRateEstimator{at, bytes}
	return elapsed * targetBytesPerPoll / time.Duration(max(added, 1))
}

// appendResponse buffers a change feed response as a timestamped record of the next segment to be uploaded.
// The timestamps are strictly increasing, even if the clock goes backwards.
func (a *Archiver) appendResponse(at time.Time, r *metastorepb.ChangesResponse) error {
	if !at.After(a.lastRecordAt) {
		at = a.lastRecordAt.Add(time.Millisecond)
	}
	before := len(a.bufferedRecords)
	records := a.bufferedRecords
	var err error
	if before == 0 {
		records, err = a.appendCheckpointIfDue(records, at)
	}
	if err == nil {
		records, err = appendRecord(records, at, r)
	}
	if err == nil {
		err = a.feedCursor.ApplyResponse(r)
	}
	if err != nil {
		return err
	}
	if before == 0 {
		a.openSegment.firstRecordAt = at
		a.flushDeadline = a.now().Add(a.config.FlushInterval)
		if a.openSegment.startsBaseSnapshot {
			a.BaseSnapshotStartedAt = at
			a.BaseSnapshotBytes = 0
			a.BytesSinceBaseSnapshotStart = 0
		}
	}
	a.addArchivedDuration(at)
	a.bufferedRecords = records
	a.openSegment.lastRecordAt = at
	a.lastRecordAt = at
	a.BytesSinceBaseSnapshotStart += int64(len(records) - before)
	for _, origin := range r.Deleted {
		a.changedKeyspaces[origin] = true
		a.openSegment.hasGapOrKeyspaceDeletion = true
	}
	for _, k := range r.Keyspaces {
		a.changedKeyspaces[k.Position.Origin] = true
		if k.Beginning == metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP {
			a.openSegment.hasGapOrKeyspaceDeletion = true
			a.recordGap("changes that were not yet archived are no longer available from the members", "keyspace", k.Description.GetName())
		}
	}
	if r.More || !a.feedCursor.HasReceivedAllKeys() {
		return nil
	}
	a.NewestRecoveryPointTime = at
	a.NewestRecoveryPointRevision = a.feedCursor.KeyspaceByOriginalID(0).Position.Revision
	if a.BaseSnapshotBytes == 0 && !a.feedCursor.IsReadingBaseSnapshot() {
		a.BaseSnapshotBytes = a.BytesSinceBaseSnapshotStart
		a.openSegment.completesBaseSnapshot = true
	}
	return nil
}

// addArchivedDuration adds the time since the last archived response to ArchivedDurationMillis. It adds at
// most MaxRecoveryPointLag, so that an archiver outage or a clock jump is not counted as archiving time.
func (a *Archiver) addArchivedDuration(next time.Time) {
	if a.lastRecordAt.IsZero() {
		a.ArchivedDurationMillis++
		return
	}
	if next.Sub(a.lastRecordAt) > maxClockSkew {
		a.config.Logger.Warn("archiving was interrupted or the clock jumped ahead; this time does not count toward --keep",
			"from", a.lastRecordAt, "until", next)
	}
	a.ArchivedDurationMillis += min(next.Sub(a.lastRecordAt), MaxRecoveryPointLag).Milliseconds()
}

// recordGap logs and counts a gap (a period whose changes are missing from the archive), and publishes the
// new count in the status immediately.
func (a *Archiver) recordGap(cause string, args ...any) {
	a.config.Logger.Warn("gap in the change archive, starting a new base snapshot: "+cause, args...)
	a.GapCount++
	a.LastGapAt = a.now().UTC().Truncate(time.Millisecond)
	a.updateStatus(func(s *ArchiverStatus) {
		s.GapCount = a.GapCount
		s.LastGapAt = a.LastGapAt
		s.BaseSnapshotComplete = false
	})
}
