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
// reservedBytes. This needs no dedicated part, because the space is released if the data grows. The same
// applies to index checkpoints.
//
// Raft groups share each part equally. When a group is added, the running groups keep their larger shares
// until the next restart. With up to three groups, the remainder covers the difference.
const (
	unflushedDivisor = 8
	flushDivisor     = 32
	// requestsVolumeDivisor and pendingVolumeDivisor limit in-flight requests.
	requestsVolumeDivisor = 32
	pendingVolumeDivisor  = 16
	catchUpDivisor        = 32
	segmentDivisor        = 128

	// 1/reserveDivisor of the volume, up to maxReserveBytes, must stay free while a snapshot is received.
	reserveDivisor  = 16
	maxReserveBytes = 64 << 20

	minSegmentBytes, maxSegmentBytes = 1 << 20, 64 << 20
	maxLogPartBytes                  = 64 << 20
	// retentionReserveFraction of the volume, up to maxRetentionReserveBytes, must stay free while the WAL
	// retains entries for members that are catching up after a snapshot. A third of this reserve is for
	// unflushed entries, because applies then wait for a flush at half the usual limit. Flushes and
	// compactions need the rest.
	retentionReserveFraction = 3.0 / 16
	maxRetentionReserveBytes = maxHeadroomBytes / 2
	// maxRetainedWALBytes is the maximum size to which the WAL may grow to retain entries for members that
	// are catching up after a snapshot. A restart has to read all of it.
	maxLogBytes = 8 << 30
	// maxHeadroomBytes is the maximum space that a volume needs in addition to the data.
	maxHeadroomBytes = 2 << 30
)

// volumeBytes is the size of the data directory's volume. Zero means unknown, and imposes no limits.
type volumeBytes int64

// segmentBytes returns the WAL segment size.
func (v volumeBytes) segmentBytes() int64 {
	if v == 0 {
		return 0
	}
	return min(max(int64(v)/segmentDivisor, minSegmentBytes), maxSegmentBytes)
}

// logLimits returns the per-group Raft log limits for the given number of groups.
func (v volumeBytes) logLimits(groups int) driver.LogLimits {
	return driver.LogLimits{
		FlushBytes:        min(int64(v)/flushDivisor, maxLogPartBytes) / int64(groups),
		CatchUpBytes:      min(int64(v)/catchUpDivisor, maxLogPartBytes) / int64(groups),
		MaxUnflushedBytes: int64(v) / unflushedDivisor / int64(groups),
	}
}

// capBudget limits a budget for pending proposals to 1/divisor of the volume. A budget of 0 means
// maxPendingBytes.
func (v volumeBytes) capBudget(budget int64, divisor int64) int64 {
	if v == 0 {
		return budget
	}
	return min(cmp.Or(budget, maxPendingBytes), int64(v)/divisor)
}

// maxQuota returns the largest quota that fits on the volume.
func (v volumeBytes) maxQuota(engine string) int64 {
	if engine == config.EngineMemory {
		return (int64(v) - min(int64(v)/4, maxHeadroomBytes)) / 2
	}
	return int64(v) - min(3*int64(v)/8, maxHeadroomBytes)
}

// reservedBytes returns the space that retained WAL entries and index checkpoints must leave free. The memory
// engine also needs space to write another snapshot file.
func (v volumeBytes) reservedBytes(engine string, quota int64) int64 {
	reserve := min(int64(retentionReserveFraction*float64(v)), maxRetentionReserveBytes)
	if engine == config.EngineMemory {
		maxQuota := v.maxQuota(engine)
		if quota >= 0 {
			maxQuota = min(maxQuota, quota)
		}
		reserve += maxQuota
	}
	return reserve
}
