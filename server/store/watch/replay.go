package watch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// maxRevisionGapForSharedReplay is how many revisions apart two unsynced watchers may be and still share one
	// read of the history.
	maxRevisionGapForSharedReplay = 1024
	// replayThrottleThresholdRevisions is how many revisions an unsynced watcher must be behind before its history
	// reads are throttled to leave CPU for client requests. Watchers that are less far behind catch up at
	// full speed.
	replayThrottleThresholdRevisions = 10_000
	// minReplayRateToWriteRateRatio is how many times faster than the write rate an unsynced watcher must be
	// reading revisions before its reads may be throttled. This guarantees that a throttled watcher still
	// catches up.
	minReplayRateToWriteRateRatio = 2
	// maxPendingDeleteRetriesPerInterval limits how often unsynced watchers, in total, retry a history read
	// that is blocked by an unfinished large range delete. The interval is state.PendingDeleteRetryInterval.
	// If more watchers are waiting, each one retries less often.
	maxPendingDeleteRetriesPerInterval = 100
)

// replayStep is one read of history for a group of unsynced watchers. The read runs on its own goroutine, so
// that the stream can keep serving its synced watchers. That goroutine owns the struct until it closes
// doneCh.
type replayStep struct {
	watchers       []*watcher
	historySource  HistorySource
	fromRev, toRev int64
	// unsyncedWatcherCount is the number of unsynced watchers in the hub when the step started.
	unsyncedWatcherCount int
	// releaseLargeRevisionLock releases the lock that allows one stream at a time to load a large revision.
	// It is nil if this history read does not hold the lock.
	releaseLargeRevisionLock func()
	doneCh                   chan struct{}

	// nextRev and err are the results of HistorySource.History. The events that it read are stored in each
	// watcher's replayedEvents.
	nextRev int64
	err     error
	// releaseEventMemory stops counting this history read against Options.MaxTotalReplayBytes. It is called
	// once the events have been sent or discarded.
	releaseEventMemory func()
}

// beginReplayStep starts a background read of history for some of the stream's unsynced watchers, if any are
// still behind. releaseLock is non-nil if the stream holds the lock that is required to load a large
// revision.
func (s *Stream) beginReplayStep(ctx context.Context, releaseLock func()) {
	st := s.planNextReplayStep()
	if st == nil {
		if releaseLock != nil {
			releaseLock()
		}
		return
	}
	st.releaseLargeRevisionLock = releaseLock
	st.doneCh = make(chan struct{})
	st.releaseEventMemory = func() {}
	s.runningReplayStep = st
	pacer := s.pacerForReplayStep(st)
	go func() {
		defer close(st.doneCh)
		_ = pacer.Pause(ctx) // Run returns the context's error
		s.runReplayStep(ctx, st)
	}()
}

// planNextReplayStep selects the watchers for the next history read: the first unsynced watcher in the queue,
// and others that are about as far behind. It returns nil if there is nothing to read. Single-key watchers
// are not grouped with range watchers, so that a large revision in the range cannot delay them.
//
// Watchers that have caught up are marked as synced. This happens under the mutex that Publish holds, so they
// cannot miss an event.
func (s *Stream) planNextReplayStep() *replayStep {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.replaySuspended {
		return nil
	}
	var group []*watcher
	rest := s.unsyncedWatchers[:0]
	for _, w := range s.unsyncedWatchers {
		switch {
		case w.state != stateUnsynced:
		case h.hasCaughtUp(w):
			h.markSynced(w)
		case len(group) == 0 || w.canShareReplayWith(group[0]):
			if w.liveBuffer == nil && h.publishedRev-w.nextRev <= replayThrottleThresholdRevisions {
				h.startBufferingLiveEvents(w)
			}
			group = append(group, w)
		default:
			rest = append(rest, w)
		}
	}
	clear(s.unsyncedWatchers[len(rest):])
	s.unsyncedWatchers = rest
	if rev, ok := h.progressRevByStream[s]; ok {
		h.maybeSendProgress(s, rev)
	}
	if len(group) == 0 {
		return nil
	}
	return &replayStep{
		watchers: group, historySource: h.historySource, fromRev: group[0].nextRev, toRev: h.publishedRev,
		unsyncedWatcherCount: h.stats.UnsyncedWatcherCount,
	}
}

