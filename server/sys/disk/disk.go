// Package disk is the file system for the data of a member. FS is an interface small
// enough to be simulated. OS implements it with the operating system, Overlay keeps all
// writes in memory, and memdisk simulates faults for tests. Only File.Sync and
// FS.SyncDir make anything durable. The log, the memory engine and the data dir use it.
package disk

import "io"

// FS is a tree of files named by slash-separated paths. All methods may run
// concurrently.
type FS interface {
	// Create makes an empty file, or empties the one that is there. The name is durable
	// only after SyncDir of its folder.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing. If there is none, the error is
	// fs.ErrNotExist.
	Open(name string) (File, error)
	// MkdirAll makes a folder and its parents, with mode 0700.
	MkdirAll(dir string) error
	// List returns the names in a folder, sorted.
	List(dir string) ([]string, error)
	// Rename replaces newName atomically; durable only after SyncDir.
	Rename(oldName, newName string) error
	// Remove deletes a file, and RemoveAll a folder with all in it. Both are durable only
	// after SyncDir.
	Remove(name string) error
	RemoveAll(name string) error
	// SyncDir makes the names in a folder durable.
	SyncDir(dir string) error
	// Lock locks a file exclusively, and makes it if it is missing. If another process
	// has the lock, it returns ErrLocked at once. Closing the result unlocks the file.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt may run concurrently with everything except Close. Only
// one goroutine may call the other methods.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// SizeBytes is the file's length.
	SizeBytes() (int64, error)
	// Truncate sets the length.
	Truncate(sizeBytes int64) error
	// Sync makes all written bytes, and the length, durable.
	Sync() error
}
