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
	// maxGroupSpanRevisions is the maximum distance, in revisions, between watchers that replay history
	// together.
	maxGroupSpanRevisions = 1024
	// farBehindRevisions is how far behind a watcher must be before its replay is throttled in favor of
	// requests. Other watchers catch up at full speed.
	farBehindRevisions = 10_000
	// minReplaySpeed is the minimum ratio of replayed to newly written revisions at which a replay may pause.
	// This ensures that pauses never prevent a watcher from catching up.
	minReplaySpeed = 2
	// pollersPerPause is how many unsynced watchers may poll for the rows of a large delete per
	// state.DeleteRetryInterval. With more watchers, each polls less often, so the total cost of waiting is constant.
	pollersPerPause = 100
)

// replayStep is one read of history for a group of unsynced watchers. It runs on its own goroutine, so that
// the stream keeps serving its synced watchers while the step waits for a reader slot or for the disk. That
// goroutine owns the step until it closes doneCh.
type replayStep struct {
	group    []*watcher
	src      Source
	from, to int64
	// unsyncedCount is the number of unsynced watchers in the hub when the step started.
	unsyncedCount int
	// releaseSlot is non-nil if the stream holds the large-revision slot.
	releaseSlot func()
	done        chan struct{}

	// nextRev and err are the results of HistorySource.History. The events are in watcher.replayedEvents.
	next     int64
	err      error
	duration time.Duration
	// release is called once the events have been sent or discarded.
	release func()
}

// beginStep starts a replay step for some of the unsynced watchers, if any still need one. Watchers whose
// next revision is large must wait for the large-revision slot, unless the stream already holds it, in which
// case releaseSlot releases it.
func (s *Stream) beginStep(ctx context.Context, releaseSlot func()) {
	st := s.nextStep()
	if st == nil {
		if releaseSlot != nil {
			releaseSlot()
		}
		return
	}
	st.releaseSlot, st.done, st.release = releaseSlot, make(chan struct{}), func() {}
	s.step = st
	go func() {
		defer close(st.done)
		s.runStep(ctx, st)
	}()
}

// nextStep first marks all watchers that have caught up as synced. It holds the same lock as Publish, so such
// a watcher has replayed all earlier events and will receive all later ones. It then dequeues the next
// unsynced watcher, along with others that are about as far behind. Single-key watchers, such as those of
// locks, are not grouped with range watchers, which may have to wait for the large-revision slot.
func (s *Stream) nextStep() *replayStep {
	h := s.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.replaySuspended {
		return nil
	}
	var group []*watcher
	rest := s.unsynced[:0]
	for _, w := range s.unsynced {
		switch {
		case w.state != stateUnsynced:
		case h.hasCaughtUp(w):
			h.markSynced(w)
		case len(group) == 0 || w.singleKey == group[0].singleKey && w.next >= group[0].next && w.next <= group[0].next+maxGroupSpanRevisions:
			if w.tail == nil && h.rev-w.next <= farBehindRevisions {
				h.startTail(w)
			}
			group = append(group, w)
		default:
			rest = append(rest, w)
		}
	}
	clear(s.unsynced[len(rest):])
	s.unsynced = rest
	if rev, ok := h.progressRequests[s]; ok {
		h.maybeSendProgress(s, rev)
	}
	if len(group) == 0 {
		return nil
	}
	return &replayStep{group: group, src: h.src, from: group[0].next, to: h.rev, unsyncedCount: h.stats.Unsynced}
}

// runStep waits for a reader slot and reads history. A large revision needs no reader slot: the
// large-revision slot already limits those reads, and they would occupy a reader slot for a long time.
func (s *Stream) runStep(ctx context.Context, st *replayStep) {
	h := s.hub
	if st.releaseSlot == nil {
		release, err := s.acquireBoth(ctx, h.readers, h.sharedLimits.readers)
		if st.err = err; err != nil {
			return
		}
		defer release()
	}
	share := max(h.opts.TotalReplayBytes/h.replaying.Add(1), minReplayBytes)
	maxBytes, large := int(min(share, int64(h.opts.ReplayBytes))), largeRevisionBytes(share)
	if st.releaseSlot != nil {
		large = mvcc.AnySize
	}
	begin := time.Now()
	st.next, st.err = st.read(maxBytes, large)
	st.duration = time.Since(begin)
	st.release = func() { h.replaying.Add(-1) }
	if st.releaseSlot != nil {
		expiry := time.AfterFunc(largeSlotTimeout, st.releaseSlot)
		st.release = func() {
			h.replaying.Add(-1)
			expiry.Stop()
			st.releaseSlot()
		}
	}
}

