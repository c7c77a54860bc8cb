package dirswap

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/sys/disk"
)

// restoreRecordFile holds the Record. It is the last file that a restore writes to a data
// directory, and so marks the directory as complete.
const restoreRecordFile = "RESTORED"

const maxRestoreRecordBytes = 64 << 10

// Record identifies the restore that created a data directory.
type Record[R any] struct {
	RestoreID string `json:"once"`
	// ReplacedDataDir is true if the restore replaced an existing data directory.
	ReplacedDataDir bool `json:"replaced"`
	Result          R    `json:"restored"`
	// Args holds the arguments of the restore. It is nil in records written by older versions.
	Args map[string]string `json:"request,omitempty"`
	// SnapshotFingerprint identifies the raw snapshot file that was restored, if any. It is empty in records
	// written by older versions.
	SnapshotFingerprint string `json:"fingerprint,omitempty"`
}

// ReadRecord returns the restore record in dir, or nil if dir was not completed by a restore with this ID.
func (s *Swap[R]) ReadRecord(dir string) (*Record[R], error) {
	b, err := disk.ReadFile(s.fs, filepath.Join(dir, restoreRecordFile), maxRestoreRecordBytes)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil, nil
	}
	if err != nil {
		return nil, failure.WrapLocalIOError("read the restore record in "+dir, err)
	}
	var record Record[R]
	if err := json.Unmarshal(b, &record); err != nil {
		return nil, failure.Errorf(failure.Failed, "cannot parse %s: %w", filepath.Join(dir, restoreRecordFile), err)
	}
	if record.RestoreID != s.restoreID {
		return nil, nil
	}
	return &record, nil
}

// WriteRecord writes the restore record, which marks the new data directory as complete.
func (s *Swap[R]) WriteRecord(content Record[R]) error {
	exists, err := s.dirExists(s.DataDir)
	if err != nil {
		return err
	}
	content.RestoreID = s.restoreID
	content.ReplacedDataDir = exists
	b, err := json.Marshal(content)
	if err != nil {
		return failure.WithReason(failure.Failed, err)
	}
	if err := disk.WriteFileAtomic(s.fs, s.NewDataDir, restoreRecordFile, b); err != nil {
		return failure.WrapLocalIOError("write the restore record in "+s.NewDataDir, err)
	}
	return nil
}
