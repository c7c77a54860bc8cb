//go:build cgo

package crash

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
)

func TestSoakCrashesDoNotExitWith2(t *testing.T) {
	prereq.Soak(t)
	crasher := filepath.Join(t.TempDir(), "crasher")
	if out, err := exec.Command("go", "build", "-o", crasher, "./testdata/crasher").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	const aborted = "exit status 134" // the process exits with a code instead of dying from a signal, so there is no core dump
	for name, mode := range map[string]struct {
		attributes *syscall.SysProcAttr
		terminated string
	}{
		"ordinary process": {nil, "signal: terminated"},
		"PID 1": {&syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWPID,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		}, "exit status 143"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, c := range []struct{ how, state, output string }{
				{"panic", aborted, "panic: a bug"},
				{"panic-among-many", aborted, "traceback truncated"},
				{"nil", aborted, "nil pointer dereference"},
				{"fatal", aborted, "fatal error: sync"},
				{"abort", aborted, "_Cfunc_fail_in_c"},
				{"abort-in-thread", aborted, ""},
				{"segv", aborted, "_Cfunc_fail_in_c"},
				{"segv-in-thread", aborted, "SIGSEGV"},
				{"term", mode.terminated, ""},
			} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				cmd := exec.CommandContext(ctx, crasher, c.how)
				cmd.Dir, cmd.Env, cmd.SysProcAttr = t.TempDir(), []string{}, mode.attributes
				out, err := cmd.CombinedOutput()
				cancel()
				if cmd.ProcessState == nil && mode.attributes != nil {
					t.Skipf("no PID namespace: %v", err)
				}
				if got := cmd.ProcessState.String(); got != c.state || !strings.Contains(string(out), c.output) || len(out) > 2<<20 {
					t.Errorf("%s: %s after %d bytes of output, want %s and %q:\n%.500s", c.how, got, len(out), c.state, c.output, out)
				}
			}
		})
	}
}
