package sizing

import (
	"fmt"
	"math"

	"github.com/dustin/go-humanize"

	"metastore.io/metastore/server/sys/disk"
)

// LogRoom is how many more bytes the log may take for members that catch up after a snapshot, if it
// has logBytes now. Negative: it has too many already.
func (s *Shares) LogRoom(logBytes int64) int64 { return min(maxLogBytes-logBytes, s.spareBytes()) }

// HasImageRoom tells whether the volume has room for images of the keys' index.
func (s *Shares) HasImageRoom() bool { return s.spareBytes() >= 0 }

// spareBytes is how much of the volume is free beyond reserveFor. Negative: not even that is free.
func (s *Shares) spareBytes() int64 {
	v, err := disk.VolumeOf(s.c.DataDir)
	if err != nil || v.SizeBytes == 0 {
		return math.MaxInt64 // it is not known
	}
	return v.FreeBytes - volumeBytes(v.SizeBytes).reserveFor(s.c.StorageEngine, s.QuotaBytes())
}

// CheckRoom fails if the volume has no room for so many more bytes of another member's snapshot.
// The data in use stay beside it.
func (s *Shares) CheckRoom(bytes int64) error {
	v, err := disk.VolumeOf(s.c.DataDir)
	if err != nil {
		return nil // the room is not known, as on other systems
	}
	if reserve := min(v.SizeBytes/reserveShare, maxReserveBytes); v.SizeBytes > 0 && v.FreeBytes-bytes < reserve {
		return fmt.Errorf("the volume has no room for a snapshot beside the data that it replaces: %s of %s are free; delete keys and compact, replace this member, or grow the volume",
			humanize.IBytes(uint64(v.FreeBytes)), humanize.IBytes(uint64(v.SizeBytes)))
	}
	return nil
}
