package state

// indexHeadroomPercent is the share of the index memory limit that must be free before NOSPACE is disarmed, so that
// the next writes do not raise it again.
const indexHeadroomPercent = 5

// IndexMemory is the estimated memory of all key indexes on a member, and its limit. Members may have different
// limits, so Apply must not depend on it.
type IndexMemory struct {
	// LimitBytes is 0 if there is no limit.
	LimitBytes int64
	UsedBytes  int64
	// WritableBytes is the part of UsedBytes in keyspaces that clients can write to and compact, and CompactableBytes
	// is the history and the deleted keys of those keyspaces.
	WritableBytes, CompactableBytes int64
	// SoftDeletedBytes is the part of UsedBytes in soft-deleted keyspaces.
	SoftDeletedBytes int64
	// Largest is the keyspace with the largest part of CompactableBytes.
	Largest IndexHistory
}

// IndexHistory describes what a compaction can remove from the key index of a keyspace.
type IndexHistory struct {
	Keyspace        string
	KeyspaceID      KeyspaceID
	Bytes           int64
	CompactRev, Rev int64
	IsCompacting    bool
}

// Add counts the key index of k.
func (m *IndexMemory) Add(k *Keyspace) {
	kv := k.KV()
	if kv == nil || kv.IsRetired() {
		return
	}
	// The size is read last, so that it includes the effect of a compaction that is reported as finished.
	h := IndexHistory{Keyspace: k.Info().Name, KeyspaceID: k.id, CompactRev: kv.CompactRev(), Rev: kv.Rev()}
	h.IsCompacting = kv.FinishedCompactRev() < h.CompactRev
	size := kv.IndexSize()
	if h.CompactRev == h.Rev && !h.IsCompacting {
		// The tombstones of the current revision can be compacted only after another write. If they counted, NOSPACE
		// would refuse that write forever.
		size.DeletedKeyBytes = 0
	}
	m.UsedBytes += size.TotalBytes()
	if k.IsDeleted() {
		m.SoftDeletedBytes += size.TotalBytes()
		return
	}
	if k.Availability() != Writable {
		return
	}
	h.Bytes = size.HistoryBytes + size.DeletedKeyBytes
	m.WritableBytes += size.TotalBytes()
	m.CompactableBytes += h.Bytes
	if h.Bytes > m.Largest.Bytes {
		m.Largest = h
	}
}

// IsFull reports whether the indexes must not grow any further.
func (m IndexMemory) IsFull() bool { return m.LimitBytes > 0 && m.UsedBytes >= m.LimitBytes }

// HasHeadroom reports whether the indexes are small enough to disarm NOSPACE.
func (m IndexMemory) HasHeadroom() bool {
	return m.LimitBytes == 0 || m.UsedBytes < m.LimitBytes-m.LimitBytes/100*indexHeadroomPercent
}

// HasHeadroomIfCompacted predicts HasHeadroom after a compaction of all writable keyspaces.
func (m IndexMemory) HasHeadroomIfCompacted() bool {
	m.UsedBytes -= m.CompactableBytes
	return m.HasHeadroom()
}

// NeedsPurge reports whether purging soft-deleted keyspaces is both necessary and sufficient to regain headroom.
func (m IndexMemory) NeedsPurge() bool {
	purged := m
	purged.UsedBytes -= m.SoftDeletedBytes
	return !m.HasHeadroomIfCompacted() && purged.HasHeadroomIfCompacted()
}

// IndexMemory returns the latest measurement of the whole member.
func (k *Keyspace) IndexMemory() IndexMemory {
	if k.indexMemory == nil {
		return IndexMemory{}
	}
	return k.indexMemory()
}
