package hack

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
)

// localCluster runs members as `make run` does, with the test's own ports and data directory.
type localCluster struct {
	t           *testing.T
	data        string
	environment []string
}

// localMember is a running run.sh process and its captured output.
type localMember struct {
	cmd    *exec.Cmd
	exited chan error
	mu     sync.Mutex
	out    bytes.Buffer
}

func (m *localMember) Write(b []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.out.Write(b)
}

func (m *localMember) output() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.out.String()
}

func (l *localCluster) command(ctx context.Context, member string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "cluster/run.sh", member, l.data)
	cmd.Env = append(os.Environ(), l.environment...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C signals the whole process group
	return cmd
}

// start starts a member and waits until it prints the next steps.
func (l *localCluster) start(member string) *localMember {
	l.t.Helper()
	m := &localMember{cmd: l.command(l.t.Context(), member), exited: make(chan error, 1)}
	m.cmd.Stdout, m.cmd.Stderr = m, m
	if err := m.cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	l.t.Cleanup(func() { _ = syscall.Kill(-m.cmd.Process.Pid, syscall.SIGKILL) }) // the process has already exited, unless the test failed
	go func() { m.exited <- m.cmd.Wait() }()
	lastHint := "get greeting"
	if member == "1" {
		lastHint = "MEMBER=3"
	}
	for deadline := time.Now().Add(60 * time.Second); !strings.Contains(m.output(), lastHint); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			l.t.Fatalf("member %s says no more than\n%s", member, m.output())
		}
	}
	return m
}

// interrupt simulates Ctrl-C, and waits for the members to exit.
func (l *localCluster) interrupt(members ...*localMember) {
	l.t.Helper()
	for _, m := range members {
		if err := syscall.Kill(-m.cmd.Process.Pid, syscall.SIGINT); err != nil {
			l.t.Fatal(err)
		}
	}
	for _, m := range members {
		select {
		case err := <-m.exited:
			if err != nil {
				l.t.Errorf("after Ctrl-C: %v\n%s", err, m.output())
			}
		case <-time.After(20 * time.Second):
			l.t.Fatalf("a member still runs 20 s after Ctrl-C:\n%s", m.output())
		}
	}
}

// wantStartError checks that starting the member fails with a one-line error that contains want.
func (l *localCluster) wantStartError(member, want string) {
	l.t.Helper()
	ctx, cancel := context.WithTimeout(l.t.Context(), time.Minute)
	defer cancel()
	out, err := l.command(ctx, member).CombinedOutput()
	if err == nil || strings.Count(string(out), "\n") != 1 || !strings.Contains(string(out), want) {
		l.t.Errorf("member %s: %v, %q; want a line with %q", member, err, out, want)
	}
}

// runHint runs the suggested command that contains substr from the member's output.
func (l *localCluster) runHint(m *localMember, substr string) string {
	l.t.Helper()
	for line := range strings.Lines(m.output()) {
		if strings.HasPrefix(line, "  ") && strings.Contains(line, substr) {
			cmd := exec.Command("bash", "-c", line)
			cmd.Dir, cmd.Env = l.t.TempDir(), append(os.Environ(), l.environment...)
			out, err := cmd.CombinedOutput()
			if err != nil {
				l.t.Errorf("%s: %v\n%s", line, err, out)
			}
			return string(out)
		}
	}
	l.t.Errorf("there is no line with %q in\n%s", substr, m.output())
	return ""
}

// checkForeignServerIsNotJoined runs a server of the user's on the URLs of member 1.
func (l *localCluster) checkForeignServerIsNotJoined(server, client, peer string) {
	l.t.Helper()
	cmd := exec.Command(server, "--name=production", "--data-dir="+l.t.TempDir(), "--storage-engine=memory",
		"--listen-client-urls="+client, "--advertise-client-urls="+client,
		"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=production="+peer)
	if err := cmd.Start(); err != nil {
		l.t.Fatal(err)
	}
	defer cmd.Wait()
	defer cmd.Process.Kill()
	for deadline := time.Now().Add(time.Minute); exec.Command(server, "ctl", "--endpoints="+client, "get", "k").Run() != nil; {
		if time.Now().After(deadline) {
			l.t.Fatal("the server does not respond")
		}
	}
	l.wantStartError("2", "make run did not start the server")
}

// TestRun follows every step that `make run` suggests to a new user.
func TestRun(t *testing.T) {
	var ports []string
	for range 6 {
		_, port, _ := strings.Cut(freeport.On("127.0.0.1"), ":")
		ports = append(ports, port)
	}
	server := filepath.Join(t.TempDir(), "metastore")
	// Unlike `go build`, `go run` caches the linked binary. With -exec, it copies the binary instead of running it.
	build := slices.Concat([]string{"run"}, prereq.BuildFlags(), []string{"-exec", "cp", "../server/cmd/metastore", server})
	if out, err := exec.Command("go", build...).CombinedOutput(); err != nil {
		t.Fatalf("build the server: %v\n%s", err, out)
	}
	l := &localCluster{t: t, data: filepath.Join(t.TempDir(), "a folder"), environment: []string{
		"METASTORE=" + server,
		"PORTS=" + strings.Join(ports, " "),
		"ETCDCTL_ENDPOINTS=unix://" + filepath.Join(t.TempDir(), "production"), // no command may use it
	}}
	l.wantStartError("2", "start it with: make run")
	t.Setenv("ETCD_CONFIG_FILE", filepath.Join(t.TempDir(), "production.yaml"))
	l.wantStartError("1", "ETCD_CONFIG_FILE is set")
	t.Setenv("ETCD_CONFIG_FILE", "")
	l.checkForeignServerIsNotJoined(server, "http://127.0.0.1:"+ports[0], "http://127.0.0.1:"+ports[1])
	first := l.start("1")
	l.wantStartError("1", fmt.Sprintf("port %s is in use", ports[0]))
	l.runHint(first, "ctl put greeting hello")
	for _, member := range []string{"2", "3"} {
		if !strings.Contains(first.output(), " run MEMBER="+member+" DATA_DIR=") {
			t.Errorf("no word of member %s in\n%s", member, first.output())
		}
	}
	second, third := l.start("2"), l.start("3")
	if !strings.Contains(third.output(), "ctl member add member-3") {
		t.Errorf("member 3 does not show what it runs:\n%s", third.output())
	}
	l.interrupt(first, second, third)

	// Restart two of the three members with their existing data.
	again := make(chan *localMember)
	go func() { again <- l.start("2") }()
	first = l.start("1")
	if got := l.runHint(first, "ctl get greeting"); got != "greeting\nhello\n" {
		t.Errorf("after another start: got %q", got)
	}
	l.interrupt(first, <-again)
}
