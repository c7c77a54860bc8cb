package sizing

import (
	"cmp"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/raft/driver"
)

// A member divides its volume, so that even a small one never fills up. A large volume has more
// room than all parts ever need, so it bounds nothing. The parts are:
//
//	quota      5/8 of the volume; 3/8 with the memory engine, which writes each dump
//	           beside the one before
//	log        up to 1/8 that is not flushed yet, 1/32 for members that lag, and four
//	           segments of 1/128 each that are in use, begun or kept for reuse
//	the rest   what flushes and compactions write before old files go
//
// While another member catches up after a snapshot, the log may also take the free space of the
// volume beyond reserveFor. It needs no part of its own for that, since it gives way if the data
// grow. The same holds for images of the keys' index.
//
// Groups share each part equally. When another group is added, the running ones keep their larger
// share until the next start. With up to three groups, the rest has room for that.
const (
	unflushedShare = 8
	flushShare     = 32
	// requestsVolumeShare and pendingVolumeShare bound the requests that are under way.
	requestsVolumeShare = 32
	pendingVolumeShare  = 16
	catchUpShare        = 32
	segmentShare        = 128

	// reserveShare of the volume, and at most maxReserveBytes, stay free when a snapshot
	// comes in.
	reserveShare    = 16
	maxReserveBytes = 64 << 20

	minSegmentBytes, maxSegmentBytes = 1 << 20, 64 << 20
	maxLogPartBytes                  = 64 << 20
	// keepingShare of the volume, and at most maxKeepingReserveBytes, stay free when the log keeps
	// entries for members that catch up after a snapshot. A third of this space is for entries that
	// are not flushed yet, since applying then waits for a flush at half of the usual limit. A
	// flush and compactions need the rest.
	keepingShare           = 3.0 / 16
	maxKeepingReserveBytes = maxHeadroomBytes / 2
	// maxLogBytes is how long the log may become for these members. A start has to read all of it.
	maxLogBytes = 8 << 30
	// maxHeadroomBytes is the most that a volume needs beside the data.
	maxHeadroomBytes = 2 << 30
)

// volumeBytes is the size of the volume with the data dir. 0: it is not known, and bounds nothing.
type volumeBytes int64

// segment is the size of the log's files.
func (v volumeBytes) segment() int64 {
	if v == 0 {
		return 0
	}
	return min(max(int64(v)/segmentShare, minSegmentBytes), maxSegmentBytes)
}

// logLimits returns the limits for the log of each group if there are so many groups.
func (v volumeBytes) logLimits(groups int) driver.LogLimits {
	return driver.LogLimits{
		FlushBytes:        min(int64(v)/flushShare, maxLogPartBytes) / int64(groups),
		CatchUpBytes:      min(int64(v)/catchUpShare, maxLogPartBytes) / int64(groups),
		MaxUnflushedBytes: int64(v) / unflushedShare / int64(groups),
	}
}

// bound lowers a budget for entries that wait for the log to a share of the volume. The budget 0
// stands for maxPendingBytes.
func (v volumeBytes) bound(budget int64, share int64) int64 {
	if v == 0 {
		return budget
	}
	return min(cmp.Or(budget, maxPendingBytes), int64(v)/share)
}

// maxQuota is the largest quota that the volume has room for.
func (v volumeBytes) maxQuota(engine string) int64 {
	if engine == config.EngineMemory {
		return (int64(v) - min(int64(v)/4, maxHeadroomBytes)) / 2
	}
	return int64(v) - min(3*int64(v)/8, maxHeadroomBytes)
}

// reserveFor is how much stays free when the log keeps entries for members that catch up after a
// snapshot, and when there are images of the keys' index. The memory engine needs room for another dump.
func (v volumeBytes) reserveFor(engine string, quota int64) int64 {
	reserve := min(int64(keepingShare*float64(v)), maxKeepingReserveBytes)
	if engine == config.EngineMemory {
		most := v.maxQuota(engine)
		if quota >= 0 {
			most = min(most, quota)
		}
		reserve += most
	}
	return reserve
}
