// Package sizing divides a member's memory and disk volume among its components, so that neither is
// exhausted. Packages storage and node consult it when they open the WAL, the engines and the Raft groups.
package sizing

import (
	"cmp"
	"math"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk"
)

// DefaultQuotaBytes is the quota that applies if none is configured. Package rpc has the same default.
const DefaultQuotaBytes = 2 << 30

// ResourceBudgets computes how much memory and disk space each component of a member may use.
type ResourceBudgets struct {
	cfg        *config.Config
	volumeSize volumeSize
}

// New returns the budgets for the given configuration. The volume size imposes no limits until
// DetectVolumeSize is called.
func New(c *config.Config) *ResourceBudgets { return &ResourceBudgets{cfg: c} }

// DetectVolumeSize reads the size of the volume that holds the data directory, which must exist.
func (s *ResourceBudgets) DetectVolumeSize() {
	v, err := disk.VolumeOf(s.cfg.DataDir)
	if err != nil {
		s.cfg.Logger.Warn("failed to determine the volume size; the quota and the WAL limits are not adjusted to it",
			"data-dir", s.cfg.DataDir, "error", err)
	}
	s.volumeSize = volumeSize(v.SizeBytes)
}

// LowerQuotaToFitVolume lowers a quota that is too large for the volume, so that clients get the "database space
// exceeded" error before the disk is full.
func (s *ResourceBudgets) LowerQuotaToFitVolume() {
	quota := s.QuotaBytes()
	maxQuota := s.volumeSize.maxQuotaBytes(s.cfg.StorageEngine)
	if s.volumeSize == 0 || quota <= maxQuota { // A negative quota disables the quota and is never lowered.
		return
	}
	s.cfg.Logger.Warn("the volume is too small for the quota; using a lower quota", "data-dir", s.cfg.DataDir,
		"volume-bytes", int64(s.volumeSize), "volume", humanize.IBytes(uint64(s.volumeSize)),
		"quota-backend-bytes", quota, "quota", humanize.IBytes(uint64(quota)),
		"lowered-quota-bytes", maxQuota, "lowered-quota", humanize.IBytes(uint64(maxQuota)))
	s.cfg.QuotaBackendBytes = maxQuota
}

// QuotaBytes returns the effective quota. A negative value means no quota.
func (s *ResourceBudgets) QuotaBytes() int64 {
	return cmp.Or(s.cfg.QuotaBackendBytes, DefaultQuotaBytes)
}

// VolumeBytes returns the size of the data directory's volume, or 0 if it is unknown.
func (s *ResourceBudgets) VolumeBytes() int64 { return int64(s.volumeSize) }

// WALSegmentBytes returns the WAL segment size, or 0 for the default of package wal.
func (s *ResourceBudgets) WALSegmentBytes() int64 { return s.volumeSize.walSegmentBytes() }

const (
	protectedWriteBufferQuotaDivisor = 64
	minProtectedWriteBufferBytes     = 256 << 10
)

// WriteBufferBytes returns the size of a RocksDB memtable. Unflushed rows count toward the quota before compression,
// and members flush at different times. Quota protection limits that difference, or a member that has just flushed
// would admit writes for which the others have no space.
func (s *ResourceBudgets) WriteBufferBytes() int64 {
	configured := s.cfg.RocksDBOptions.WriteBufferBytes
	if !s.cfg.QuotaProtection || s.QuotaBytes() < 0 {
		return configured
	}
	return min(configured, max(s.QuotaBytes()/protectedWriteBufferQuotaDivisor, minProtectedWriteBufferBytes))
}

// RaftLogLimits returns the size limits for each Raft group's log, given the number of groups that share the
// WAL.
func (s *ResourceBudgets) RaftLogLimits(groups int) driver.LogLimits {
	return s.volumeSize.raftLogLimits(groups)
}

