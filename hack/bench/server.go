package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"metastore.io/metastore/hack/test/cgroup"
	"metastore.io/metastore/hack/test/fault"
	"metastore.io/metastore/hack/test/freeport"
)

const (
	// startTimeout allows for etcd, which reads its whole database when it restarts.
	startTimeout = 15 * time.Minute
	stopTimeout  = 10 * time.Second
	// pollInterval is the interval between health checks.
	pollInterval = 20 * time.Millisecond
)

// server is an implementation under comparison, such as etcd or MetaStore with one engine.
type server struct {
	name, binary string
	flags        []string
	hasKeyspaces bool       // true for MetaStore
	engine       string     // empty for etcd
	tls          *mutualTLS // nil for plaintext
	// If cgroupParent is set, each process runs in its own cgroup below it, limited to memoryBytes.
	cgroupParent string
	memoryBytes  int64
	// If links is set, peer traffic passes through relays. hasFaultyDisks gives each member a fault.Disk.
	links          *fault.Links
	hasFaultyDisks bool
}

const clusterTokenFlag = "--initial-cluster-token=bench"

// commonFlags are passed to every server.
var commonFlags = []string{
	"--log-level=error", "--quota-backend-bytes=8589934592", "--heartbeat-interval=100", "--election-timeout=1000",
	clusterTokenFlag, "--enable-pprof",
}

// member is a running server process.
type member struct {
	clientAddr, dir          string
	name, clientURL, peerURL string
	httpURL                  string
	metricsURL               string     // if set, it replaces httpURL for metrics, and responds before the member is ready
	cgroupDir                string     // empty without a memory limit
	tls                      *mutualTLS // nil for plaintext
	cmd                      *exec.Cmd
	exited                   chan struct{} // closed when the process has exited
	disk                     *fault.Disk   // nil unless fsyncs can be delayed
	// With a relay, peerURL is the relay's, and the member listens on listenPeerURL.
	listenPeerURL string
	stopRelay     func()
}

// start starts a cluster of n members with data directories under dir, and waits until all are healthy. The
// caller must stop the returned members, even if start returns an error.
func (s *server) start(ctx context.Context, n int, dir string, pin bool) ([]*member, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	var list []*member
	for i := range n {
		m := s.newMember(dir, fmt.Sprint("m", i))
		if err := s.prepareFaults(m, i); err != nil {
			return nil, err
		}
		list = append(list, m)
	}
	for i, m := range list {
		if err := s.launch(m, list, "new", pin); err != nil {
			return list[:i], err
		}
	}
	for _, m := range list {
		if err := m.waitHealthy(ctx); err != nil {
			return list, err
		}
	}
	return list, nil
}

// newMember returns a member with free ports and a data directory under dir, without starting it.
func (s *server) newMember(dir, name string) *member {
	scheme := "http://"
	if s.tls != nil {
		scheme = "https://"
	}
	addr := freeport.On("127.0.0.1")
	return &member{
		name: name, clientAddr: addr, clientURL: scheme + addr, peerURL: scheme + freeport.On("127.0.0.1"),
		tls: s.tls, dir: filepath.Join(dir, name), exited: make(chan struct{}),
	}
}

// prepareFaults gives a member that has not started the disk and the relay that the workload needs.
func (s *server) prepareFaults(m *member, index int) error {
	if s.hasFaultyDisks {
		m.disk = &fault.Disk{}
	}
	if s.links == nil {
		return nil
	}
	address, stopRelay, err := s.links.StartRelay(index, strings.TrimPrefix(m.peerURL, "http://"))
	if err != nil {
		return fmt.Errorf("start a relay: %w", err)
	}
	m.listenPeerURL = m.peerURL
	m.peerURL = "http://" + address
	m.stopRelay = stopRelay
	return nil
}

