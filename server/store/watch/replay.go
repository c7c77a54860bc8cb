package watch

import (
	"context"
	"errors"
	"fmt"
	"time"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// maxReplayGroupRevisionSpan is how many revisions apart two unsynced watchers may be and still share one
	// read of the history.
	maxReplayGroupRevisionSpan = 1024
	// replayThrottleLagRevisions is how many revisions an unsynced watcher must be behind before its history
	// reads are throttled to leave CPU for client requests. Watchers that are less far behind catch up at
	// full speed.
	replayThrottleLagRevisions = 10_000
	// minReplayToWriteRatio ensures that throttling never prevents an unsynced watcher from catching up: its
	// history reads are throttled only while it has read at least this many revisions for each new revision
	// written.
	minReplayToWriteRatio = 2
	// maxDeletePollersPerInterval limits polling by unsynced watchers that wait for a large range delete to
	// finish writing its tombstones. Up to this many watchers retry once per
	// state.PendingDeleteRetryInterval. If there are more, each retries less often, so the total cost of
	// polling stays constant.
	maxDeletePollersPerInterval = 100
)

// replayStep is one read of history for a group of unsynced watchers. It runs on its own goroutine, so that
// the stream keeps serving its synced watchers while the step waits for the disk or for its turn to read (see
// Options.MaxHistoryReaders). That goroutine owns the step until it closes doneCh.
type replayStep struct {
	watchers       []*watcher
	historySource  HistorySource
	fromRev, toRev int64
	// unsyncedWatcherCount is the number of unsynced watchers in the hub when the step started.
	unsyncedWatcherCount int
	// releaseLargeRevisionSlot releases the semaphore that lets only one stream at a time load a large
	// revision. It is nil if the step does not hold that semaphore.
	releaseLargeRevisionSlot func()
	doneCh                   chan struct{}

	// nextRev and err are the results of HistorySource.History. The events that it read are stored in each
	// watcher's replayedEvents.
	nextRev  int64
	err      error
	duration time.Duration
	// releaseEventMemory returns the step's share of the memory budget for history reads. It is called once
	// the step's events have been sent or discarded.
	releaseEventMemory func()
}

// beginReplayStep starts a background read of history for some of the stream's unsynced watchers, if any are
// still behind. The read may load a large revision only if the stream holds the large-revision slot, which
// admits one stream at a time. releaseSlot releases that slot, and is nil if the stream does not hold it.
func (s *Stream) beginReplayStep(ctx context.Context, releaseSlot func()) {
	st := s.planNextReplayStep()
	if st == nil {
		if releaseSlot != nil {
			releaseSlot()
		}
		return
	}
	st.releaseLargeRevisionSlot, st.doneCh, st.releaseEventMemory = releaseSlot, make(chan struct{}), func() {}
	s.runningReplayStep = st
	go func() {
		defer close(st.doneCh)
		s.runReplayStep(ctx, st)
	}()
}

// planNextReplayStep selects the watchers for the next read of history: the next unsynced watcher in the
// queue, and others that are about as far behind. It returns nil if there is nothing to read. Single-key
// watchers, such as those of locks, are not grouped with range watchers, which may have to wait for their
// turn to load a large revision.
//
// It also marks the watchers that have caught up as synced. It does so under the same lock as Publish, so
// such a watcher has read all earlier events and will receive all later ones.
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
		case len(group) == 0 || w.isSingleKey == group[0].isSingleKey && w.nextRev >= group[0].nextRev && w.nextRev <= group[0].nextRev+maxReplayGroupRevisionSpan:
			if w.liveBuffer == nil && h.publishedRev-w.nextRev <= replayThrottleLagRevisions {
				h.startLiveBuffer(w)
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
	return &replayStep{watchers: group, historySource: h.historySource, fromRev: group[0].nextRev, toRev: h.publishedRev, unsyncedWatcherCount: h.stats.UnsyncedWatcherCount}
}

