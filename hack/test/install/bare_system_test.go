//go:build linux

package install

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// bareSystem is a minimal Debian container that runs systemd, and has no compiler and no network. Commands
// run in /release, which contains the release files.
type bareSystem struct {
	t    *testing.T
	root string
	// init is the host PID of the container's systemd.
	init string
}

// startBareSystem boots a new container, and makes the given host binaries available in it under the given
// names.
func startBareSystem(t *testing.T, release string, programs map[string]string) *bareSystem {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can start a system of its own")
	}
	s := &bareSystem{t: t, root: filepath.Join(t.TempDir(), "root")}
	if out, err := exec.Command("cp", "-a", cachePath(t, "bare-system"), s.root).CombinedOutput(); err != nil {
		t.Fatalf("copy the system: %v\n%s", err, out)
	}
	args := []string{"--quiet", "--boot", "--private-network", "--register=no", "--console=passive", "--directory=" + s.root,
		fmt.Sprint("--machine=bare-", os.Getpid()), "--bind-ro=" + release + ":/release"}
	if _, err := os.Stat("/run/systemd/system"); err != nil { // the host does not run systemd, so no unit can be requested
		args = append(args, "--keep-unit")
	}
	for name, file := range programs {
		args = append(args, "--bind-ro="+file+":/usr/local/bin/"+name)
	}
	var log bytes.Buffer
	cmd := exec.Command("systemd-nspawn", args...)
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = &log, &log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	booted := false
	t.Cleanup(func() {
		if t.Failed() && booted {
			journal, _ := s.try("journalctl --no-pager --lines=20 --unit=metastore") // best effort, for diagnostics only
			t.Log(journal)
		}
		if stop(cmd); !booted {
			t.Log(&log)
		}
	})
	s.awaitBoot(cmd.Process.Pid)
	booted = true
	if found, _ := s.try("which cc gcc g++ clang go ld; ls /usr/lib/*/librocksdb* 2>/dev/null"); found != "" {
		t.Fatalf("the system is not bare: %s", found)
	}
	return s
}

func (s *bareSystem) awaitBoot(parent int) {
	s.t.Helper()
	state := "not started"
	for deadline := time.Now().Add(2 * time.Minute); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if process, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", parent)); bytes.Contains(process, []byte(") Z ")) {
			s.t.Fatal("systemd-nspawn has ended")
		}
		// Pgrep fails until the process exists.
		child, _ := exec.Command("pgrep", "--exact", "--parent", fmt.Sprint(parent), "systemd").Output()
		if s.init = strings.TrimSpace(string(child)); s.init == "" {
			continue
		}
		if state, _ = s.try("systemctl is-system-running"); state == "running\n" || state == "degraded\n" {
			return
		}
	}
	s.t.Fatalf("the system does not start: %s", state)
}

// try runs a shell command in the container, and returns its combined output.
func (s *bareSystem) try(line string) (string, error) { return s.enter(line, "--net") }

func (s *bareSystem) enter(line string, more ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	args := append([]string{"--target", s.init, "--mount", "--pid", "--uts", "--ipc", "--cgroup", "--root", "--wd"}, more...)
	cmd := exec.CommandContext(ctx, "nsenter", append(args, "/bin/bash", "-o", "pipefail", "-c", "cd /release && "+line)...)
	cmd.Env = []string{
		"HOME=/root", "PATH=/root/.krew/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "KREW_NO_UPGRADE_CHECK=1",
		"ETCDCTL_COMMAND_TIMEOUT=1m",
	}
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// run runs commands that must succeed, and returns the output of the last one.
func (s *bareSystem) run(lines ...string) (out string) {
	s.t.Helper()
	for _, line := range lines {
		var err error
		if out, err = s.try(line); err != nil {
			s.t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	return out
}

// want runs a command, which may fail, and checks its output.
func (s *bareSystem) want(line, text string) {
	s.t.Helper()
	if out, _ := s.try(line); !strings.Contains(out, text) {
		s.t.Errorf("%s prints %q; want %q in it", line, out, text)
	}
}

// wantPlugin checks that kubectl finds the plugin, and that the plugin shows a cluster from the test API
// server, which is on the host's network.
func (s *bareSystem) wantPlugin(kubeconfig string) {
	s.t.Helper()
	config, err := os.ReadFile(kubeconfig)
	if err == nil {
		err = os.WriteFile(filepath.Join(s.root, "root", "kubeconfig"), config, 0o600)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	if out, err := s.enter("kubectl metastore status --kubeconfig=/root/kubeconfig"); err != nil ||
		!strings.Contains(out, "store in namespace") {
		s.t.Errorf("the plugin shows no cluster: %v\n%s", err, out)
	}
}
