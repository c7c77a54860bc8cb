package install

import (
	"bytes"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/rpc"
)

// terminal runs the commands of a documentation page in its own directory.
type terminal struct {
	t      *testing.T
	folder string
	bin    string // this terminal's directory of binaries
	// replacements holds pairs of a string in the documentation, such as an address, and the value that the
	// test uses instead.
	replacements []string
	environment  []string
	// endpoint is the address of the member for commands that name none.
	endpoint string
	// commandPrefix is prepended to every command.
	commandPrefix []string
}

// openTerminal returns a terminal with metastore and etcdctl on PATH.
func openTerminal(t *testing.T) *terminal {
	t.Helper()
	server, err := filepath.Abs(string(buildBinary(t, "./server/cmd/metastore")))
	if err != nil {
		t.Fatal(err)
	}
	bin := t.TempDir()
	etcdctl := "#!/bin/sh\nexec metastore ctl \"$@\"\n"
	if err := os.WriteFile(filepath.Join(bin, "etcdctl"), []byte(etcdctl), 0o700); err != nil {
		t.Fatal(err)
	}
	return &terminal{
		t: t, folder: t.TempDir(), bin: bin,
		replacements: []string{"rocksdb", engines[len(engines)-1]},
		// On a busy machine, checking a password can take seconds.
		environment: append(os.Environ(), "PATH="+filepath.Dir(server)+":"+bin+":"+os.Getenv("PATH"), "VERSION="+rpc.Version,
			// Never use the Kubernetes cluster that the tests may be running in.
			"ETCDCTL_DIAL_TIMEOUT=1m", "ETCDCTL_COMMAND_TIMEOUT=1m", "KUBERNETES_SERVICE_HOST="),
	}
}

// ctlWithEndpoints matches the commands that would reject their flag if ETCDCTL_ENDPOINTS were set too.
var ctlWithEndpoints = regexp.MustCompile(`(etcdctl|metastore ctl) --endpoints`)

// withEndpoints gives each command of a line exactly one source of endpoints, so that none uses the default.
func (r *terminal) withEndpoints(line string) string {
	if r.endpoint == "" {
		return line
	}
	return ctlWithEndpoints.ReplaceAllString(line, "env --unset=ETCDCTL_ENDPOINTS $0")
}

func (r *terminal) command(line string) *exec.Cmd {
	words := append(append([]string{}, r.commandPrefix...), "bash", "-c",
		"set -o pipefail; "+strings.NewReplacer(r.replacements...).Replace(r.withEndpoints(line)))
	cmd := exec.CommandContext(r.t.Context(), words[0], words[1:]...)
	cmd.Dir, cmd.Env = r.folder, r.environment
	return cmd
}

// run runs a command that must succeed, and returns its output.
func (r *terminal) run(line string) string {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(200 * time.Millisecond) {
		out, err := r.command(line).CombinedOutput()
		if err == nil {
			return string(out)
		}
		// A cluster rejects a new member until the existing members have been connected for a while.
		if !bytes.Contains(out, []byte("unhealthy cluster")) || time.Now().After(deadline) {
			r.t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
}

// runUntilDone retries a setup command that may have to wait for a leader or a cache.
func (r *terminal) runUntilDone(line string) {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); r.command(line).Run() != nil; time.Sleep(200 * time.Millisecond) {
		if time.Now().After(deadline) {
			r.run(line)
		}
	}
}

// serve runs a command that starts a server, and waits until the server responds at address.
func (r *terminal) serve(line, address string, environment ...string) *exec.Cmd {
	r.t.Helper()
	cmd := r.command("exec " + line)
	cmd.Env = append(append([]string{}, r.environment...), environment...)
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() {
		stop(cmd)
		if r.t.Failed() {
			r.t.Logf("%s ends with: %s", line, log.Bytes()[max(0, log.Len()-1000):])
		}
	})
	if address != "" {
		r.waitFor(address)
	}
	return cmd
}

