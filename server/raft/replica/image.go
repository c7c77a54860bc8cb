package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// An index checkpoint may be stored next to an engine. Unless a compaction has removed rows since it was
// written, startup loads the checkpoint and scans only the newer rows, instead of all rows.
const (
	imageSuffix = ".index"
	// tempSuffix marks a checkpoint that is still being written.
	newSuffix = ".new"
)

// ErrNoCheckpointSpace means that the volume has no space for an index checkpoint. The only consequence is a
// slower next startup.
var ErrNoImageRoom = errors.New("replica: not enough free space on the volume for an index checkpoint")

// OpenState opens the state machine on the current engine, using its index checkpoint if that is valid.
func (e *Engines) OpenState(o state.Options) (*state.Machine, error) {
	image, err := e.OpenImage()
	if err != nil {
		if o.OnImage != nil {
			o.OnImage(err)
		}
		return state.Open(o)
	}
	if image == nil {
		return state.Open(o)
	}
	o.Image = image
	m, err := state.Open(o)
	_ = image.Close() // read-only
	return m, err
}

// OpenCheckpoint opens the current engine's index checkpoint. It returns nil if there is none.
func (e *Engines) OpenImage() (io.ReadCloser, error) {
	f, err := e.fs.Open(e.path(e.current) + imageSuffix)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	size, err := f.SizeBytes()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{io.NewSectionReader(f, 0, size), f}, nil
}

// WriteCheckpoint replaces the current engine's index checkpoint with the content that write produces.
func (e *Engines) WriteImage(write func(io.WriterAt) error) error {
	i := e.NewImage()
	if err := i.Write(write); err != nil {
		return err
	}
	return i.Use()
}

// RemoveCheckpointIfFull removes the current engine's index checkpoint if the volume is short of space, and
// then returns ErrNoCheckpointSpace, meaning that no new checkpoint should be written either. Call it before
// a flush.
func (e *Engines) MakeRoom() error {
	if e.HasImageRoom == nil || e.HasImageRoom() {
		return nil
	}
	if err := e.NewImage().RemoveLast(); err != nil {
		return err
	}
	return ErrNoImageRoom
}

// Checkpoint is a new index checkpoint for an engine. It is written to a temporary file, and then committed
// or discarded.
type Image struct {
	fs      disk.FS
	dir     string
	name    string
	hasRoom func() bool
}

// NewCheckpoint returns a Checkpoint for the current engine. It does not write anything yet.
func (e *Engines) NewImage() Image {
	e.mu.Lock()
	defer e.mu.Unlock()
	return Image{e.fs, e.dir, e.path(e.current) + imageSuffix, e.HasImageRoom}
}

// Write writes the content that write produces to the temporary file, and syncs it.
func (i Image) Write(write func(io.WriterAt) error) error {
	f, err := i.fs.Create(i.name + newSuffix)
	if err != nil {
		return fmt.Errorf("write the index checkpoint: %w", err)
	}
	if err = write(&gentleFile{File: f, hasRoom: i.hasRoom}); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write the index checkpoint: %w", errors.Join(err, i.Drop()))
	}
	return nil
}

// Commit durably replaces the previous checkpoint with the one that was written.
func (i Image) Use() error {
	err := i.fs.Rename(i.name+newSuffix, i.name)
	if err == nil {
		err = i.fs.SyncDir(i.dir)
	}
	if err != nil {
		return fmt.Errorf("commit the index checkpoint: %w", err)
	}
	return nil
}

// RemovePrevious removes the checkpoint that Commit would replace, if there is one.
func (i Image) RemoveLast() error {
	if err := i.fs.Remove(i.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove the index checkpoint: %w", err)
	}
	return nil
}

// Discard removes the temporary file of a written checkpoint.
func (i Image) Drop() error { return i.fs.Remove(i.name + newSuffix) }

// syncEveryBytes is how much of a checkpoint is written between syncs. Syncing much more at once would delay
// the WAL's syncs.
const syncEveryBytes = 1 << 20

// incrementalSyncFile syncs after every syncEveryBytes, and fails when the volume runs low on space.
type gentleFile struct {
	disk.File
	hasRoom  func() bool
	unsynced int
}

// WriteAt implements io.WriterAt.
func (f *gentleFile) WriteAt(b []byte, at int64) (int, error) {
	n, err := f.File.WriteAt(b, at)
	if f.unsynced += n; err == nil && f.unsynced >= syncEveryBytes {
		f.unsynced = 0
		if f.hasRoom != nil && !f.hasRoom() {
			return n, ErrNoImageRoom
		}
		err = f.Sync()
	}
	return n, err
}
