package watch

// liveEventBuffer holds the events that are published while an unsynced watcher is still reading earlier
// revisions from history. Without it, a watcher on a busy member might never catch up, because new revisions
// arrive during every history read.
//
// A watcher with a buffer is in the hub's index. The buffers of one stream together have the same size limits
// as its send queue. A buffer that exceeds them is discarded, and the next history read starts a new one.
//
// Callers of all functions in this file must hold Hub.mu.
type liveEventBuffer struct {
	// firstRev is the first revision that the buffer covers. The buffer has all of the watcher's events from
	// there to Hub.publishedRev.
	firstRev     int64
	eventBatches []*SharedEvents
}

// startBufferingLiveEvents makes Publish buffer all subsequent events of an unsynced watcher.
func (h *Hub) startBufferingLiveEvents(w *watcher) {
	w.liveBuffer = &liveEventBuffer{firstRev: h.publishedRev + 1}
	h.watcherIndex.add(w)
}

// tryBufferLiveEvents saves newly published events for an unsynced watcher, to be sent once it has caught up.
// It returns false if the buffer is full.
func (h *Hub) tryBufferLiveEvents(w *watcher, evs *SharedEvents) bool {
	if len(evs.List) == 0 {
		return true
	}
	s := w.stream
	if s.liveBufferEventCount+len(evs.List) > h.opts.MaxOutboxEvents ||
		s.liveBufferBytes+evs.memoryUsageBytes > h.opts.MaxOutboxBytes || h.isOverOutboxBudget() {
		return false
	}
	evs.memoryRefCount.retain()
	s.liveBufferEventCount += len(evs.List)
	s.liveBufferBytes += evs.memoryUsageBytes
	w.liveBuffer.eventBatches = append(w.liveBuffer.eventBatches, evs)
	return true
}

// stopBufferingLiveEvents discards the live event buffer of a watcher, if it has one.
func (h *Hub) stopBufferingLiveEvents(w *watcher) {
	if w.liveBuffer != nil {
		h.watcherIndex.remove(w)
		w.releaseBufferedEvents()
	}
}

// hasCaughtUp reports whether an unsynced watcher has replayed all the history that it needs.
func (h *Hub) hasCaughtUp(w *watcher) bool {
	if w.nextRev > h.publishedRev {
		return true
	}
	return w.liveBuffer != nil && w.nextRev >= w.liveBuffer.firstRev
}

// markSynced makes an unsynced watcher synced after it has caught up, and moves the events that were buffered
// for it meanwhile to the stream's send queue. If the queue is full, the watcher becomes unsynced again.
func (h *Hub) markSynced(w *watcher) {
	w.state = stateSynced
	h.stats.UnsyncedWatcherCount--
	if w.liveBuffer == nil {
		h.watcherIndex.add(w)
		return
	}
	defer w.releaseBufferedEvents()
	for _, evs := range w.liveBuffer.eventBatches {
		if evs = evs.sinceRevision(w.nextRev); len(evs.List) > 0 && !w.stream.tryEnqueueEvents(w, evs) {
			h.markUnsynced(w, evs.List[0].Kv.ModRevision)
			return
		}
	}
}

func (w *watcher) releaseBufferedEvents() {
	for _, evs := range w.liveBuffer.eventBatches {
		w.stream.liveBufferEventCount -= len(evs.List)
		w.stream.liveBufferBytes -= evs.memoryUsageBytes
		evs.memoryRefCount.release()
	}
	w.liveBuffer = nil
}
