package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"time"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// The file log/SCRUB holds a ScrubProgress as JSON. It has no checksum, because a wrong position affects only
// one pass. It is in log/ for the same reason as log/CORRUPT.
const (
	scrubFileName     = "SCRUB"
	maxScrubFileBytes = 4 << 10
)

// ScrubProgress is the position of the scrub, which verifies all engine files in passes.
type ScrubProgress struct {
	// StartedAt is when the latest pass started. CompletedAt is when a pass last completed.
	StartedAt   time.Time `json:"started,omitzero"`
	CompletedAt time.Time `json:"completed,omitzero"`
	// Group is the Raft group that is being scrubbed, or 0 between passes. Its files with numbers less than
	// BelowFile remain, and so do all later groups.
	Group     state.GroupID `json:"group,omitempty"`
	BelowFile uint64        `json:"below_file,omitempty"`
}

// ReadScrubProgress returns the saved position of the scrub, or the zero value if there is none.
func (d *Dir) ReadScrubProgress() (p ScrubProgress, err error) {
	name := path.Join(d.WALPath(), scrubFileName)
	b, err := disk.ReadFile(d.fs, name, maxScrubFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	if err != nil {
		return p, err
	}
	if err := json.Unmarshal(b, &p); err != nil {
		return ScrubProgress{}, fmt.Errorf("decode %s: %w", name, err)
	}
	return p, nil
}

// WriteScrubProgress atomically saves the position of the scrub.
func (d *Dir) WriteScrubProgress(p ScrubProgress) error {
	b, err := json.Marshal(p)
	if err != nil {
		return err
	}
	return disk.WriteFileAtomic(d.fs, d.WALPath(), scrubFileName, append(b, '\n'))
}
