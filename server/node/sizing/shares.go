// Package sizing divides the memory and the volume of a member among its parts, so that neither runs
// out. storage and node ask it when they open the log, the engines and the groups.
package sizing

import (
	"cmp"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/store/watch"
	"metastore.io/metastore/server/sys/disk"
)

// DefaultQuotaBytes is the quota of a member whose settings have none. It is also rpc's default.
const DefaultQuotaBytes = 2 << 30

// Shares says how much of its memory and its volume each part of a member may take.
type Shares struct {
	c      *config.Config
	volume volumeBytes
}

// New returns the shares of a member with these settings. Before FindVolume, the volume bounds
// nothing.
func New(c *config.Config) *Shares { return &Shares{c: c} }

// FindVolume finds the size of the volume with the data dir, which has to exist.
func (s *Shares) FindVolume() {
	v, err := disk.VolumeOf(s.c.DataDir)
	if err != nil {
		s.c.Logger.Warn("the size of the volume is not known, so quota and log are not fitted to it", "data-dir", s.c.DataDir, "error", err)
	}
	s.volume = volumeBytes(v.SizeBytes)
}

// FitQuota lowers a quota that the volume has no room for, so that clients get the error for
// exceeded space before the disk is full.
func (s *Shares) FitQuota() {
	quota, most := s.QuotaBytes(), s.volume.maxQuota(s.c.StorageEngine)
	if s.volume == 0 || quota <= most { // a negative quota means none
		return
	}
	s.c.Logger.Warn("the volume is too small for the quota; a lower quota is used", "data-dir", s.c.DataDir,
		"volume-bytes", int64(s.volume), "volume", humanize.IBytes(uint64(s.volume)),
		"quota-backend-bytes", quota, "quota", humanize.IBytes(uint64(quota)),
		"lowered-quota-bytes", most, "lowered-quota", humanize.IBytes(uint64(most)))
	s.c.QuotaBackendBytes = most
}

// QuotaBytes is the quota in effect; negative: none.
func (s *Shares) QuotaBytes() int64 { return cmp.Or(s.c.QuotaBackendBytes, DefaultQuotaBytes) }

// VolumeBytes is the size of the volume with the data dir; 0: it is not known.
func (s *Shares) VolumeBytes() int64 { return int64(s.volume) }

// SegmentBytes is the size of the log's files; 0 is the default of raftlog.
func (s *Shares) SegmentBytes() int64 { return s.volume.segment() }

// LogLimits returns the limits for the log of each group if there are so many groups.
func (s *Shares) LogLimits(groups int) driver.LogLimits { return s.volume.logLimits(groups) }

// Each kind of data under way for clients gets a share of the memory that the Go heap may take, so
// that a small container holds under any load. A command is in memory up to four times: as
// received, in its entry, in the log's buffer and in the engine. A response is there twice while it
// is encoded. The rest is for the index, connections and the garbage collector. If the heap has no
// limit, each kind has its default budget.
const (
	requestsShare  = 16
	pendingShare   = 8 // also has the small requests, which requestsShare does not count
	responsesShare = 4
	outboxesShare  = 16
	replaysShare   = 16
	answerShare    = 8
)

// maxPendingBytes is the largest budget. More would only make queues longer.
const maxPendingBytes = 256 << 20

// RequestsBytes is for the large requests that are under way; 0 is the default of rpc.
func (s *Shares) RequestsBytes() int64 {
	return s.volume.bound(min(s.c.MemoryBytes/requestsShare, maxPendingBytes), requestsVolumeShare)
}

// ResponsesBytes is for the responses that clients have not read yet; 0 is the default of rpc.
func (s *Shares) ResponsesBytes() int64 { return s.c.MemoryBytes / responsesShare }

// PendingBytes is for the commands that wait for the log in each group, if there are so many
// groups; 0 is the default of host.
func (s *Shares) PendingBytes(groups int) int {
	return int(s.volume.bound(min(s.c.MemoryBytes/pendingShare, maxPendingBytes), pendingVolumeShare)) / groups
}

// AnswerBytes is the size of the largest answer to a write; 0 is the default of rpc.
func (s *Shares) AnswerBytes() int64 { return s.c.MemoryBytes / answerShare }

// WatchOptions has the budgets for events. They are shared by all groups.
func (s *Shares) WatchOptions() watch.Options {
	return watch.Options{
		ProgressInterval: s.c.WatchProgressInterval,
		OutboxesBytes:    s.c.MemoryBytes / outboxesShare,
		ReplaysBytes:     s.c.MemoryBytes / replaysShare,
	}
}
