// Package sizing divides a member's memory and disk volume among its components, so that neither is
// exhausted. Packages storage and node consult it when they open the WAL, the engines and the Raft groups.
package sizing

import (
	"cmp"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk"
)

// DefaultQuotaBytes is the quota that applies if none is configured. Package rpc has the same default.
const DefaultQuotaBytes = 2 << 30

// Budgets computes how much memory and disk space each component of a member may use.
type Budgets struct {
	cfg    *config.Config
	volume volumeBytes
}

// New returns the budgets for the given configuration. The volume size imposes no limits until
// DetectVolumeSize is called.
func New(c *config.Config) *Budgets { return &Budgets{cfg: c} }

// DetectVolumeSize reads the size of the volume that holds the data directory, which must exist.
func (s *Budgets) DetectVolumeSize() {
	v, err := disk.VolumeOf(s.cfg.DataDir)
	if err != nil {
		s.cfg.Logger.Warn("failed to determine the volume size; the quota and the WAL limits are not adjusted to it", "data-dir", s.cfg.DataDir, "error", err)
	}
	s.volume = volumeBytes(v.SizeBytes)
}

// FitQuota lowers a quota that is too large for the volume, so that clients get the "database space exceeded"
// error before the disk is full.
func (s *Budgets) FitQuota() {
	quota, maxQuota := s.QuotaBytes(), s.volume.maxQuota(s.cfg.StorageEngine)
	if s.volume == 0 || quota <= maxQuota { // a negative quota means none
		return
	}
	s.cfg.Logger.Warn("the volume is too small for the quota; using a lower quota", "data-dir", s.cfg.DataDir,
		"volume-bytes", int64(s.volume), "volume", humanize.IBytes(uint64(s.volume)),
		"quota-backend-bytes", quota, "quota", humanize.IBytes(uint64(quota)),
		"lowered-quota-bytes", maxQuota, "lowered-quota", humanize.IBytes(uint64(maxQuota)))
	s.cfg.QuotaBackendBytes = maxQuota
}

// QuotaBytes returns the effective quota. A negative value means no quota.
func (s *Budgets) QuotaBytes() int64 { return cmp.Or(s.cfg.QuotaBackendBytes, DefaultQuotaBytes) }

// VolumeBytes returns the size of the data directory's volume, or 0 if it is unknown.
func (s *Budgets) VolumeBytes() int64 { return int64(s.volume) }

// SegmentBytes returns the WAL segment size, or 0 for the default of package wal.
func (s *Budgets) SegmentBytes() int64 { return s.volume.segmentBytes() }

// LogLimits returns the per-group Raft log limits for the given number of groups.
func (s *Budgets) LogLimits(groups int) driver.LogLimits { return s.volume.logLimits(groups) }

// Each kind of in-flight client data gets a fraction of the Go heap limit, so that a small container survives
// any load. A command is in memory up to four times: as received, in its Raft entry, in the WAL buffer and in
// the engine. A response is in memory twice while it is being encoded. The remainder is for the index,
// connections and the garbage collector. Without a heap limit, each kind uses its default budget.
const (
	requestsMemoryDivisor      = 16
	pendingMemoryDivisor       = 8 // also covers small requests, which the requests budget does not count
	responsesMemoryDivisor     = 4
	outboxesMemoryDivisor      = 16
	replaysMemoryDivisor       = 16
	writeResponseMemoryDivisor = 8
)

// maxPendingBytes caps the request budgets. A larger budget would only lengthen the queues.
const maxPendingBytes = 256 << 20

// RequestsBytes returns the budget for large in-flight requests, or 0 for the default of package rpc.
func (s *Budgets) RequestsBytes() int64 {
	return s.volume.capBudget(min(s.cfg.MemoryBytes/requestsMemoryDivisor, maxPendingBytes), requestsVolumeDivisor)
}

// ResponsesBytes returns the budget for responses that clients have not read yet, or 0 for the default of
// package rpc.
func (s *Budgets) ResponsesBytes() int64 { return s.cfg.MemoryBytes / responsesMemoryDivisor }

// PendingBytes returns the per-group budget for pending proposals, given the number of groups, or 0 for the
// default of package driver.
func (s *Budgets) PendingBytes(groups int) int {
	return int(s.volume.capBudget(min(s.cfg.MemoryBytes/pendingMemoryDivisor, maxPendingBytes), pendingVolumeDivisor)) / groups
}

// MaxWriteResponseBytes returns the maximum size of the response to a write, or 0 for the default of package
// rpc.
func (s *Budgets) MaxWriteResponseBytes() int64 {
	return s.cfg.MemoryBytes / writeResponseMemoryDivisor
}

// WatchOptions returns the watch options with the event budgets, which all groups share.
func (s *Budgets) WatchOptions() watch.Options {
	return watch.Options{
		ProgressInterval: s.cfg.WatchProgressInterval,
		TotalOutboxBytes: s.cfg.MemoryBytes / outboxesMemoryDivisor,
		TotalReplayBytes: s.cfg.MemoryBytes / replaysMemoryDivisor,
	}
}
