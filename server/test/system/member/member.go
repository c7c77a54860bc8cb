package member

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
)

// Program is the server program that members run, and Env is added to its environment.
// TestMain sets them.
var (
	Program string
	Env     []string
)

// Command is a command line of the program.
func Command(args ...string) *exec.Cmd { return command(append([]string{Program}, args...)) }

func command(words []string) *exec.Cmd {
	cmd := exec.Command(words[0], words[1:]...)
	cmd.Env = append(os.Environ(), Env...)
	return cmd
}

// Member is one server process; it can be stopped and started again. Its fields
// may be changed between starts.
type Member struct {
	T         *testing.T
	Name, Dir string
	// Program is the server program that this member runs; "" for the common one.
	Program string
	Engine  string
	// ClientAddr and PeerAddr are host:port; ClientAddr may be a Unix socket, too.
	ClientAddr, PeerAddr string
	// AdvertisedAddr is where the other members reach PeerAddr.
	AdvertisedAddr string
	// InitialCluster and ClusterState are the flags --initial-cluster and
	// --initial-cluster-state.
	InitialCluster, ClusterState string
	// Flags are further flags, and Env is added to the environment.
	Flags, Env []string
	// Netns is the network namespace of the process, and Cgroup the folder of its
	// cgroup; "" for the test's own.
	Netns, Cgroup string
	// Output is what the process has printed, over all starts.
	Output *Output

	cmd *exec.Cmd
	// exited is closed when the process is gone.
	exited chan struct{}
}

// New makes a member that is alone in its cluster, and does not start it. It is
// killed when the test ends.
func New(t *testing.T, name, engine string) *Member {
	t.Helper()
	m := &Member{
		T: t, Name: name, Dir: filepath.Join(t.TempDir(), name), Engine: engine,
		ClientAddr: freeport.On("127.0.0.1"), PeerAddr: freeport.On("127.0.0.1"), ClusterState: "new", Output: &Output{},
	}
	m.AdvertisedAddr = m.PeerAddr
	m.InitialCluster = name + "=http://" + m.PeerAddr
	t.Cleanup(func() {
		m.Kill()
		if t.Failed() {
			t.Logf("output of %s:\n%s", name, Tail(m.Output.String(), 60))
		}
	})
	return m
}

// Args are the flags of Start.
func (m *Member) Args() []string {
	return append([]string{
		"--name=" + m.Name, "--data-dir=" + m.Dir, "--storage-engine=" + m.Engine,
		"--listen-client-urls=" + m.ClientURL(), "--advertise-client-urls=" + m.ClientURL(),
		"--listen-peer-urls=http://" + m.PeerAddr, "--initial-advertise-peer-urls=http://" + m.AdvertisedAddr,
		"--initial-cluster=" + m.InitialCluster, "--initial-cluster-state=" + m.ClusterState,
	}, m.Flags...)
}

// ClientURL is where clients reach the member.
func (m *Member) ClientURL() string {
	if strings.HasPrefix(m.ClientAddr, "unix:") {
		return m.ClientAddr
	}
	return "http://" + m.ClientAddr
}

// Start starts the process and does not wait until it serves.
func (m *Member) Start() {
	m.T.Helper()
	m.StartArgs(m.Args())
}

// StartArgs starts the process with these arguments alone.
func (m *Member) StartArgs(args []string) {
	m.T.Helper()
	var through []string
	if m.Cgroup != "" { // the process moves there before it becomes the server
		through = []string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, m.Cgroup}
	}
	if m.Netns != "" {
		through = append(through, "ip", "netns", "exec", m.Netns)
	}
	m.cmd = command(append(through, append([]string{cmp.Or(m.Program, Program)}, args...)...))
	if len(through) == 0 {
		m.cmd.Args[0] = "metastore" // also where a test's binary plays the server
	}
	m.cmd.Env = append(m.cmd.Env, m.Env...)
	m.cmd.Stdout, m.cmd.Stderr = m.Output, m.Output
	if err := m.cmd.Start(); err != nil {
		m.T.Fatal(err)
	}
	exited := make(chan struct{})
	m.exited = exited
	cmd := m.cmd
	go func() {
		_ = cmd.Wait() // the state of the process says how it ended
		close(exited)
	}()
}

// PID is the ID of the process.
func (m *Member) PID() int { return m.cmd.Process.Pid }

// Running tells whether the process has started and not ended.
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

// Kill ends the process at once, without a chance to write anything.
func (m *Member) Kill() {
	if m.Running() {
		_ = m.cmd.Process.Kill() // it may end by itself just now
		<-m.exited
	}
}

// ExitCode waits for the end of the process.
func (m *Member) ExitCode(limit time.Duration) int {
	m.T.Helper()
	select {
	case <-m.exited:
		return m.cmd.ProcessState.ExitCode()
	case <-time.After(limit):
		m.T.Fatalf("%s still runs after %s", m.Name, limit)
		return 0
	}
}

// Terminate stops the process as Kubernetes does.
func (m *Member) Terminate() {
	m.T.Helper()
	m.Signal(syscall.SIGTERM)
	if code := m.ExitCode(15 * time.Second); code != 0 {
		m.T.Fatalf("%s ended with code %d after SIGTERM", m.Name, code)
	}
}

// WaitServing waits until the member answers a linearizable read.
func (m *Member) WaitServing() {
	m.T.Helper()
	m.WaitServingFor(StartPatience)
}

// WaitServingFor is WaitServing for members that need longer.
func (m *Member) WaitServingFor(limit time.Duration) {
	m.T.Helper()
	c := Connect(m.T, m)
	defer c.Close()
	Eventually(m.T, limit, func() error {
		if !m.Running() {
			m.T.Fatalf("%s ended with code %d:\n%s", m.Name, m.ExitCode(time.Second), Tail(m.Output.String(), 20))
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_, err := c.Get(ctx, "\x00waitServing")
		return err
	})
}
