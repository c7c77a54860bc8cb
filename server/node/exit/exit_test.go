package exit

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
)

// An exceeded file system quota counts as a full volume.
func TestDiskQuotaExitCode(t *testing.T) {
	var coded *Error
	if err := WithCode(fmt.Errorf("append to the log: %w", syscall.EDQUOT)); !errors.As(err, &coded) || coded.Code != DiskFull {
		t.Errorf("got %v", err)
	}
}
