// Package disk abstracts the file system that holds a member's data. The FS interface is small enough to
// simulate. OS implements it with the operating system, Overlay keeps all writes in memory, and package
// memdisk injects faults for tests. Only File.Sync and FS.SyncDir make anything durable. The WAL, the memory
// engine and package datadir use it.
package disk

import "io"

// FS is a tree of files with slash-separated paths. All methods are safe for concurrent use.
type FS interface {
	// Create creates a file, or truncates an existing one. The directory entry is durable only after SyncDir.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing. If the file does not exist, the error is
	// fs.ErrNotExist.
	Open(name string) (File, error)
	// MkdirAll creates a directory and its parents, with mode 0700.
	MkdirAll(dir string) error
	// List returns the sorted names of a directory's entries.
	List(dir string) ([]string, error)
	// Rename atomically replaces newName. The change is durable only after SyncDir.
	Rename(oldName, newName string) error
	// Remove deletes a file. The change is durable only after SyncDir.
	Remove(name string) error
	// RemoveAll deletes a directory and its contents. The change is durable only after SyncDir.
	RemoveAll(name string) error
	// SyncDir makes a directory's entries durable.
	SyncDir(dir string) error
	// Lock takes an exclusive lock on a file, creating it if necessary. If another process holds the lock,
	// Lock returns ErrLocked immediately. Closing the result releases the lock.
	Lock(name string) (io.Closer, error)
}

// File is an open file. ReadAt is safe for concurrent use with all methods except Close. The other methods
// must be called from one goroutine.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// SizeBytes returns the file's size.
	SizeBytes() (int64, error)
	// Truncate sets the file's size.
	Truncate(sizeBytes int64) error
	// Sync makes all written bytes, and the file's size, durable.
	Sync() error
	// DropCache asks the OS to drop the synced pages from offset on from its page cache.
	DropCache(offset int64)
}
