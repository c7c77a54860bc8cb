package exit

import (
	"errors"
	"fmt"
	"syscall"
	"testing"
)

// If a quota of the file system is used up, the volume counts as full.
func TestUsedUpQuotaHasItsExitCode(t *testing.T) {
	var coded *Error
	if err := WithCode(fmt.Errorf("append to the log: %w", syscall.EDQUOT)); !errors.As(err, &coded) || coded.Code != Full {
		t.Errorf("got %v", err)
	}
}
