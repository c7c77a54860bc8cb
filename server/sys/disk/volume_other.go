//go:build !linux

package disk

// VolumeOf returns unknown sizes on this platform.
func VolumeOf(string) (VolumeCapacity, error) { return VolumeCapacity{}, nil }
