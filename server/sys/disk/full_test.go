package disk

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"
)

func TestIsFull(t *testing.T) {
	for _, c := range []struct {
		err  error
		full bool
	}{
		{nil, false},
		{os.ErrPermission, false},
		{fmt.Errorf("append: %w", &os.PathError{Op: "write", Path: "log/1", Err: syscall.ENOSPC}), true},
		{fmt.Errorf("append: %w", &os.PathError{Op: "write", Path: "log/1", Err: syscall.EDQUOT}), true},
		{errors.New("IO error: No space left on device: While appending to file: engine/1/000012.log"), true},
		{errors.New("IO error: Disk quota exceeded: While appending to file: engine/1/000012.log"), true},
	} {
		if got := IsDiskFullError(c.err); got != c.full {
			t.Errorf("%v: got %t", c.err, got)
		}
	}
}
