package replica

import (
	"errors"
	"fmt"
	"io"
	"io/fs"

	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// Beside an engine may lie an image of its state's index. A start reads the image and the rows
// that came after it, instead of all rows, if no compaction has removed rows since.
const (
	imageSuffix = ".index"
	// newSuffix ends the name of an image that is being written.
	newSuffix = ".new"
)

// ErrNoImageRoom means that the volume has no room for an image. Only the next start takes longer.
var ErrNoImageRoom = errors.New("replica: the volume has no room for an image of the index")

// OpenState opens the state of the engine in use, with its image if that is of use.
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
	_ = image.Close() // it was only read from
	return m, err
}

// OpenImage opens the image beside the engine in use; nil when there is none.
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

// WriteImage replaces the image beside the engine in use. The content comes from write.
func (e *Engines) WriteImage(write func(io.WriterAt) error) error {
	i := e.NewImage()
	if err := i.Write(write); err != nil {
		return err
	}
	return i.Use()
}

// MakeRoom removes the image beside the engine in use if the volume has no room for it. Call it
// before a flush. After that, ErrNoImageRoom says that there is to be no new image either.
func (e *Engines) MakeRoom() error {
	if e.HasImageRoom == nil || e.HasImageRoom() {
		return nil
	}
	if err := e.NewImage().RemoveLast(); err != nil {
		return err
	}
	return ErrNoImageRoom
}

// Image is a new image beside an engine.
type Image struct {
	fs      disk.FS
	dir     string
	name    string
	hasRoom func() bool
}

// NewImage returns an image for the engine in use.
func (e *Engines) NewImage() Image {
	e.mu.Lock()
	defer e.mu.Unlock()
	return Image{e.fs, e.dir, e.path(e.current) + imageSuffix, e.HasImageRoom}
}

// Write writes the image. The content comes from write.
func (i Image) Write(write func(io.WriterAt) error) error {
	f, err := i.fs.Create(i.name + newSuffix)
	if err != nil {
		return fmt.Errorf("write an image of the index: %w", err)
	}
	if err = write(&gentleFile{File: f, hasRoom: i.hasRoom}); err == nil {
		err = f.Sync()
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write an image of the index: %w", errors.Join(err, i.Drop()))
	}
	return nil
}

// Use puts a written image in the place of the last one.
func (i Image) Use() error {
	err := i.fs.Rename(i.name+newSuffix, i.name)
	if err == nil {
		err = i.fs.SyncDir(i.dir)
	}
	if err != nil {
		return fmt.Errorf("use an image of the index: %w", err)
	}
	return nil
}

// RemoveLast removes the image that Use would replace, if there is one.
func (i Image) RemoveLast() error {
	if err := i.fs.Remove(i.name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove an image of the index: %w", err)
	}
	return nil
}

// Drop removes a written image.
func (i Image) Drop() error { return i.fs.Remove(i.name + newSuffix) }

// syncEveryBytes is how much of an image is written between two syncs. A sync of much more at once
// would hold up the syncs of the log.
const syncEveryBytes = 1 << 20

// gentleFile syncs what is written to it piece by piece, as long as the volume has room.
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
