// Package copyspace decides how much of a member's quota and volume a copy of a keyspace may use. Moves, imports,
// restores and replica loads all write such a copy.
//
// A copy that does not fit is stopped before it raises the NOSPACE alarm for all tenants, and most are stopped before
// they make the member purge soft-deleted keyspaces early.
//
// The size of a copy is hard to predict, because the quota counts compressed bytes and keyspaces compress
// differently. The member that writes the copy therefore checks its own size before each chunk. All members also
// check periodically, since their quotas and volumes can differ.
package copyspace

import (
	"fmt"
	"math"

	"metastore.io/metastore/server/store/state"
)

const (
	// EarlyPurgeQuotaPercent is the quota usage, in percent, at which a member purges soft-deleted keyspaces early.
	EarlyPurgeQuotaPercent = 90
	// A copy leaves marginPercent of the quota free on the volume, but at most maxMarginBytes, because the volume
	// may be smaller than the quota.
	marginPercent, maxMarginBytes = 5, 64 << 20
	// periodicSlackPercent of the quota relaxes the periodic check, so that the member that writes the copy normally
	// notices first and can return the error to its client.
	periodicSlackPercent = 2
)

// Operation is the reason for a copy. It selects the limits.
type Operation uint8

const (
	// Import is an import or a move.
	Import Operation = iota
	// Restore is an administrator's in-place restore. It is urgent, so it ignores soft-deleted keyspaces. Members
	// defer the early purge until the data that it replaces has been removed.
	Restore
	// TenantRestore is like Restore, but leaves more space for the writes of other tenants.
	TenantRestore
	// ReplicaStart is the first load of a replica. It may use the whole quota, as its source may.
	ReplicaStart
	// StandbyStart is the first load of a standby's keyspace. It leaves no margin before the early purge, because
	// the primary can be that full and still keep the same soft-deleted keyspaces.
	StandbyStart
	// ReplicaResync replaces the data of a replica that has followed its source. It only adds what the source's
	// clients have written since, so it has the limit of any write.
	ReplicaResync
)

// limits holds each operation's shares of the quota, in percent.
var limits = [...]struct {
	// data limits the member's size. withSoftDeleted replaces it while soft-deleted keyspaces exist.
	data, withSoftDeleted int64
	// files limits the member's size plus its spooled snapshot files. If it is 0, only the volume limits them.
	files int64
}{
	Import:        {data: 95, withSoftDeleted: EarlyPurgeQuotaPercent - 5, files: 100},
	Restore:       {data: 95, withSoftDeleted: 95, files: 100},
	TenantRestore: {data: 90, withSoftDeleted: 90, files: 90},
	ReplicaStart:  {data: 100, withSoftDeleted: EarlyPurgeQuotaPercent - 5},
	StandbyStart:  {data: 100, withSoftDeleted: EarlyPurgeQuotaPercent},
	ReplicaResync: {data: 100, withSoftDeleted: 100},
}

// Member describes the space of one member.
type Member struct {
	// QuotaBytes is negative if there is no quota.
	QuotaBytes int64
	// HasSoftDeleted reports whether a soft-deleted keyspace exists.
	HasSoftDeleted func() bool
	// CheckFreeSpace returns an error unless the volume has space for more bytes. It may be nil.
	CheckFreeSpace func(bytes int64) error
	// Periodic selects the slightly higher limits of the check that all members run periodically.
	Periodic bool
}

// Check returns state.ErrNoSpaceForKeyspaceCopy if a copy must not continue on a member that uses usedBytes of its
// quota.
func (m Member) Check(op Operation, usedBytes int64) error {
	if usedBytes >= m.DataLimitBytes(op) {
		return fmt.Errorf("%w (%d of %d bytes are in use)", state.ErrNoSpaceForKeyspaceCopy, usedBytes, m.QuotaBytes)
	}
	return m.CheckVolume(0)
}

// CheckVolume returns state.ErrNoSpaceForKeyspaceCopy if the volume would be almost full after it has grown by bytes,
// which may be negative.
func (m Member) CheckVolume(bytes int64) error {
	marginBytes := min(max(m.QuotaBytes, 0)/100*(marginPercent-m.slackPercent()), maxMarginBytes)
	if m.CheckFreeSpace != nil && m.CheckFreeSpace(bytes+marginBytes) != nil {
		return fmt.Errorf("%w (the volume is almost full)", state.ErrNoSpaceForKeyspaceCopy)
	}
	return nil
}

// DataLimitBytes returns the member's size at which the operation must stop.
func (m Member) DataLimitBytes(op Operation) int64 {
	l := limits[op]
	if l.withSoftDeleted != l.data && m.HasSoftDeleted() {
		return m.shareOfQuota(l.withSoftDeleted)
	}
	return m.shareOfQuota(l.data)
}

// FileLimitBytes returns the limit for the member's size plus its spooled files while the operation's file arrives.
func (m Member) FileLimitBytes(op Operation) int64 {
	if limits[op].files == 0 {
		return math.MaxInt64
	}
	return m.shareOfQuota(limits[op].files)
}

func (m Member) shareOfQuota(percent int64) int64 {
	if m.QuotaBytes < 0 {
		return math.MaxInt64
	}
	return m.QuotaBytes - m.QuotaBytes/100*max(100-percent-m.slackPercent(), 0)
}

func (m Member) slackPercent() int64 {
	if m.Periodic {
		return periodicSlackPercent
	}
	return 0
}
