package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
)

// The file log/CORRUPT records that the member found corruption that a start might not find again. Its
// existence is the record, so that it works even if a full or failing volume stores no content. The content is
// for people: the time in RFC 3339 format, a space, and the error.
//
// The file is in log/ because every release, and every command that error messages suggest, moves or deletes
// that directory with the data. The record therefore never outlives the data that it is about.
//
// The file log/CORRUPT-LATENT has the same format. It records corruption that does not keep the member from serving.
// It is a separate file so that earlier releases, which never start with log/CORRUPT, still start after a rollback.
const (
	corruptionFileName       = "CORRUPT"
	latentCorruptionFileName = "CORRUPT-LATENT"
	maxCorruptionFileBytes   = 64 << 10
)

// RecordCorruption durably records that the data is corrupt, unless that is already recorded. It does nothing
// after Close, when the directory may belong to another process.
func (d *Dir) RecordCorruption(cause error, now time.Time) error {
	return d.recordOnce(corruptionFileName, &d.isCorruptionRecorded, cause, now)
}

// RecordLatentCorruption is like RecordCorruption, for corruption that does not keep the member from serving.
func (d *Dir) RecordLatentCorruption(cause error, now time.Time) error {
	return d.recordOnce(latentCorruptionFileName, &d.isLatentCorruptionRecorded, cause, now)
}

func (d *Dir) recordOnce(fileName string, isRecorded *bool, cause error, now time.Time) error {
	d.corruptionMu.Lock()
	defer d.corruptionMu.Unlock()
	if *isRecorded || d.isClosed {
		return nil
	}
	f, err := d.fs.Create(path.Join(d.WALPath(), fileName))
	if err != nil {
		return fmt.Errorf("record the corruption: %w", err)
	}
	text := fmt.Appendf(nil, "%s %v\n", now.UTC().Format(time.RFC3339), cause)
	_, err = f.WriteAt(text[:min(len(text), maxCorruptionFileBytes)], 0)
	if err := errors.Join(err, f.Sync(), f.Close(), d.fs.SyncDir(d.WALPath())); err != nil {
		return fmt.Errorf("record the corruption: %w", err)
	}
	*isRecorded = true
	return nil
}

// RequireNoRecordedCorruption returns an error with the code exit.DataCorrupt if corruption was recorded.
func (d *Dir) RequireNoRecordedCorruption() error {
	name := path.Join(d.WALPath(), corruptionFileName)
	return d.requireNoRecord(name,
		"; replace it, or, if no other member or backup has the data, delete "+name+" to start it anyway")
}

// RequireNoLatentCorruption returns an error with the code exit.DataCorrupt if latent corruption was recorded.
func (d *Dir) RequireNoLatentCorruption() error {
	name := path.Join(d.WALPath(), latentCorruptionFileName)
	return d.requireNoRecord(name, ", as recorded in "+name)
}

func (d *Dir) requireNoRecord(name, messageSuffix string) error {
	text, err := disk.ReadFile(d.fs, name, maxCorruptionFileBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("look for recorded corruption: %w", err)
	}
	return exit.Errorf(exit.DataCorrupt, "this member found its data to be corrupt in an earlier run (%s)%s",
		strings.TrimSpace(string(text)), messageSuffix)
}
