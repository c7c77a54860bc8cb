package driver

// backlogShare: while applying waits for a flush, the log takes another 1/backlogShare of
// MaxUnflushedBytes. Ordinary flushes are over by then.
const backlogShare = 4

// backlog returns the newest applied index, and how many bytes of committed entries may wait behind
// it. They may take what applied entries have left of MaxUnflushedBytes, and a little more. isLimited
// is false if there is no limit.
func (u *upkeep) backlog() (applied uint64, mostBytes int64, isLimited bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	limit := u.maxUnflushedBytes()
	return u.appliedIndex, max(limit-u.unflushedBytes, 0) + limit/backlogShare, limit > 0
}

// hasFullBacklog tells whether this member applies entries so much more slowly than it logs them
// that the log would fill the volume. It then takes no further entries of its leader, who sends them
// again later. Only committed entries count: they can be applied whatever happens, but the others
// may need the next message of the leader. As long as the volume has room, any backlog may grow.
func (h *Host) hasFullBacklog() bool {
	applied, most, isLimited := h.upkeep.backlog()
	if !isLimited || h.log.BytesSince(applied)-h.log.BytesSince(h.replica.Status().Committed) <= most {
		return false
	}
	return h.c.LogRoom == nil || h.c.LogRoom() < 0
}
