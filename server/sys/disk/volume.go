package disk

// VolumeCapacity describes the capacity of a file system, as far as it is available to this process.
type VolumeCapacity struct {
	// SizeBytes is the total capacity, or 0 if it is unknown.
	SizeBytes int64
	// FreeBytes is the space that is still available.
	FreeBytes int64
}