// read collects up to about maxBytes of the watchers' events and, like HistorySource.History, returns the
// next revision to read. It does not advance watcher.nextRev.
func (st *replayStep) read(maxBytes, largeBytes int) (int64, error) {
	x := newWatcherIndex()
	ranges := make([]mvcc.KeyRange, len(st.group))
	for i, w := range st.group {
		x.add(w)
		ranges[i] = w.keyRange()
	}
	wanted := mvcc.HistoryFilter{Keys: mvcc.NewKeySet(ranges...), Prev: x.prevKVPredicate()}
	next, err := st.src.History(st.from, st.to, maxBytes, largeBytes, wanted, func(rev int64, evs []*mvccpb.Event) error {
		r := eventBatch{withPrevKV: evs}
		for i, ev := range evs {
			x.match(ev.Kv.Key, func(g *watcherGroup) {
				for w := range g.watchers {
					if rev >= w.next && !w.excludes(ev) {
						w.replayed = append(w.replayed, r.allFor(w)[i])
					}
				}
			})
		}
		return nil
	})
	if err == nil && next <= st.from {
		return 0, fmt.Errorf("watch: history from revision %d did not advance", st.from)
	}
	return next, err
}

// abandonStep waits for the running step and discards its events. The stream must be closed.
func (s *Stream) abandonStep() {
	if s.step != nil {
		<-s.step.done
		s.step.release()
	}
}

// finishStep sends the events of the completed step and requeues its watchers.
func (s *Stream) finishStep(ctx context.Context, c *streamTimers, send func(Response) error) error {
	st, begin := s.step, time.Now()
	s.step = nil
	defer st.release()
	replaced := !s.hub.isCurrentSource(st.src) // the old source may have been missing rows
	if st.err != nil || replaced {
		for _, w := range st.group {
			w.replayed = nil
		}
	}
	if errors.Is(st.err, mvcc.ErrLargeRevision) && !replaced {
		for _, w := range st.group { // no earlier revision has matching events
			w.next = max(w.next, st.next)
		}
		s.unsynced = append(s.unsynced, s.queueForLargeSlot(ctx, st.group, st.next)...)
		return nil
	}
	s.unsynced = append(s.unsynced, st.group...)
	switch {
	case replaced:
		return nil
	case errors.Is(st.err, mvcc.ErrDeletePending):
		c.pause(state.DeleteRetryInterval * time.Duration(1+st.unsyncedCount/pollersPerPause))
		return nil
	case errors.Is(st.err, mvcc.ErrCompacted):
		return s.cancelCompacted(st, send)
	case st.err != nil:
		return fmt.Errorf("replay events from revision %d: %w", st.from, st.err)
	}
	for _, w := range st.group {
		evs := w.replayed
		w.replayed = nil
		w.next = max(w.next, st.next)
		if len(evs) == 0 {
			continue
		}
		if err := s.sendEvents(w, st.next-1, []*Events{{List: evs}}, send); err != nil {
			return err
		}
	}
	if st.to-st.next > farBehindRevisions {
		if d := c.pacer.After(st.duration + time.Since(begin)); d > 0 && s.mayPause() {
			c.pause(d)
		}
	}
	return nil
}

// mayPause reports whether all of the stream's unsynced watchers are far behind and have gained enough on the
// writers since they became unsynced.
func (s *Stream) mayPause() bool {
	rev := s.hub.Rev()
	for _, w := range s.unsynced {
		if rev-w.next <= farBehindRevisions || w.next-w.unsyncedFromRev < minReplaySpeed*(rev-w.unsyncedAtHubRev) {
			return false
		}
	}
	return true
}

// cancelCompacted cancels those watchers of a step whose next revision has been compacted.
func (s *Stream) cancelCompacted(st *replayStep, send func(Response) error) error {
	h := s.hub
	h.mu.Lock()
	var ended []*watcher
	for _, w := range st.group {
		if w.next == st.from && w.state == stateUnsynced {
			h.removeWatcher(w)
			w.state = stateCompacted
			ended = append(ended, w)
		}
	}
	compact, rev := st.src.CompactRev(), h.rev
	h.mu.Unlock()
	for _, w := range ended {
		if w.dropped {
			continue
		}
		if err := send(Response{WatchID: w.id, Revision: rev, Canceled: true, CompactRevision: compact}); err != nil {
			return err
		}
	}
	return nil
}
