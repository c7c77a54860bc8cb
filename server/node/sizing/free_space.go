package sizing

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/sys/disk"
)

// LogHeadroom returns how many more bytes the WAL may grow, from its current size of logBytes, to retain
// entries for members that are catching up after a snapshot. The result is negative if the WAL is already too
// large.
func (s *Budgets) LogHeadroom(logBytes int64) int64 { return min(maxLogBytes-logBytes, s.spareBytes()) }

// HasCheckpointSpace reports whether the volume has enough free space for index checkpoints.
func (s *Budgets) HasCheckpointSpace() bool { return s.spareBytes() >= 0 }

// spareBytes returns the volume's free space beyond reservedBytes. It is negative if less than the reserve is
// free.
func (s *Budgets) spareBytes() int64 {
	v, err := disk.VolumeOf(s.cfg.DataDir)
	if err != nil || v.SizeBytes == 0 {
		return math.MaxInt64 // the free space is unknown
	}
	return v.FreeBytes - volumeBytes(v.SizeBytes).reservedBytes(s.cfg.StorageEngine, s.QuotaBytes())
}

// CheckFreeSpace returns an error if the volume cannot hold this many more bytes of an incoming snapshot in
// addition to the current data.
func (s *Budgets) CheckFreeSpace(bytes int64) error {
	v, err := disk.VolumeOf(s.cfg.DataDir)
	if err != nil {
		return nil // the free space is unknown, for example on other operating systems
	}
	if reserve := min(v.SizeBytes/reserveDivisor, maxReserveBytes); v.SizeBytes > 0 && v.FreeBytes-bytes < reserve {
		return fmt.Errorf("the volume has too little free space for a snapshot in addition to the data that it replaces: %s of %s "+
			"are free; delete keys and compact, replace this member, or expand the volume",
			humanize.IBytes(uint64(v.FreeBytes)), humanize.IBytes(uint64(v.SizeBytes)))
	}
	return nil
}
