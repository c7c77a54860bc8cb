package member

import (
	"cmp"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/cgroup"
	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/hack/test/freeport"
)

// Binary is the path of the server binary that members run, and Env is added to its environment. TestMain
// sets both.
var (
	Binary string
	Env    []string
)

// Command returns a command that runs Binary with the given arguments.
func Command(args ...string) *exec.Cmd { return newExecCommand(append([]string{Binary}, args...)) }

func newExecCommand(argv []string) *exec.Cmd {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = append(os.Environ(), Env...)
	return cmd
}

// Member is one server process; it can be stopped and started again. Its fields
// may be changed between starts.
type Member struct {
	T         *testing.T
	Name, Dir string
	// Binary overrides the package-level Binary for this member, unless it is empty.
	Binary string
	// Program is the name under which the binary is started. It defaults to metastore, even for a test binary.
	Program string
	// WorkDir is the working directory of the process. It defaults to that of the test.
	WorkDir string
	// Engine is empty for etcd.
	Engine string
	// ClientAddr and PeerAddr are listen addresses (host:port). ClientAddr may also be a Unix socket.
	ClientAddr, PeerAddr string
	// AdvertisedAddr is the peer address that the other members connect to. It defaults to PeerAddr.
	AdvertisedAddr string
	// InitialCluster and InitialClusterState are the flags --initial-cluster and
	// --initial-cluster-state.
	InitialCluster, InitialClusterState string
	// Flags are additional command-line flags, and Env is added to the environment.
	Flags, Env []string
	// Netns is the network namespace of the process, and Cgroup is its cgroup directory. If empty, each is
	// inherited from the test.
	Netns, Cgroup string
	// Disk, if set, can delay the fsyncs of the process. The test is skipped where that is not supported.
	Disk *fault.Disk
	// Output collects the stdout and stderr of the process, across restarts.
	Output *Output

	cmd *exec.Cmd
	// exited is closed when the process has exited.
	exited chan struct{}
}

// New configures a single-member cluster without starting it. The member is killed when the test ends, and
// the test fails if the member has reported a data race.
func New(t *testing.T, name, engine string) *Member {
	t.Helper()
	m := &Member{
		T: t, Name: name, Dir: filepath.Join(t.TempDir(), name), Engine: engine,
		ClientAddr: freeport.On("127.0.0.1"), PeerAddr: freeport.On("127.0.0.1"), InitialClusterState: "new", Output: &Output{},
	}
	m.AdvertisedAddr = m.PeerAddr
	m.InitialCluster = name + "=http://" + m.PeerAddr
	t.Cleanup(func() {
		m.Kill()
		// The race detector also sets the exit code, but a killed process has none.
		if report := m.Output.firstRaceReport(); report != "" {
			t.Errorf("%s has a data race:\n%s", name, report)
		}
		if t.Failed() {
			t.Logf("output of %s:\n%s", name, LastLines(m.Output.String(), 60))
		}
	})
	return m
}

// Args returns the command-line arguments that Start uses.
func (m *Member) Args() []string {
	args := []string{"--name=" + m.Name, "--data-dir=" + m.Dir}
	if m.Engine != "" {
		args = append(args, "--storage-engine="+m.Engine)
	}
	return slices.Concat(args, []string{
		"--listen-client-urls=" + m.ClientURL(), "--advertise-client-urls=" + m.ClientURL(),
		"--listen-peer-urls=http://" + m.PeerAddr, "--initial-advertise-peer-urls=http://" + m.AdvertisedAddr,
		"--initial-cluster=" + m.InitialCluster, "--initial-cluster-state=" + m.InitialClusterState,
	}, m.Flags)
}

// ClientURL returns the URL on which the member serves clients.
func (m *Member) ClientURL() string {
	if strings.HasPrefix(m.ClientAddr, "unix:") {
		return m.ClientAddr
	}
	return "http://" + m.ClientAddr
}

// Start starts the process without waiting for it to serve requests.
func (m *Member) Start() {
	m.T.Helper()
	m.StartWithArgs(m.Args())
}

// StartWithArgs starts the process with the given command-line arguments instead of the default ones from
// Member.Args.
func (m *Member) StartWithArgs(args []string) {
	m.T.Helper()
	var wrapper []string
	if m.Cgroup != "" {
		wrapper = cgroup.Wrapper(m.Cgroup)
	}
	if m.Netns != "" {
		wrapper = append(wrapper, "ip", "netns", "exec", m.Netns)
	}
	m.cmd = newExecCommand(append(wrapper, append([]string{cmp.Or(m.Binary, Binary)}, args...)...))
	if len(wrapper) == 0 {
		m.cmd.Args[0] = cmp.Or(m.Program, "metastore")
	}
	m.cmd.Dir = m.WorkDir
	m.cmd.Env = append(m.cmd.Env, m.Env...)
	m.cmd.Stdout = m.Output
	m.cmd.Stderr = m.Output
	if err := m.Disk.Start(m.cmd); err != nil {
		m.cmd = nil
		if errors.Is(err, errors.ErrUnsupported) {
			m.T.Skip(err)
		}
		m.T.Fatal(err)
	}
	exited := make(chan struct{})
	m.exited = exited
	cmd := m.cmd
	go func() {
		_ = cmd.Wait() // Ignore the error, because the exit status is read from cmd.ProcessState.
		close(exited)
	}()
}

// PID returns the process ID.
func (m *Member) PID() int { return m.cmd.Process.Pid }

// Running reports whether the process has started and not yet exited.
func (m *Member) Running() bool {
	if m.cmd == nil {
		return false
	}
	select {
	case <-m.exited:
		return false
	default:
		return true
	}
}

// Signal sends a signal to the process.
func (m *Member) Signal(s os.Signal) {
	m.T.Helper()
	if err := m.cmd.Process.Signal(s); err != nil {
		m.T.Fatalf("signal %s: %v", m.Name, err)
	}
}

// Kill sends SIGKILL to the process, if it is running, and waits for it to exit.
func (m *Member) Kill() {
	if m.Running() {
		_ = m.cmd.Process.Kill() // Ignore the error, because the process may have just exited.
		<-m.exited
	}
}

// WaitForExitCode waits for the process to exit and returns its exit code.
func (m *Member) WaitForExitCode(timeout time.Duration) int {
	m.T.Helper()
	select {
	case <-m.exited:
		return m.cmd.ProcessState.ExitCode()
	case <-time.After(timeout):
		m.T.Fatalf("%s is still running after %s", m.Name, timeout)
		return 0
	}
}

// Terminate sends SIGTERM, as Kubernetes does, and checks that the process shuts down gracefully.
func (m *Member) Terminate() {
	m.T.Helper()
	m.Signal(syscall.SIGTERM)
	if code := m.WaitForExitCode(15 * time.Second); code != 0 {
		m.T.Fatalf("%s exited with code %d after SIGTERM", m.Name, code)
	}
}

// WaitServing waits until the member serves a linearizable read.
func (m *Member) WaitServing() {
	m.T.Helper()
	m.WaitServingWithTimeout(StartTimeout)
}

// WaitServingWithTimeout is like WaitServing, with a custom timeout.
func (m *Member) WaitServingWithTimeout(timeout time.Duration) {
	m.T.Helper()
	c := Connect(m.T, m)
	defer c.Close()
	Eventually(m.T, timeout, func() error {
		if !m.Running() {
			m.T.Fatalf("%s exited with code %d:\n%s", m.Name, m.WaitForExitCode(time.Second), LastLines(m.Output.String(), 20))
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := c.Get(ctx, "\x00waitServing")
		return err
	})
}
