package watch

// liveEventBuffer holds the events published for an unsynced watcher while it replays the earlier revisions.
// Without this buffer, a watcher could become synced only if nothing was published between two replay steps,
// which never happens on a busy member with many replays. A watcher with a buffer is in the hub's index. All
// buffers of a stream together have the same limits as an outbox. A buffer that exceeds them is dropped, and
// the next replay step starts a new one. Hub.mu guards the buffers, and callers of all functions in this file
// must hold it.
type tail struct {
	// firstRev is the first revision that the buffer covers. The buffer has all of the watcher's events from
	// there to Hub.publishedRev.
	from    int64
	batches []*Events
}

// startTail makes Publish buffer all subsequent events of an unsynced watcher.
func (h *Hub) startTail(w *watcher) {
	w.tail = &tail{from: h.rev + 1}
	h.index.add(w)
}

// appendTail buffers the events of one batch. It returns false if the buffer is full.
func (h *Hub) appendTail(w *watcher, evs *Events) bool {
	if len(evs.List) == 0 {
		return true
	}
	s := w.stream
	if s.tailEvents+len(evs.List) > h.opts.OutboxEvents || s.tailBytes+evs.bytes > h.opts.OutboxBytes || h.isFull() {
		return false
	}
	evs.memory.retain()
	s.tailEvents += len(evs.List)
	s.tailBytes += evs.bytes
	w.tail.batches = append(w.tail.batches, evs)
	return true
}

// dropTail discards the live event buffer of a watcher, if it has one.
func (h *Hub) dropTail(w *watcher) {
	if w.tail != nil {
		h.index.remove(w)
		w.releaseTail()
	}
}

// hasCaughtUp reports whether an unsynced watcher has replayed all the history that it needs.
func (h *Hub) hasCaughtUp(w *watcher) bool {
	return w.next > h.rev || w.tail != nil && w.next >= w.tail.from
}

// markSynced finishes the replay of a watcher that has caught up, and moves its buffered live events to the
// outbox. If the outbox is full, the watcher becomes unsynced again.
func (h *Hub) markSynced(w *watcher) {
	w.state = stateSynced
	h.stats.Unsynced--
	if w.tail == nil {
		h.index.add(w)
		return
	}
	defer w.releaseTail()
	for _, evs := range w.tail.batches {
		if evs = evs.since(w.next); len(evs.List) > 0 && !w.stream.offer(w, evs) {
			h.markUnsynced(w, evs.List[0].Kv.ModRevision)
			return
		}
	}
}

func (w *watcher) releaseTail() {
	for _, evs := range w.tail.batches {
		w.stream.tailEvents -= len(evs.List)
		w.stream.tailBytes -= evs.bytes
		evs.memory.release()
	}
	w.tail = nil
}