// launch starts the process of m, which is one of members. clusterState is "new" or "existing".
func (s *server) launch(m *member, members []*member, clusterState string, pin bool) (err error) {
	var cluster []string
	for _, peer := range members {
		cluster = append(cluster, peer.name+"="+peer.peerURL)
	}
	argv := append([]string{s.binary, "--name=" + m.name, "--data-dir=" + m.dir,
		"--listen-client-urls=" + m.clientURL, "--advertise-client-urls=" + m.clientURL,
		"--listen-peer-urls=" + cmp.Or(m.listenPeerURL, m.peerURL), "--initial-advertise-peer-urls=" + m.peerURL,
		"--initial-cluster=" + strings.Join(cluster, ","), "--initial-cluster-state=" + clusterState}, commonFlags...)
	m.httpURL = m.clientURL
	if s.tls != nil {
		// If HTTP and gRPC share a TLS port, etcd serves gRPC through net/http, which is slower.
		m.httpURL = "https://" + freeport.On("127.0.0.1")
		argv = append(append(argv, s.tls.flags...), "--listen-client-http-urls="+m.httpURL)
	}
	if m.metricsURL != "" {
		argv = append(argv, "--listen-metrics-urls="+m.metricsURL)
	}
	if argv, m.cgroupDir, err = s.limitMemory(append(argv, s.flags...)); err != nil {
		return err
	}
	m.cmd = command(context.Background(), pin, serverCore, argv)
	return m.run(m.dir + ".log")
}

// limitMemory returns a command line that runs argv in a new cgroup, and the cgroup's directory. Without a
// memory limit, it returns argv and "".
func (s *server) limitMemory(argv []string) (wrapped []string, cgroupDir string, err error) {
	if s.cgroupParent == "" {
		return argv, "", nil
	}
	cgroupDir, err = cgroup.Create(s.cgroupParent, s.memoryBytes)
	return append(cgroup.Wrapper(cgroupDir), argv...), cgroupDir, err
}

// The CPU cores that are used with -pin.
const (
	serverCore = "0"
	loaderCore = "1"
)

// command returns a command for argv. If pin is set, the process is pinned to core with GOMAXPROCS=1.
func command(ctx context.Context, pin bool, core string, argv []string) *exec.Cmd {
	if pin {
		argv = append([]string{"taskset", "-c", core}, argv...)
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	if pin {
		cmd.Env = append(os.Environ(), "GOMAXPROCS=1")
	}
	return cmd
}

func (m *member) run(logName string) error {
	log, err := os.OpenFile(logName, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	if err != nil {
		return err
	}
	defer log.Close() // the child process has its own descriptor
	m.cmd.Stdout, m.cmd.Stderr = log, log
	if err := m.disk.Start(m.cmd); err != nil {
		return err
	}
	go func() {
		_ = m.cmd.Wait() // the exit status is not needed
		close(m.exited)
	}()
	return nil
}

// waitHealthy waits until the member's /health endpoint reports success, which requires a leader.
func (m *member) waitHealthy(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for !m.healthy(ctx) {
		select {
		case <-poll.C:
		case <-m.exited:
			return m.exitError()
		case <-ctx.Done():
			return fmt.Errorf("wait for the server to become healthy: %w", ctx.Err())
		}
	}
	return nil
}

// exitError returns an error with the member's log if its process has exited.
func (m *member) exitError() error {
	select {
	case <-m.exited:
		text, err := os.ReadFile(m.dir + ".log")
		return errors.Join(fmt.Errorf("the server exited (%s): %s", m.cmd.ProcessState, text), err)
	default:
		return nil
	}
}

func (m *member) healthy(ctx context.Context) bool {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, m.httpURL+"/health", nil)
	if err != nil {
		return false
	}
	resp, err := m.httpClient().Do(request)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	var body struct{ Health string }
	return json.NewDecoder(resp.Body).Decode(&body) == nil && body.Health == "true"
}

func (m *member) httpClient() *http.Client {
	if m.tls != nil {
		return m.tls.httpClient
	}
	return http.DefaultClient
}

// stop sends SIGTERM to the members, and kills those that do not exit within stopTimeout.
func stop(list []*member) {
	for _, m := range list {
		_ = m.cmd.Process.Signal(syscall.SIGTERM) // the process may already have exited
	}
	limit := time.After(stopTimeout)
	for _, m := range list {
		select {
		case <-m.exited:
		case <-limit:
			_ = m.cmd.Process.Kill()
			<-m.exited
		}
		if m.stopRelay != nil {
			m.stopRelay()
		}
		if m.cgroupDir != "" {
			_ = os.Remove(m.cgroupDir) // an empty cgroup that remains uses no resources
		}
	}
}

// diskUsageBytes returns the disk space that the files under dir occupy.
func diskUsageBytes(dir string) (sum int64) {
	_ = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil // the file was removed during the walk
		}
		info, err := d.Info()
		if err != nil {
			return nil
		}
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			sum += st.Blocks * 512
		}
		return nil
	})
	return sum
}