// canShareReplayWith reports whether w can join the replay step that starts at first's next revision.
func (w *watcher) canShareReplayWith(first *watcher) bool {
	return w.isSingleKey == first.isSingleKey && w.nextRev >= first.nextRev &&
		w.nextRev <= first.nextRev+maxRevisionGapForSharedReplay
}

// runReplayStep performs a history read, after waiting until fewer than Options.MaxHistoryReaders streams are
// reading. A read of a large revision does not count toward that limit, because only one runs at a time and
// it would block the other readers for too long.
func (s *Stream) runReplayStep(ctx context.Context, st *replayStep) {
	h := s.hub
	if st.releaseLargeRevisionLock == nil {
		release, err := s.acquireHubAndGlobalSems(ctx, h.hubHistoryReaderSem, h.sharedHubResources.historyReaderSem)
		if st.err = err; err != nil {
			return
		}
		defer release()
	}
	share := max(h.opts.MaxTotalReplayBytes/h.replayingStreamCount.Add(1), minReplayStepBytes)
	maxBytes := int(min(share, int64(h.opts.MaxReplayStepBytes)))
	large := largeRevisionThresholdBytes(share)
	if st.releaseLargeRevisionLock != nil {
		large = mvcc.NoRevisionSizeLimit
	}
	st.nextRev, st.err = st.readHistory(maxBytes, large)
	st.releaseEventMemory = func() { h.replayingStreamCount.Add(-1) }
	if st.releaseLargeRevisionLock != nil {
		expiry := time.AfterFunc(largeRevisionLockTimeout, st.releaseLargeRevisionLock)
		st.releaseEventMemory = func() {
			h.replayingStreamCount.Add(-1)
			expiry.Stop()
			st.releaseLargeRevisionLock()
		}
	}
}

// readHistory collects up to about maxBytes of the watchers' events and, like HistorySource.History, returns the
// next revision to read. It does not advance watcher.nextRev.
func (st *replayStep) readHistory(maxBytes, largeBytes int) (int64, error) {
	x := newWatcherIndex()
	ranges := make([]mvcc.KeyRange, len(st.watchers))
	for i, w := range st.watchers {
		x.add(w)
		ranges[i] = w.keyRange()
	}
	wanted := mvcc.HistoryFilter{Keys: mvcc.NewKeySet(ranges...), NeedsPrevKV: x.prevKVPredicate()}
	next, err := st.historySource.History(st.fromRev, st.toRev, maxBytes, largeBytes, wanted, func(rev int64, evs []*mvccpb.Event) error {
		r := eventBatch{eventsWithPrevKV: evs}
		for i, ev := range evs {
			x.forEachGroupOnKey(ev.Kv.Key, func(g *watcherGroup) {
				for w := range g.watchers {
					if rev >= w.nextRev && !w.excludesEvent(ev) {
						w.replayedEvents = append(w.replayedEvents, r.allEventsForWatcher(w)[i])
					}
				}
			})
		}
		return nil
	})
	if err == nil && next <= st.fromRev {
		return 0, fmt.Errorf("watch: reading history from revision %d made no progress", st.fromRev)
	}
	return next, err
}

// waitAndDiscardReplayStep waits for the history read in progress, if there is one, and discards its events. The
// stream must be closed.
func (s *Stream) waitAndDiscardReplayStep() {
	if s.runningReplayStep != nil {
		<-s.runningReplayStep.doneCh
		s.runningReplayStep.releaseEventMemory()
	}
}

