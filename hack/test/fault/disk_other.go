//go:build !linux

package fault

import (
	"errors"
	"fmt"
	"os/exec"
)

func startWithSyncHook(*exec.Cmd, func()) error {
	return fmt.Errorf("intercept fsync: %w", errors.ErrUnsupported)
}
