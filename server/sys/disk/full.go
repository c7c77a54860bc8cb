package disk

import (
	"errors"
	"strings"
	"syscall"
)

// IsFull tells whether an error means that a file system has no room left, or that the quota of
// this user is used up. An error of RocksDB is recognized by its text.
func IsFull(err error) bool {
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
