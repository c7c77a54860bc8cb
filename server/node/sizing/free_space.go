package sizing

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/sys/disk"
)

// WALHeadroomBytes returns how many more bytes the WAL may grow, from its current size of logBytes, to retain
// entries for members that are catching up after a snapshot. The result is negative if the WAL is already too
// large.
func (s *ResourceBudgets) WALHeadroomBytes(logBytes int64) int64 {
	return min(maxRetainedWALBytes-logBytes, s.freeBytesBeyondReserve())
}

// HasSpaceForIndexCheckpoint reports whether the volume has enough free space for index checkpoints.
func (s *ResourceBudgets) HasSpaceForIndexCheckpoint() bool { return s.freeBytesBeyondReserve() >= 0 }

// freeBytesBeyondReserve returns the volume's free space minus the space that must stay free
// (reservedFreeBytes). The result can be negative.
func (s *ResourceBudgets) freeBytesBeyondReserve() int64 {
	v, err := disk.VolumeOf(s.cfg.DataDir)
	if err != nil || v.SizeBytes == 0 {
		return math.MaxInt64 // The free space is unknown, so it imposes no limit.
	}
	return v.FreeBytes - volumeSize(v.SizeBytes).reservedFreeBytes(s.cfg.StorageEngine, s.QuotaBytes())
}

// CheckFreeSpace returns an error if the volume is too full to receive the given number of additional bytes
// of a Raft snapshot.
func (s *ResourceBudgets) CheckFreeSpace(bytes int64) error {
	v, err := disk.VolumeOf(s.cfg.DataDir)
	if err != nil {
		return nil // Skip the check if the free space is unknown, for example on an unsupported OS.
	}
	if reserve := min(v.SizeBytes/minFreeSpaceVolumeSizeDivisor, maxRequiredFreeSpaceBytes); v.SizeBytes > 0 &&
		v.FreeBytes-bytes < reserve {
		return fmt.Errorf("the volume has too little free space for a snapshot in addition to the data that it replaces: %s of %s "+
			"are free; delete keys and compact, replace this member, or expand the volume",
			humanize.IBytes(uint64(v.FreeBytes)), humanize.IBytes(uint64(v.SizeBytes)))
	}
	return nil
}
