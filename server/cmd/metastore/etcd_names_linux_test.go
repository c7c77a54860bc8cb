package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

func TestBinaryActsAsEtcdsPrograms(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	m.Start()
	m.WaitServing()
	// The main process of a static pod's container is called etcd.
	container := t.TempDir()
	cmdline := strings.Join(append([]string{"etcd"}, m.Args()...), "\x00")
	if err := os.WriteFile(filepath.Join(container, "cmdline"), []byte(cmdline), 0o600); err != nil {
		t.Fatal(err)
	}
	const snapshot, restored = "snapshot.db", "default.etcd"
	dir := t.TempDir()
	for _, step := range []struct {
		line, want string
		code       int
	}{
		{"etcd --version", "etcd Version: 3.7", 0},
		{"etcd -version", "etcd Version: 3.7", 0},
		{"etcd -help", "--initial-cluster-state", 0},
		{"etcd -h", "--initial-cluster-state", 0},
		{"etcdctl put --endpoints=" + m.ClientURL() + " greeting hello", "OK", 0},
		{"etcdctl get greeting", "hello", 0},
		{"etcdctl snapshot save " + snapshot, "Snapshot saved", 0},
		{"etcdutl version", "API version: 3.7\n", 0},
		{"etcdutl --write-out=json snapshot status " + snapshot, `"revision":2`, 0},
		{"etcdutl snapshot restore " + snapshot + " --storage-engine=memory --wal-dir=wal", "--wal-dir has no effect", 0},
		{"etcd check " + restored, "no corruption found", 0},
		{"etcdutl defrag --data-dir " + restored, `has only snapshot restore, snapshot status and version, not "defrag"`, 2},
	} {
		words := strings.Fields(step.line)
		cmd := member.Command(words[1:]...)
		cmd.Args[0], cmd.Dir = "/usr/local/bin/"+words[0], dir
		cmd.Env = append(cmd.Env, inContainerOf+"="+container)
		out, _ := cmd.CombinedOutput() // the exit code is checked below
		if cmd.ProcessState.ExitCode() != step.code || !strings.Contains(string(out), step.want) {
			t.Fatalf("%s exits with %d and prints\n%s\nwant %d and %q", step.line, cmd.ProcessState.ExitCode(), out, step.code, step.want)
		}
	}
	if _, err := os.Stat(filepath.Join(dir, restored, "member/snap/db")); err != nil {
		t.Errorf("etcd would start empty on the restored directory: %v", err)
	}
}

func TestMemberCalledEtcdAlwaysWritesThePlaceholder(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	cmd := member.Command(append(m.Args(), "--quota-protection")...)
	cmd.Args[0] = etcdProgram
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }() // the error of a killed process means nothing
	member.Eventually(t, time.Minute, func() error {
		_, err := os.Stat(filepath.Join(m.Dir, "member/snap/db"))
		return err
	})
}
