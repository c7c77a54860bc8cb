package disk

import (
	"errors"
	"strings"
	"syscall"
)

// IsDiskFullError reports whether an error means that the file system is full or the user's disk quota is exceeded.
// RocksDB errors are recognized by their text.
func IsDiskFullError(err error) bool {
	if err == nil {
		return false
	}
	text := strings.ToLower(err.Error())
	for _, full := range []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT} {
		if errors.Is(err, full) || strings.Contains(text, full.Error()) {
			return true
		}
	}
	return false
}
