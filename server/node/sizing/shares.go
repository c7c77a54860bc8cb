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
type Shares struct {
	c      *config.Config
	volume volumeBytes
}

// New returns the budgets for the given configuration. The volume size imposes no limits until
// DetectVolumeSize is called.
func New(c *config.Config) *Shares { return &Shares{c: c} }

// DetectVolumeSize reads the size of the volume that holds the data directory, which must exist.
func (s *Shares) FindVolume() {
	v, err := disk.VolumeOf(s.c.DataDir)
	if err != nil {
		s.c.Logger.Warn("failed to determine the volume size; the quota and the WAL limits are not adjusted to it", "data-dir", s.c.DataDir, "error", err)
	}
	s.volume = volumeBytes(v.SizeBytes)
}

// FitQuota lowers a quota that is too large for the volume, so that clients get the "database space exceeded"
// error before the disk is full.
func (s *Shares) FitQuota() {
	quota, most := s.QuotaBytes(), s.volume.maxQuota(s.c.StorageEngine)
	if s.volume == 0 || quota <= most { // a negative quota means none
		return
	}
	s.c.Logger.Warn("the volume is too small for the quota; using a lower quota", "data-dir", s.c.DataDir,
		"volume-bytes", int64(s.volume), "volume", humanize.IBytes(uint64(s.volume)),
		"quota-backend-bytes", quota, "quota", humanize.IBytes(uint64(quota)),
		"lowered-quota-bytes", most, "lowered-quota", humanize.IBytes(uint64(most)))
	s.c.QuotaBackendBytes = most
}

// QuotaBytes returns the effective quota. A negative value means no quota.
func (s *Shares) QuotaBytes() int64 { return cmp.Or(s.c.QuotaBackendBytes, DefaultQuotaBytes) }

// VolumeBytes returns the size of the data directory's volume, or 0 if it is unknown.
func (s *Shares) VolumeBytes() int64 { return int64(s.volume) }

// SegmentBytes returns the WAL segment size, or 0 for the default of package wal.
func (s *Shares) SegmentBytes() int64 { return s.volume.segment() }

// LogLimits returns the per-group Raft log limits for the given number of groups.
func (s *Shares) LogLimits(groups int) driver.LogLimits { return s.volume.logLimits(groups) }

// Each kind of in-flight client data gets a fraction of the Go heap limit, so that a small container survives
// any load. A command is in memory up to four times: as received, in its Raft entry, in the WAL buffer and in
// the engine. A response is in memory twice while it is being encoded. The remainder is for the index,
// connections and the garbage collector. Without a heap limit, each kind uses its default budget.
const (
	requestsShare  = 16
	pendingShare   = 8 // also covers small requests, which the requests budget does not count
	responsesShare = 4
	outboxesShare  = 16
	replaysShare   = 16
	answerShare    = 8
)

// maxPendingBytes caps the request budgets. A larger budget would only lengthen the queues.
const maxPendingBytes = 256 << 20

// RequestsBytes returns the budget for large in-flight requests, or 0 for the default of package rpc.
func (s *Shares) RequestsBytes() int64 {
	return s.volume.bound(min(s.c.MemoryBytes/requestsShare, maxPendingBytes), requestsVolumeShare)
}

// ResponsesBytes returns the budget for responses that clients have not read yet, or 0 for the default of
// package rpc.
func (s *Shares) ResponsesBytes() int64 { return s.c.MemoryBytes / responsesShare }

// PendingBytes returns the per-group budget for pending proposals, given the number of groups, or 0 for the
// default of package driver.
func (s *Shares) PendingBytes(groups int) int {
	return int(s.volume.bound(min(s.c.MemoryBytes/pendingShare, maxPendingBytes), pendingVolumeShare)) / groups
}

// MaxWriteResponseBytes returns the maximum size of the response to a write, or 0 for the default of package
// rpc.
func (s *Shares) AnswerBytes() int64 { return s.c.MemoryBytes / answerShare }

// WatchOptions returns the watch options with the event budgets, which all groups share.
func (s *Shares) WatchOptions() watch.Options {
	return watch.Options{
		ProgressInterval: s.c.WatchProgressInterval,
		OutboxesBytes:    s.c.MemoryBytes / outboxesShare,
		ReplaysBytes:     s.c.MemoryBytes / replaysShare,
	}
}