// Each of these constants divides the Go heap limit to give the memory budget for one kind of in-flight
// client data, so that a small container survives any load. The budgets are small because the data is copied.
// A write is in memory up to four times: as received, in its Raft entry, in the WAL buffer and in the storage
// engine. A response is in memory twice while it is being encoded. The rest of the heap is for the key index,
// connections and the garbage collector. Without a heap limit, each kind of data uses its default budget.
const (
	requestBudgetHeapDivisor = 16
	// The proposal budget is larger than the request budget, because it also covers small requests, which the request
	// budget ignores.
	proposalBudgetHeapDivisor    = 8
	responseBudgetHeapDivisor    = 4
	watchSendBufferHeapDivisor   = 16
	watchReplayBufferHeapDivisor = 16
	maxWriteResponseHeapDivisor  = 8
	maxRangeResponseHeapDivisor  = 2
)

// maxRequestBudgetBytes is the upper limit of the memory budgets for in-flight requests and pending
// proposals. A larger budget would only make requests queue for longer.
const maxRequestBudgetBytes = 256 << 20

// InFlightRequestBudgetBytes returns how much memory large in-flight requests may use in total, or 0 to
// select the default of package rpc.
func (s *ResourceBudgets) InFlightRequestBudgetBytes() int64 {
	return s.volumeSize.capBudgetByVolumeSize(min(s.cfg.HeapLimitBytes/requestBudgetHeapDivisor, maxRequestBudgetBytes),
		requestBudgetVolumeSizeDivisor)
}

// UnreadResponseBudgetBytes returns how much memory the responses that clients have not read yet may use in
// total, or 0 to select the default of package rpc.
func (s *ResourceBudgets) UnreadResponseBudgetBytes() int64 {
	return s.cfg.HeapLimitBytes / responseBudgetHeapDivisor
}

// PendingProposalBudgetBytes returns how much memory each Raft group's pending proposals may use, given the
// number of groups, or 0 to select the default of package driver.
func (s *ResourceBudgets) PendingProposalBudgetBytes(groups int) int {
	return int(s.volumeSize.capBudgetByVolumeSize(min(s.cfg.HeapLimitBytes/proposalBudgetHeapDivisor, maxRequestBudgetBytes),
		proposalBudgetVolumeSizeDivisor)) / groups
}

// MaxWriteResponseBytes returns the maximum size of the response to a write, or 0 for the default of package
// rpc.
func (s *ResourceBudgets) MaxWriteResponseBytes() int64 {
	return s.cfg.HeapLimitBytes / maxWriteResponseHeapDivisor
}

// MaxRangeResponseBytes returns the maximum size of the one Range response that may exceed the response budget,
// or 0 if there is no heap limit. On a member with 1 GiB, it fits a page of 10,000 pods of 20 KiB, which is how
// kube-apiserver fills its watch cache. Unlike the budgets, this memory is used only while the heap has it free.
func (s *ResourceBudgets) MaxRangeResponseBytes() int64 {
	return min(s.cfg.HeapLimitBytes/maxRangeResponseHeapDivisor, math.MaxInt32) // etcd's client accepts no larger message.
}

// IndexMemoryLimitBytes returns the limit for the estimated memory of all key indexes, or 0 if there is no heap limit.
// Reaching it stops all writes, so it leaves only the garbage collector's headroom, and not the budgets above. Ten
// million keys in 1 GiB (make large) need over 80% of the heap.
func (s *ResourceBudgets) IndexMemoryLimitBytes() int64 { return s.cfg.HeapLimitBytes / 8 * 7 }

// WatchOptions returns the watch options, including the memory limits for buffered events, which all Raft
// groups share.
func (s *ResourceBudgets) WatchOptions() watch.Options {
	return watch.Options{
		ProgressNotifyInterval: s.cfg.WatchProgressInterval,
		MaxTotalOutboxBytes:    s.cfg.HeapLimitBytes / watchSendBufferHeapDivisor,
		MaxTotalReplayBytes:    s.cfg.HeapLimitBytes / watchReplayBufferHeapDivisor,
	}
}
