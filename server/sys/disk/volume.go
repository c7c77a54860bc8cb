package disk

// Volume is the size of the file system that has a folder, as far as this process may
// use it.
type Volume struct {
	// SizeBytes is how much all files together may take; 0: unknown.
	SizeBytes int64
	// FreeBytes is how much may still be written.
	FreeBytes int64
}
