//go:build !linux

package disk

// VolumeOf returns a zero VolumeCapacity, because the capacity is unknown on this platform.
func VolumeOf(string) (VolumeCapacity, error) { return VolumeCapacity{}, nil }
