package hack

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// kindStubs imitate the behavior of Docker, kind and kubectl that the scripts depend on. The variables in capitals
// let a test vary it.
var kindStubs = map[string]string{
	"docker": `case "$1 ${2:-}" in
		'info --format') echo "${KERNEL:-$(uname -r)}" ;;
		'exec --interactive') exec "${@:4}" ;;
		esac`,
	"kind": `case $1 in
		version) echo "kind ${KIND_VERSION:-v0.24.0} go1.22.6 linux/amd64" ;;
		get) printf '%s\n' control-plane worker ;;
		create) [ -z "${CREATE_ERROR:-}" ] || { [[ $* == *--quiet* ]] || echo "$CREATE_ERROR" >&2; exit 1; } ;;
		esac`,
	// The worker is first unregistered, and then still has the taint of a node that is not ready.
	"kubectl": `case $1-$(grep -c '^kubectl get nodes' "$CALLS") in
		get-1) echo 'nodes "worker" not found' >&2; exit 1 ;;
		get-2) echo node-role.kubernetes.io/control-plane node.kubernetes.io/not-ready ;;
		get-*) echo node-role.kubernetes.io/control-plane ;;
		wait-*) exit "${WAIT_STATUS:-0}" ;;
		esac`,
	"cat": `case ${1:-} in
		*/max_user_instances) echo "${INSTANCES:-512}" ;;
		*/max_user_watches) echo "${WATCHES:-524288}" ;;
		*) command -p cat "$@" ;;
		esac`,
	// This stands for each "go build ... -o FILE", and provides the kind stub as the result.
	"go": `[[ ! $* =~ \ -o\ ([^ ]+) ]] || install -D "${0%/*}/kind" "${BASH_REMATCH[1]}"`,
	// This is the command that runs on the cluster.
	"suite": "",
	"sleep": "",
}

// runWithKindStubs runs a command line in the repository's root, and returns its output and the stubs' calls.
func runWithKindStubs(t *testing.T, line string) (output, calls string, err error) {
	t.Helper()
	dir := t.TempDir()
	for name, body := range kindStubs {
		script := "#!/bin/bash\necho \"${0##*/} $*\" >>\"$CALLS\"\n" + body + "\n"
		if err := os.WriteFile(filepath.Join(dir, name), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", line)
	cmd.Dir = ".."
	cmd.Env = []string{
		"PATH=" + dir + ":" + os.Getenv("PATH"), "HOME=" + dir, "CALLS=" + filepath.Join(dir, "calls"),
		"SERVER_IMAGE=registry.test/s:1", "OPERATOR_IMAGE=registry.test/o:1",
	}
	out, err := cmd.CombinedOutput()
	recorded, readErr := os.ReadFile(filepath.Join(dir, "calls"))
	if readErr != nil {
		t.Fatalf("%v\n%s", readErr, out)
	}
	return string(out), string(recorded), err
}

func TestScriptsOnKind(t *testing.T) {
	const (
		run  = " hack/cluster/with-cluster.sh suite"
		node = " hack/cluster/kind-node.sh "
	)
	for _, c := range []struct {
		name, line string
		fails      bool
		output     string
		// calls and noCall are regular expressions.
		calls, noCall string
	}{
		{
			name: "the suite starts after the workers and the add-ons", line: run, noCall: "sigs.k8s.io/kind",
			calls: `kind create .*\nkind load .*\n(.*\n)(kubectl get nodes control-plane worker .*\n(sleep .*\n)?){3}` +
				`kubectl wait .*Ready nodes .*\nkubectl wait .*Available deployments .*\nsuite \nkind delete`,
		},
		{
			name: "a cluster that is not ready is deleted", line: "WAIT_STATUS=1" + run, fails: true,
			calls: "kind delete", noCall: "suite",
		},
		{
			name: "kind's error is shown", line: "CREATE_ERROR='pull failed'" + run, fails: true,
			output: "pull failed", noCall: "suite",
		},
		{
			name: "too few inotify instances are refused", line: "INSTANCES=128" + run, fails: true,
			output: "sysctl fs.inotify.max_user_instances=512", noCall: "kind (create|delete)",
		},
		{
			name: "few inotify watches cause a warning", line: "WATCHES=8192" + run,
			output: "sysctl fs.inotify.max_user_watches=524288", calls: "suite",
		},
		{name: "a virtual machine has its own limits", line: "INSTANCES=128 KERNEL=other" + run, calls: "suite"},
		{name: "an old kind is not used", line: "KIND_VERSION=v0.23.0" + run, calls: "go build .* sigs.k8s.io/kind"},
		{name: "exec passes standard input", line: "echo snapshot |" + node + "exec worker cat", output: "snapshot"},
		{
			name: "stop discards the pod CIDR", line: node + "stop worker",
			calls: `docker exec worker rm -f /etc/cni/.*\ndocker kill worker`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			output, calls, err := runWithKindStubs(t, c.line)
			if (err != nil) != c.fails || !strings.Contains(output, c.output) {
				t.Errorf("got %v, want failure %t and %q in:\n%s", err, c.fails, c.output, output)
			}
			if !regexp.MustCompile(c.calls).MatchString(calls) {
				t.Errorf("the calls do not match %s:\n%s", c.calls, calls)
			}
			if c.noCall != "" && regexp.MustCompile(c.noCall).MatchString(calls) {
				t.Errorf("the calls match %s:\n%s", c.noCall, calls)
			}
		})
	}
}
