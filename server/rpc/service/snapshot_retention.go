package service

import (
	"github.com/dustin/go-humanize"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/engine"
)

// While a snapshot is being sent, compacted data cannot be reclaimed. A snapshot may always retain the larger
// of snapshotRetainedBytesAllowance and 1/snapshotRetainedSpaceDivisor of the data in use, even if the quota is
// exhausted. This allowance covers the normal variation of the engine's unused space, and lets a full store
// still be backed up.
const (
	snapshotRetainedSpaceDivisor   = 32
	snapshotRetainedBytesAllowance = 4 << 20
)

// snapshotRetainedSpaceLimit limits how much deleted data one open snapshot may keep from being reclaimed.
//
// While a snapshot is open, the storage engine retains the compacted and purged rows of every keyspace in the
// Raft group. It reports them as unused space, and unused space beyond a certain allowance counts toward the
// quota. Without a limit, one slow client could therefore raise the NOSPACE alarm for all tenants.
//
// Engines do not report which snapshot retains a row, so the retained space is estimated as the growth of the
// unused space since the snapshot was opened.
type snapshotRetainedSpaceLimit struct {
	// quotaBytes is the member's storage quota, or negative if there is none. Without a quota, a snapshot may
	// retain little more than the unused space that the engine normally keeps.
	quotaBytes int64
	// lowestUnusedBytes is the smallest amount of unused engine space seen since the snapshot was opened.
	lowestUnusedBytes int64
}

func newSnapshotRetainedSpaceLimit(quotaBytes int64, size engine.SpaceUsage) *snapshotRetainedSpaceLimit {
	return &snapshotRetainedSpaceLimit{quotaBytes: quotaBytes, lowestUnusedBytes: size.TotalBytes - size.UsedBytes}
}

// checkRetainedSpace returns an error if the snapshot keeps more compacted data from being reclaimed than
// there is free quota left. A single snapshot can thus use up to half of the quota that would otherwise be
// free. If several snapshots are open, the oldest reaches the limit first.
func (l *snapshotRetainedSpaceLimit) checkRetainedSpace(size engine.SpaceUsage) error {
	reusable := size.TotalBytes - size.UsedBytes
	l.lowestUnusedBytes = min(l.lowestUnusedBytes, reusable)
	retained := reusable - l.lowestUnusedBytes
	counted := min(retained, size.QuotaUsageBytes()-size.UsedBytes)
	if counted <= max(l.quotaBytes-size.QuotaUsageBytes(), size.UsedBytes/snapshotRetainedSpaceDivisor, snapshotRetainedBytesAllowance) {
		return nil
	}
	return status.Errorf(codes.ResourceExhausted,
		"snapshot canceled: it keeps about %s of compacted data from being freed, and the member needs that space; "+
			"retry, and read the snapshot faster",
		humanize.IBytes(uint64(retained)))
}
