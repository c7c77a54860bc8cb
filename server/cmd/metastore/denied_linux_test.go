package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"metastore.io/metastore/server/test/system/member"
)

// unprivilegedUID is a user that owns no files, like the user of a container.
const unprivilegedUID = 65532

// runUnprivileged runs the binary as a user that owns none of the files.
func runUnprivileged(t *testing.T, args ...string) (output string, code int) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to run a program as another user")
	}
	program, err := os.Open(member.Binary) // other users cannot access the binary's directory
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	cmd := exec.Command("/proc/self/fd/3", args...)
	cmd.Env = append(os.Environ(), member.Env...)
	cmd.Dir = "/"
	cmd.ExtraFiles = []*os.File{program}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: unprivilegedUID, Gid: unprivilegedUID}}
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// If access to a file is denied, the error names the file's owner, the process's user, and a remedy.
func TestFilesOfAnotherUser(t *testing.T) {
	t.Parallel()
	dir, err := os.MkdirTemp("", "denied")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, []byte("content"), 0o600); err != nil {
		t.Fatal(err)
	}
	closed := filepath.Join(dir, "closed")
	if err := os.Mkdir(closed, 0o700); err != nil {
		t.Fatal(err)
	}
	own := filepath.Join(dir, "own")
	if err := errors.Join(os.Mkdir(own, 0o700), os.Chown(own, unprivilegedUID, unprivilegedUID)); err != nil && os.Geteuid() == 0 {
		t.Fatal(err)
	}
	ofClosed := fmt.Sprintf("%s has mode 0700 and belongs to user 0", closed)
	ofFile := fmt.Sprintf("%s has mode 0600 and belongs to user 0 and group 0, but this process runs as user %d", file, unprivilegedUID)
	ofDir := fmt.Sprintf("%s has mode 0755 and belongs to user 0 and group 0, but this process runs as user %d", dir, unprivilegedUID)
	made := "--data-dir=" + filepath.Join(dir, "made")
	for _, c := range []struct {
		name, want string
		args       []string
	}{
		{"snapshot restore", ofFile, []string{"snapshot", "restore", file, made}},
		{"snapshot status", ofFile, []string{"snapshot", "status", file}},
		{
			"backup of a folder", ofFile,
			[]string{"backup", "restore", "file", "--etcd-snapshot", "--from=" + dir, "--data-dir=" + own + "/made"},
		},
		{"restore into a directory", ofDir, []string{"backup", "restore", "file", "--etcd-snapshot", "--from=" + dir, made}},
		{"backup into a folder", ofDir, []string{"backup", "take", "name", "--to=" + dir, "--endpoints=http://127.0.0.1:1"}},
		{"age identities", ofFile, []string{"backup", "verify", "name", "--from=" + dir, "--age-identity-file=" + file}},
		{"config file", ofFile, []string{"--config-file=" + file}},
		{
			"certificate", ofFile,
			[]string{
				"--listen-client-urls=https://127.0.0.1:0", "--advertise-client-urls=https://127.0.0.1:1",
				"--cert-file=" + file, "--key-file=" + file, made,
			},
		},
		{
			"data dir", ofDir,
			[]string{
				"--listen-client-urls=http://127.0.0.1:0", "--advertise-client-urls=http://127.0.0.1:1",
				"--listen-peer-urls=http://127.0.0.1:0", made,
			},
		},
		{"check", ofClosed, []string{"check", closed}},
		{"snapshot in a closed folder", ofClosed, []string{"snapshot", "status", closed + "/snapshot.db"}},
	} {
		out, code := runUnprivileged(t, c.args...)
		if code == 0 || !strings.Contains(out, c.want) || !strings.Contains(out, fmt.Sprintf("chown %d", unprivilegedUID)) {
			t.Errorf("%s: exit code %d, %q lacks %q", c.name, code, member.LastLines(out, 3), c.want)
		}
	}
}