// runReplayStep reads history for a step, after waiting until fewer than Options.MaxHistoryReaders streams
// are reading. A step that loads a large revision is exempt from that limit, because such steps already run
// one at a time and would hold up other readers for a long time.
func (s *Stream) runReplayStep(ctx context.Context, st *replayStep) {
	h := s.hub
	if st.releaseLargeRevisionSlot == nil {
		release, err := s.acquireHubAndGlobalSems(ctx, h.hubHistoryReaderSem, h.sharedHubResources.historyReaderSem)
		if st.err = err; err != nil {
			return
		}
		defer release()
	}
	share := max(h.opts.MaxTotalReplayBytes/h.replayingStreamCount.Add(1), minReplayStepBytes)
	maxBytes, large := int(min(share, int64(h.opts.MaxReplayStepBytes))), largeRevisionThresholdBytes(share)
	if st.releaseLargeRevisionSlot != nil {
		large = mvcc.NoRevisionSizeLimit
	}
	begin := time.Now()
	st.nextRev, st.err = st.readHistory(maxBytes, large)
	st.duration = time.Since(begin)
	st.releaseEventMemory = func() { h.replayingStreamCount.Add(-1) }
	if st.releaseLargeRevisionSlot != nil {
		expiry := time.AfterFunc(largeRevisionSlotTimeout, st.releaseLargeRevisionSlot)
		st.releaseEventMemory = func() {
			h.replayingStreamCount.Add(-1)
			expiry.Stop()
			st.releaseLargeRevisionSlot()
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
		return 0, fmt.Errorf("watch: history from revision %d did not advance", st.fromRev)
	}
	return next, err
}

// abandonReplayStep waits for the history read in progress, if there is one, and discards its events. The
// stream must be closed.
func (s *Stream) abandonReplayStep() {
	if s.runningReplayStep != nil {
		<-s.runningReplayStep.doneCh
		s.runningReplayStep.releaseEventMemory()
	}
}

// finishReplayStep sends the events that a completed history read has collected, and puts its watchers back
// in the queue of unsynced watchers.
func (s *Stream) finishReplayStep(ctx context.Context, c *streamTimers, send func(Response) error) error {
	st, begin := s.runningReplayStep, time.Now()
	s.runningReplayStep = nil
	defer st.releaseEventMemory()
	// If the history source was replaced or suspended during the read, the events may be incomplete and must
	// be discarded.
	replaced := !s.hub.isCurrentSource(st.historySource)
	if st.err != nil || replaced {
		for _, w := range st.watchers {
			w.replayedEvents = nil
		}
	}
	if errors.Is(st.err, mvcc.ErrRevisionTooLarge) && !replaced {
		// The revisions before the large one have no matching events, so the watchers can skip them.
		for _, w := range st.watchers {
			w.nextRev = max(w.nextRev, st.nextRev)
		}
		s.unsyncedWatchers = append(s.unsyncedWatchers, s.queueForLargeRevisionSlot(ctx, st.watchers, st.nextRev)...)
		return nil
	}
	s.unsyncedWatchers = append(s.unsyncedWatchers, st.watchers...)
	switch {
	case replaced:
		return nil
	case errors.Is(st.err, mvcc.ErrDeletePending):
		c.pauseReplay(state.PendingDeleteRetryInterval * time.Duration(1+st.unsyncedWatcherCount/maxDeletePollersPerInterval))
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
	if st.toRev-st.nextRev > replayThrottleLagRevisions {
		if d := c.replayPacer.PauseDurationAfter(st.duration + time.Since(begin)); d > 0 && s.mayThrottleReplay() {
			c.pauseReplay(d)
		}
	}
	return nil
}

// mayThrottleReplay reports whether the stream's history reads may be slowed down in favor of client
// requests. That requires every unsynced watcher to be far behind, and to be catching up at least
// minReplayToWriteRatio times as fast as new revisions are written.
func (s *Stream) mayThrottleReplay() bool {
	rev := s.hub.Rev()
	for _, w := range s.unsyncedWatchers {
		if rev-w.nextRev <= replayThrottleLagRevisions || w.nextRev-w.unsyncedFromRev < minReplayToWriteRatio*(rev-w.unsyncedAtHubRev) {
			return false
		}
	}
	return true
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
			w.state = stateCompacted
			ended = append(ended, w)
		}
	}
	compact, rev := st.historySource.CompactRev(), h.publishedRev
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
