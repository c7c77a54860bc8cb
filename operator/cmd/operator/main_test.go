package main

import (
	"strings"
	"testing"
)

func TestInvalidFlagsAreRejected(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"--no-such-flag", "unknown flag: --no-such-flag"},
		{"--concurrency=0", "--concurrency is 0; it must be 1 or more"},
		{"--member-timeout=-1s", "--member-timeout is -1s; it must be more than 0s"},
		{"--architectures=amd64,x86", `--architectures has "x86"; it must be amd64 or arm64`},
		{"--log-level=loud", "--log-level is loud; it must be debug, info, warn or error"},
		{"surplus", `unknown command "surplus"`},
	} {
		cmd := newCommand()
		cmd.SetArgs(strings.Fields(c.args))
		if err := cmd.Execute(); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.args, err, c.want)
		}
	}
}
