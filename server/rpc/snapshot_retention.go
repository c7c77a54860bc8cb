package rpc

import (
	"github.com/dustin/go-humanize"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/engine"
)

// A snapshot may always retain 1/snapshotRetentionDivisor of the data in use, and at least minSnapshotRetentionBytes. The
// unused space of an engine varies by that much without any snapshot, and a store at its quota must still be
// able to send one.
const (
	snapshotRetentionDivisor  = 32
	minSnapshotRetentionBytes = 4 << 20
)

// snapshotRetentionLimit bounds the space that one snapshot keeps from being reclaimed.
//
// While a view is open, its engine retains the rows that are compacted or purged, in every keyspace of
// the Raft group. Engines report them as unused space, which counts toward the quota once it exceeds
// their spare space. So without a limit, one slow client could raise the NOSPACE alarm for all tenants.
//
// Engines do not report which view retains a row. The growth of the unused space during a snapshot
// stands in for that.
type snapshotRetentionLimit struct {
	// quotaBytes is negative if there is no quota. Only the spare space is available then.
	quotaBytes int64
	// lowestUnusedBytes is the minimum of the unused space since the view was opened.
	lowestUnusedBytes int64
}

func newSnapshotRetentionLimit(quotaBytes int64, size engine.SpaceUsage) *snapshotRetentionLimit {
	return &snapshotRetentionLimit{quotaBytes: quotaBytes, lowestUnusedBytes: size.TotalBytes - size.UsedBytes}
}

// checkRetainedSpace returns an error if the space that the snapshot retains, as far as it counts toward the quota,
// exceeds the remaining quota. A single snapshot can thus use half of the free quota, and of several
// snapshots the oldest is canceled first.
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
