package protection

import (
	"cmp"
	"context"
	"errors"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	// indexCompactionPercent is the share of the index memory limit from which history is compacted. It is below the
	// threshold of the alert.
	indexCompactionPercent = 75
	// minIndexHistoryPercent is the share of that limit that history may always take, so that watchers can resume.
	minIndexHistoryPercent = 1
)

// compactForIndexMemory halves the largest history if the key indexes are near their memory limit. q is the member's
// quota.
func (m *Manager) compactForIndexMemory(ctx context.Context, q quota) {
	own := m.opts.Default.Keyspace()
	memory := own.IndexMemory()
	if !m.opts.Enabled || !isIndexCompactionDue(memory, own.IsOutOfSpace()) {
		return
	}
	// The revision follows from the measurement alone, so acting on it twice does not halve the history twice.
	h := memory.Largest
	rev := h.Rev - (h.Rev-h.CompactRev)/2
	log := m.opts.Logger.With("keyspace", cmp.Or(h.Keyspace, "default"), "revision", rev)
	for _, k := range m.keyspacesUnder(q) {
		if k.Info().Name != h.Keyspace || k.Keyspace().KV().CompactRev() != h.CompactRev {
			continue
		}
		switch err := propose(ctx, k, state.KindCompact, &pb.CompactionRequest{Revision: rev}); {
		case err == nil:
			m.compactionCount.Add(1)
			log.Info("quota protection has compacted history early, because the key index is near its memory limit",
				"index-bytes", memory.UsedBytes, "limit-bytes", memory.LimitBytes)
		case !errors.Is(err, mvcc.ErrCompacted) && ctx.Err() == nil:
			log.Warn("quota protection failed to compact the key index; will retry", "error", err)
		}
	}
}

// isIndexCompactionDue always leaves history half of the memory that live keys do not need, unless that keeps NOSPACE
// active.
func isIndexCompactionDue(m state.IndexMemory, hasAlarm bool) bool {
	percent := m.LimitBytes / 100
	switch {
	case m.LimitBytes == 0, m.UsedBytes < indexCompactionPercent*percent, m.Largest.IsCompacting:
		return false
	case hasAlarm && !m.HasHeadroom() && m.HasHeadroomIfCompacted():
		return true
	}
	return m.CompactableBytes >= max(m.LimitBytes-m.UsedBytes, minIndexHistoryPercent*percent)
}

// indexAllowsDisarm reports whether the key index is no reason for a keyspace's NOSPACE alarm. The memory limit is the
// member's, so it concerns only the alarm of the default keyspace.
func indexAllowsDisarm(k *state.Keyspace) bool {
	hasMemory := k.ID() != state.DefaultKeyspace || k.IndexMemory().HasHeadroom()
	return hasMemory && !k.KV().IsKeyLimitReached()
}