// waitFor waits until the member at address is ready.
func (r *terminal) waitFor(address string) {
	r.t.Helper()
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		response, err := http.Get("http://" + address + "/health")
		if err == nil {
			_ = response.Body.Close() // only the status code is needed
			if response.StatusCode == http.StatusOK {
				return
			}
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("no member serves at %s: %v", address, err)
		}
	}
}

// stop shuts a server down gracefully. The server may already have exited.
func stop(cmd *exec.Cmd) {
	if cmd.ProcessState == nil {
		_ = cmd.Process.Signal(syscall.SIGTERM) // fails if the process has just exited
		_ = cmd.Wait()                          // the exit status does not matter
	}
}

// useEndpoint points the terminal's commands at address, instead of the default address that the
// documentation assumes.
func (r *terminal) useEndpoint(address string) {
	r.replacements = append(r.replacements, "127.0.0.1:2379", address)
	r.endpoint = address
	r.environment = append(r.environment, "ETCDCTL_ENDPOINTS="+address, "METASTORE_ENDPOINTS="+address)
}

// singleMember returns the address and environment for a server that the documentation starts with default
// settings, and points the terminal's commands at it.
func (r *terminal) singleMember() (address string, environment []string) {
	address, peer := freeport.On("127.0.0.1"), freeport.On("127.0.0.1")
	r.useEndpoint(address)
	return address, []string{
		"ETCD_LISTEN_CLIENT_URLS=http://" + address, "ETCD_ADVERTISE_CLIENT_URLS=http://" + address,
		"ETCD_LISTEN_PEER_URLS=http://" + peer, "ETCD_INITIAL_ADVERTISE_PEER_URLS=http://" + peer,
	}
}

// wantOutput runs a command that must succeed and print text.
func (r *terminal) wantOutput(line, text string) {
	r.t.Helper()
	if out := r.run(line); !strings.Contains(out, text) {
		r.t.Errorf("%s prints %q, want %q", line, out, text)
	}
}

// section identifies the text under a heading of a page in docs, including its subsections. An empty
// heading selects the page's introduction.
type section struct{ page, heading string }

func (s section) text(t *testing.T) string {
	t.Helper()
	page := readFile(t, "docs", s.page)
	if s.heading == "" {
		introduction, _, _ := strings.Cut(page, "\n## ")
		return introduction
	}
	_, text, found := strings.Cut(page, "\n## "+s.heading+"\n")
	if !found {
		if _, text, found = strings.Cut(page, "\n### "+s.heading+"\n"); !found {
			t.Fatalf("docs/%s has no section %q", s.page, s.heading)
		}
		text, _, _ = strings.Cut(text, "\n### ")
	}
	text, _, _ = strings.Cut(text, "\n## ")
	return text
}

// commands returns the commands of a section, for a test that runs each of them itself and expects n.
func (s section) commands(t *testing.T, n int) []string {
	t.Helper()
	commands := commandsOf(s.text(t))
	if len(commands) != n {
		t.Fatalf("docs/%s: %q has %d commands, but its test runs %d", s.page, s.heading, len(commands), n)
	}
	return commands
}

// fencedBlocks returns the fenced code blocks in text that have the given info string.
func fencedBlocks(text, mark string) []string {
	var out []string
	for _, m := range fence.FindAllStringSubmatch(text, -1) {
		if m[1] == mark {
			out = append(out, dedent(m[2]))
		}
	}
	return out
}

// commandsOf returns the shell commands in a documentation section.
func commandsOf(text string) []string {
	return splitCommands(strings.Join(fencedBlocks(text, "sh"), ""))
}

// splitCommands returns the lines of a script, after joining those that end with a backslash.
func splitCommands(script string) []string {
	return strings.FieldsFunc(strings.ReplaceAll(script, "\\\n", ""), func(c rune) bool { return c == '\n' })
}
