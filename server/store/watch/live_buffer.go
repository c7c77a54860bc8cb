package watch

// liveEventBuffer holds the events published for an unsynced watcher while it replays the earlier revisions.
// Without this buffer, a watcher could become synced only if nothing was published between two replay steps,
// which never happens on a busy member with many replays. A watcher with a buffer is in the hub's index. All
// buffers of a stream together have the same limits as an outbox. A buffer that exceeds them is dropped, and
// the next replay step starts a new one. Hub.mu guards the buffers, and callers of all functions in this file
// must hold it.
type liveEventBuffer struct {
	// firstRev is the first revision that the buffer covers. The buffer has all of the watcher's events from
	// there to Hub.publishedRev.
	firstRev     int64
	eventBatches []*SharedEvents
}

// startLiveBuffer makes Publish buffer all subsequent events of an unsynced watcher.
func (h *Hub) startLiveBuffer(w *watcher) {
	w.liveBuffer = &liveEventBuffer{firstRev: h.publishedRev + 1}
	h.watcherIndex.add(w)
}

// appendToLiveBuffer buffers the events of one batch. It returns false if the buffer is full.
func (h *Hub) appendToLiveBuffer(w *watcher, evs *SharedEvents) bool {
	if len(evs.List) == 0 {
		return true
	}
	s := w.stream
	if s.liveBufferEventCount+len(evs.List) > h.opts.MaxOutboxEvents || s.liveBufferBytes+evs.memoryUsageBytes > h.opts.MaxOutboxBytes || h.isOverOutboxBudget() {
		return false
	}
	evs.memoryRefCount.retain()
	s.liveBufferEventCount += len(evs.List)
	s.liveBufferBytes += evs.memoryUsageBytes
	w.liveBuffer.eventBatches = append(w.liveBuffer.eventBatches, evs)
	return true
}

// dropLiveBuffer discards the live event buffer of a watcher, if it has one.
func (h *Hub) dropLiveBuffer(w *watcher) {
	if w.liveBuffer != nil {
		h.watcherIndex.remove(w)
		w.releaseLiveBuffer()
	}
}

// hasCaughtUp reports whether an unsynced watcher has replayed all the history that it needs.
func (h *Hub) hasCaughtUp(w *watcher) bool {
	return w.nextRev > h.publishedRev || w.liveBuffer != nil && w.nextRev >= w.liveBuffer.firstRev
}

// markSynced finishes the replay of a watcher that has caught up, and moves its buffered live events to the
// outbox. If the outbox is full, the watcher becomes unsynced again.
func (h *Hub) markSynced(w *watcher) {
	w.state = stateSynced
	h.stats.UnsyncedWatcherCount--
	if w.liveBuffer == nil {
		h.watcherIndex.add(w)
		return
	}
	defer w.releaseLiveBuffer()
	for _, evs := range w.liveBuffer.eventBatches {
		if evs = evs.sinceRevision(w.nextRev); len(evs.List) > 0 && !w.stream.tryEnqueueEvents(w, evs) {
			h.markUnsynced(w, evs.List[0].Kv.ModRevision)
			return
		}
	}
}

func (w *watcher) releaseLiveBuffer() {
	for _, evs := range w.liveBuffer.eventBatches {
		w.stream.liveBufferEventCount -= len(evs.List)
		w.stream.liveBufferBytes -= evs.memoryUsageBytes
		evs.memoryRefCount.release()
	}
	w.liveBuffer = nil
}