// finishReplayStep sends the events that a completed history read has collected, and puts its watchers back
// in the queue of unsynced watchers.
func (s *Stream) finishReplayStep(ctx context.Context, c *streamTimers, send func(Response) error) error {
	st := s.runningReplayStep
	s.runningReplayStep = nil
	defer st.releaseEventMemory()
	// If the history source was replaced or suspended during the read, the events may be incomplete and must
	// be discarded.
	replaced := !s.hub.isActiveHistorySource(st.historySource)
	if st.err != nil || replaced {
		for _, w := range st.watchers {
			w.replayedEvents = nil
		}
	}
	if errors.Is(st.err, mvcc.ErrRevisionTooLarge) && !replaced {
		// Advance the watchers to the revision that was too large to read. The read found no events for them
		// before that revision.
		for _, w := range st.watchers {
			w.nextRev = max(w.nextRev, st.nextRev)
		}
		s.unsyncedWatchers = append(s.unsyncedWatchers, s.queueForLargeRevisionLock(ctx, st.watchers, st.nextRev)...)
		return nil
	}
	s.unsyncedWatchers = append(s.unsyncedWatchers, st.watchers...)
	switch {
	case replaced:
		return nil
	case errors.Is(st.err, mvcc.ErrDeletePending), errors.Is(st.err, mvcc.ErrRetired):
		c.pauseReplay(state.PendingDeleteRetryInterval * time.Duration(1+st.unsyncedWatcherCount/maxPendingDeleteRetriesPerInterval))
		return nil
	case errors.Is(st.err, mvcc.ErrCompacted):
		return s.cancelCompactedWatchers(st, send)
	case st.err != nil:
		return fmt.Errorf("replay events from revision %d: %w", st.fromRev, st.err)
	}
	for _, w := range st.watchers {
		evs := w.replayedEvents
		w.replayedEvents = nil
		w.nextRev = max(w.nextRev, st.nextRev)
		if len(evs) == 0 {
			continue
		}
		if err := s.sendEvents(w, st.nextRev-1, []*SharedEvents{{List: evs}}, send); err != nil {
			return err
		}
	}
	return nil
}

// pacerForReplayStep returns the Pacer to call before a history read, or nil if the read must not yield to
// client requests. Yielding requires every unsynced watcher to be far behind, and to be catching up at least
// minReplayRateToWriteRateRatio times as fast as new revisions are written. The time that package pace
// guarantees is not enough for that, because a replay's work grows while it pauses.
func (s *Stream) pacerForReplayStep(st *replayStep) *pace.Pacer {
	if st.toRev-st.fromRev <= replayThrottleThresholdRevisions || st.releaseLargeRevisionLock != nil {
		return nil
	}
	pace.SignalLongTask()
	mustHurry := func(w *watcher) bool {
		return st.toRev-w.nextRev <= replayThrottleThresholdRevisions ||
			w.nextRev-w.nextRevAtReplayStart < minReplayRateToWriteRateRatio*(st.toRev-w.publishedRevAtReplayStart)
	}
	if slices.ContainsFunc(st.watchers, mustHurry) || slices.ContainsFunc(s.unsyncedWatchers, mustHurry) {
		return nil
	}
	if s.replayPacer == nil {
		s.replayPacer = pace.New()
	}
	return s.replayPacer
}

// cancelCompactedWatchers handles a history read that failed with mvcc.ErrCompacted. It cancels the watchers
// that needed the compacted revision and sends them a response with the compact revision.
func (s *Stream) cancelCompactedWatchers(st *replayStep, send func(Response) error) error {
	h := s.hub
	h.mu.Lock()
	var ended []*watcher
	for _, w := range st.watchers {
		if w.nextRev == st.fromRev && w.state == stateUnsynced {
			h.removeWatcher(w)
			s.compactedIDs = append(s.compactedIDs, w.id)
			ended = append(ended, w)
		}
	}
	if excess := len(s.compactedIDs) - maxCompactedIDs; excess > 0 {
		s.compactedIDs = slices.Clone(s.compactedIDs[excess:])
	}
	compact := st.historySource.CompactRev()
	rev := h.publishedRev
	h.mu.Unlock()
	for _, w := range ended {
		if w.isDropped {
			continue
		}
		if err := send(Response{WatchID: w.id, Revision: rev, Canceled: true, CompactRevision: compact}); err != nil {
			return err
		}
	}
	return nil
}
