package rpc

import (
	"github.com/dustin/go-humanize"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/engine"
)

// While a snapshot is being sent, compacted data cannot be reclaimed. Regardless of the quota, a snapshot may
// retain 1/snapshotRetentionDivisor of the data in use, and at least minSnapshotRetentionBytes. An engine's
// unused space varies by that much even without a snapshot, and a store that has reached its quota must still
// be able to send one.
const (
	snapshotRetentionDivisor  = 32
	minSnapshotRetentionBytes = 4 << 20
)

// snapshotRetentionLimit bounds the space that one snapshot keeps from being reclaimed.
//
// While a snapshot is open, the storage engine retains the rows that are compacted or purged, in every
// keyspace of the Raft group. The engine reports them as unused space, which counts toward the quota once it
// exceeds the engine's spare space. Without a limit, one slow client could therefore raise the NOSPACE alarm
// for all tenants.
//
// Engines do not report which snapshot retains a row, so the retained space is estimated as the growth of the
// unused space since the snapshot was opened.
type snapshotRetentionLimit struct {
	// quotaBytes is the member's storage quota. If it is negative (no quota), a snapshot may retain little
	// more than the engine's spare space.
	quotaBytes int64
	// lowestUnusedBytes is the smallest amount of unused engine space seen since the snapshot was opened.
	lowestUnusedBytes int64
}

func newSnapshotRetentionLimit(quotaBytes int64, size engine.SpaceUsage) *snapshotRetentionLimit {
	return &snapshotRetentionLimit{quotaBytes: quotaBytes, lowestUnusedBytes: size.TotalBytes - size.UsedBytes}
}

// checkRetainedSpace returns an error if the compacted data that the snapshot retains takes up more of the
// quota than is still free. A single snapshot can thus use half of the free quota. Of several snapshots, the
// oldest is canceled first.
func (l *snapshotRetentionLimit) checkRetainedSpace(size engine.SpaceUsage) error {
	reusable := size.TotalBytes - size.UsedBytes
	l.lowestUnusedBytes = min(l.lowestUnusedBytes, reusable)
	retained := reusable - l.lowestUnusedBytes
	counted := min(retained, size.QuotaUsageBytes()-size.UsedBytes)
	if counted <= max(l.quotaBytes-size.QuotaUsageBytes(), size.UsedBytes/snapshotRetentionDivisor, minSnapshotRetentionBytes) {
		return nil
	}
	return status.Errorf(codes.ResourceExhausted,
		"snapshot canceled: it retains about %s of compacted data, and the member needs that space; retry, and read the snapshot faster",
		humanize.IBytes(uint64(retained)))
}
