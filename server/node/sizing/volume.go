package sizing

import (
	"cmp"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
)

// A member divides its volume so that even a small volume never fills up. A large volume has more space than
// all parts need, so it imposes no limits. The parts are:
//
//	quota      5/8 of the volume; 3/8 with the memory engine, which writes each
//	           snapshot file before it deletes the previous one
//	WAL        up to 1/8 for unflushed entries, 1/32 for lagging members, and four
//	           segments of 1/128 each that are in use, started or kept for reuse
//	remainder  files that flushes and compactions write before old files are deleted
//
// While another member is catching up after a snapshot, the WAL may also use the volume's free space beyond
// reservedFreeBytes. This needs no dedicated part, because the space is released if the data grows. The same
// applies to index checkpoints.
//
// Raft groups share each part equally. When a group is added, the running groups keep their larger shares
// until the next restart. With up to three groups, the remainder covers the difference.
const (
	unflushedWALVolumeSizeDivisor   = 8
	flushThresholdVolumeSizeDivisor = 32
	// These divisors limit in-flight requests and pending proposals to a fraction of the volume size, because
	// their data is about to be written to the volume.
	requestBudgetVolumeSizeDivisor  = 32
	proposalBudgetVolumeSizeDivisor = 16
	catchUpWALVolumeSizeDivisor     = 32
	walSegmentVolumeSizeDivisor     = 128

	// While a snapshot is being received, the volume size divided by this value must stay free. The reserve
	// is capped at maxRequiredFreeSpaceBytes.
	minFreeSpaceVolumeSizeDivisor = 16
	maxRequiredFreeSpaceBytes     = 64 << 20

	minWALSegmentBytes, maxWALSegmentBytes = 1 << 20, 64 << 20
	maxRaftLogSizeThresholdBytes           = 64 << 20
	// walRetentionReserveFraction is the fraction of the volume that must stay free while the WAL retains
	// entries for members that are catching up after a snapshot. The reserve is capped at
	// maxWALRetentionReserveBytes.
	//
	// A third of the reserve is for WAL entries that the storage engine has not flushed yet; their limit is
	// halved while a member catches up. The rest is for the engine's flushes and compactions.
	walRetentionReserveFraction = 3.0 / 16
	maxWALRetentionReserveBytes = maxVolumeHeadroomBytes / 2
	// maxRetainedWALBytes is the maximum size to which the WAL may grow to retain entries for members that
	// are catching up after a snapshot. A restart has to read all of it.
	maxRetainedWALBytes = 8 << 30
	// maxVolumeHeadroomBytes caps the part of the volume that is set aside for the WAL and temporary files,
	// and is therefore not available for the quota.
	maxVolumeHeadroomBytes = 2 << 30
)

// volumeSize is the size of the data directory's volume. Zero means unknown, and imposes no limits.
type volumeSize int64

// walSegmentBytes returns the WAL segment size for a volume of this size, or 0 if the volume size is unknown.
func (v volumeSize) walSegmentBytes() int64 {
	if v == 0 {
		return 0
	}
	return min(max(int64(v)/walSegmentVolumeSizeDivisor, minWALSegmentBytes), maxWALSegmentBytes)
}

// raftLogLimits returns the size limits for each Raft group's log, given the number of groups that share the
// volume.
func (v volumeSize) raftLogLimits(groups int) driver.LogLimits {
	return driver.LogLimits{
		FlushThresholdBytes: min(int64(v)/flushThresholdVolumeSizeDivisor, maxRaftLogSizeThresholdBytes) / int64(groups),
		MaxCatchUpBytes:     min(int64(v)/catchUpWALVolumeSizeDivisor, maxRaftLogSizeThresholdBytes) / int64(groups),
		MaxUnflushedBytes:   int64(v) / unflushedWALVolumeSizeDivisor / int64(groups),
	}
}

// capBudgetByVolumeSize limits a memory budget for requests or proposals to 1/divisor of the volume size,
// because their data is about to be written to the volume. A budget of 0 is treated as maxRequestBudgetBytes.
func (v volumeSize) capBudgetByVolumeSize(budget int64, divisor int64) int64 {
	if v == 0 {
		return budget
	}
	return min(cmp.Or(budget, maxRequestBudgetBytes), int64(v)/divisor)
}

// maxQuotaBytes returns the largest quota that fits on the volume.
func (v volumeSize) maxQuotaBytes(engine string) int64 {
	if engine == config.EngineMemory {
		return (int64(v) - min(int64(v)/4, maxVolumeHeadroomBytes)) / 2
	}
	return int64(v) - min(3*int64(v)/8, maxVolumeHeadroomBytes)
}

// reservedFreeBytes returns how much of the volume must stay free when the member stores optional data: index
// checkpoints, and WAL entries retained for lagging members. With the memory engine, it includes space for
// one more snapshot file.
func (v volumeSize) reservedFreeBytes(engine string, quota int64) int64 {
	reserve := min(int64(walRetentionReserveFraction*float64(v)), maxWALRetentionReserveBytes)
	if engine == config.EngineMemory {
		maxQuota := v.maxQuotaBytes(engine)
		if quota >= 0 {
			maxQuota = min(maxQuota, quota)
		}
		reserve += maxQuota
	}
	return reserve
}
