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
	// maxReplayGroupRevisionSpan is the maximum distance, in revisions, between watchers that replay history
	// together.
	maxReplayGroupRevisionSpan = 1024
	// replayThrottleLagRevisions is how far behind a watcher must be before its replay is throttled in favor of
	// requests. Other watchers catch up at full speed.
	replayThrottleLagRevisions = 10_000
	// minReplayToWriteRatio is the minimum ratio of replayed to newly written revisions at which a replay may pause.
	// This ensures that pauses never prevent a watcher from catching up.
	minReplayToWriteRatio = 2
	// maxDeletePollersPerInterval is how many unsynced watchers may poll for the rows of a large delete per
	// state.PendingDeleteRetryInterval. With more watchers, each polls less often, so the total cost of waiting is constant.
	maxDeletePollersPerInterval = 100
)

// replayStep is one read of history for a group of unsynced watchers. It runs on its own goroutine, so that
// the stream keeps serving its synced watchers while the step waits for a reader slot or for the disk. That
// goroutine owns the step until it closes doneCh.
type replayStep struct {
	watchers       []*watcher
	historySource  HistorySource
	fromRev, toRev int64
	// unsyncedWatcherCount is the number of unsynced watchers in the hub when the step started.
	unsyncedWatcherCount int
	// releaseLargeRevisionSlot is non-nil if the stream holds the large-revision slot.
	releaseLargeRevisionSlot func()
	doneCh                   chan struct{}

	// nextRev and err are the results of HistorySource.History. The events are in watcher.replayedEvents.
	nextRev  int64
	err      error
	duration time.Duration
	// releaseEventMemory is called once the events have been sent or discarded.
	releaseEventMemory func()
}

// beginReplayStep starts a replay step for some of the unsynced watchers, if any still need one. Watchers whose
// next revision is large must wait for the large-revision slot, unless the stream already holds it, in which
// case releaseSlot releases it.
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

// planNextReplayStep first marks all watchers that have caught up as synced. It holds the same lock as Publish, so such
// a watcher has replayed all earlier events and will receive all later ones. It then dequeues the next
// unsynced watcher, along with others that are about as far behind. Single-key watchers, such as those of
// locks, are not grouped with range watchers, which may have to wait for the large-revision slot.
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

// runReplayStep waits for a reader slot and reads history. A large revision needs no reader slot: the
// large-revision slot already limits those reads, and they would occupy a reader slot for a long time.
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

// abandonReplayStep waits for the running step and discards its events. The stream must be closed.
func (s *Stream) abandonReplayStep() {
	if s.runningReplayStep != nil {
		<-s.runningReplayStep.doneCh
		s.runningReplayStep.releaseEventMemory()
	}
}

// finishReplayStep sends the events of the completed step and requeues its watchers.
func (s *Stream) finishReplayStep(ctx context.Context, c *streamTimers, send func(Response) error) error {
	st, begin := s.runningReplayStep, time.Now()
	s.runningReplayStep = nil
	defer st.releaseEventMemory()
	replaced := !s.hub.isCurrentSource(st.historySource) // the old source may have been missing rows
	if st.err != nil || replaced {
		for _, w := range st.watchers {
			w.replayedEvents = nil
		}
	}
	if errors.Is(st.err, mvcc.ErrRevisionTooLarge) && !replaced {
		for _, w := range st.watchers { // no earlier revision has matching events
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

// mayThrottleReplay reports whether all of the stream's unsynced watchers are far behind and have gained enough on the
// writers since they became unsynced.
func (s *Stream) mayThrottleReplay() bool {
	rev := s.hub.Rev()
	for _, w := range s.unsyncedWatchers {
		if rev-w.nextRev <= replayThrottleLagRevisions || w.nextRev-w.unsyncedFromRev < minReplayToWriteRatio*(rev-w.unsyncedAtHubRev) {
			return false
		}
	}
	return true
}

// cancelCompactedWatchers cancels those watchers of a step whose next revision has been compacted.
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
