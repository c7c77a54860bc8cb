package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// fillRandom writes size bytes of values that cannot be compressed.
func fillRandom(t *testing.T, c *clientv3.Client, size int) {
	t.Helper()
	const valueBytes = 1 << 20
	random := rand.NewChaCha8([32]byte{1})
	value := make([]byte, valueBytes)
	for i := range size / valueBytes {
		_, _ = random.Read(value) // this call never returns an error
		if _, err := c.Put(member.ContextWithTimeout(t, 30*time.Second), fmt.Sprintf("big%d", i), string(value)); err != nil {
			t.Fatal(err)
		}
	}
}

// backupProcess is a running backup subcommand.
type backupProcess struct {
	cmd  *exec.Cmd
	file string
	out  member.Output
	// ended is closed when the process has exited. err is valid from then on.
	ended chan struct{}
	err   error
}

func startBackup(t *testing.T, args ...string) *backupProcess {
	t.Helper()
	p := &backupProcess{file: filepath.Join(t.TempDir(), "result"), ended: make(chan struct{})}
	p.cmd = member.Command(append([]string{"backup", "--result-file", p.file}, args...)...)
	p.cmd.Stdout, p.cmd.Stderr = &p.out, &p.out
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { p.err = p.cmd.Wait(); close(p.ended) }()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill() // usually the process has already exited
		<-p.ended
	})
	return p
}

// waitFor waits until reached is closed.
func (p *backupProcess) waitFor(t *testing.T, reached <-chan struct{}) {
	t.Helper()
	select {
	case <-reached:
	case <-p.ended:
		t.Fatalf("it ended too early: %v\n%s", p.err, p.out.String())
	case <-time.After(time.Minute):
		t.Fatalf("it does not come so far:\n%s", p.out.String())
	}
}

func (p *backupProcess) terminate(t *testing.T) {
	t.Helper()
	if err := p.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
}

// result waits for the process to exit and returns its result file and exit code.
func (p *backupProcess) result(t *testing.T) (r backupResult, code int) {
	t.Helper()
	select {
	case <-p.ended:
	case <-time.After(time.Minute):
		t.Fatalf("it does not end:\n%s", p.out.String())
	}
	b, err := os.ReadFile(p.file)
	if err == nil {
		err = json.Unmarshal(b, &r)
	}
	if err != nil {
		t.Fatalf("no result: %v\n%s", err, p.out.String())
	}
	return r, p.cmd.ProcessState.ExitCode()
}

// If a member is killed during its snapshot, the backup continues with another member.
func TestSoakBackupSurvivesLostMember(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	takeWithLostMember(t, 8<<20, "--to", t.TempDir())
}

// takeWithLostMember takes the backup b of size bytes of data, and kills the first source member partway
// through.
func takeWithLostMember(t *testing.T, size int, to ...string) {
	t.Helper()
	members := member.StartCluster(t, config.EngineMemory, 3)
	fillRandom(t, member.Connect(t, members...), size)
	lead := member.Leader(t, members)
	var follower *member.Member
	for _, m := range members {
		if m != lead {
			follower = m
		}
	}
	c := newStallingProxy(t, follower.ClientAddr, int64(size/2), false)
	args := []string{
		"take", "b", "--endpoints", "http://" + c.address + "," + endpointsOf(lead), "--verify=restore-test", "--scratch", t.TempDir(),
	}
	p := startBackup(t, append(args, to...)...)
	p.waitFor(t, c.reached)
	follower.Kill()
	c.release()
	r, code := p.result(t)
	if code != 0 || !strings.Contains(p.out.String(), "snapshot from member failed") {
		t.Fatalf("the backup ends with %d, %+v\n%s", code, r, p.out.String())
	}
	wantMatchesManifest(t, lead, r.Manifest)
}

// A compaction happens while a member sends its snapshot. The backup either has the hash from before the
// compaction, or is retaken.
func TestSoakBackupOfCompactedMember(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.Start()
	m.WaitServing()
	direct := member.Connect(t, m)
	fillRandom(t, direct, 8<<20)
	before, err := direct.HashKV(member.ContextWithTimeout(t, 5*time.Second), m.ClientAddr, 0)
	if err != nil {
		t.Fatal(err)
	}
	c := newStallingProxy(t, m.ClientAddr, 2<<20, false)
	p := startBackup(t, "take", "b", "--to", t.TempDir(), "--endpoints", "http://"+c.address, "--scratch", t.TempDir(),
		"--verify=restore-test")
	p.waitFor(t, c.reached)
	if _, err := direct.Compact(member.ContextWithTimeout(t, 5*time.Second), 4); err != nil {
		t.Fatal(err)
	}
	c.release()
	r, code := p.result(t)
	if code != 0 {
		t.Fatalf("the backup ends with %d, %+v\n%s", code, r, p.out.String())
	}
	if again := strings.Contains(p.out.String(), "retaking the snapshot"); again {
		wantMatchesManifest(t, m, r.Manifest)
	} else if r.Manifest.CompactRevision != 0 || r.Manifest.KVHash != before.Hash {
		t.Errorf("the manifest is %+v, the hash was %d", r.Manifest, before.Hash)
	}
}

// A backup that receives SIGTERM exits and leaves no files.
func TestBackupStops(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.Start()
	m.WaitServing()
	fillRandom(t, member.Connect(t, m), 8<<20)
	c := newStallingProxy(t, m.ClientAddr, 2<<20, false)
	dest, scratch := t.TempDir(), t.TempDir()
	p := startBackup(t, "take", "b", "--to", dest, "--endpoints", "http://"+c.address, "--scratch", scratch)
	p.waitFor(t, c.reached)
	p.terminate(t)
	if r, code := p.result(t); code != exit.Failure || r.FailureReason != failure.Failed {
		t.Errorf("it ends with %d, %+v", code, r)
	}
	for _, dir := range []string{dest, scratch} {
		if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
			t.Errorf("%s holds %v: %v", dir, left, err)
		}
	}
}

// Restores are killed at various points. A later restore completes the work, and the old data directory is
// kept until then.
func TestSoakBackupRestoreKilled(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.Start()
	m.WaitServing()
	fillRandom(t, member.Connect(t, m), 8<<20)
	dest := t.TempDir()
	taken := mustBackup(t, "take", "b", "--to", dest, "--endpoints", endpointsOf(m)).Manifest
	m.Terminate()
	took := time.Second
	for i := range 10 {
		word := fmt.Sprintf("w%d", i)
		args := restoreArgs(m, "b", dest, "--once", word)
		p := startBackup(t, args...)
		killed := time.AfterFunc(time.Duration(rand.Int64N(int64(took))), func() { _ = p.cmd.Process.Kill() })
		begin := time.Now()
		<-p.ended // wait for the exit, whether or not the kill came in time
		if !killed.Stop() {
			took = max(took/2, time.Since(begin))
		}
		_, err := os.Stat(filepath.Join(m.Dir, "MARKER"))
		_, before := os.Stat(filepath.Join(m.Dir+".before-"+word, "MARKER"))
		if err != nil && before != nil {
			t.Fatalf("neither the old nor the new data dir is in place: %v, %v", err, before)
		}
		if i%2 == 0 {
			mustBackup(t, args...)
			mustBackup(t, "finish", "--data-dir", m.Dir, "--once", word)
		} else {
			mustBackup(t, "undo", "--data-dir", m.Dir, "--once", word)
		}
		if left, err := filepath.Glob(m.Dir + ".*"); err != nil || len(left) > 0 {
			t.Fatalf("%v is left beside the data dir: %v", left, err)
		}
	}
	m.Start()
	m.WaitServing()
	wantMatchesManifest(t, m, taken)
}

// A backup works against members that require TLS and authentication. A wrong password is reported as such.
func TestBackupWithTLSAndAuth(t *testing.T) {
	dir := member.WriteCerts(t, "server")
	m := member.New(t, "m0", config.EngineMemory)
	m.StartWithArgs(append(m.Args(), "--bcrypt-cost=4", "--cert-file="+filepath.Join(dir, "server.pem"),
		"--key-file="+filepath.Join(dir, "server.key"),
		"--listen-client-urls=https://"+m.ClientAddr, "--advertise-client-urls=https://"+m.ClientAddr))
	root := member.ConnectWithCert(t, dir, "server", m)
	member.Eventually(t, 20*time.Second, func() error {
		_, err := root.Get(member.ContextWithTimeout(t, 5*time.Second), "x")
		return err
	})
	if _, err := root.Put(member.ContextWithTimeout(t, 5*time.Second), "k", "v"); err != nil {
		t.Fatal(err)
	}
	member.EnableAuth(t, root)
	dest := t.TempDir()
	args := []string{"take", "b", "--to", dest, "--endpoints", "https://" + m.ClientAddr, "--cacert", filepath.Join(dir, "ca.pem")}
	wantRefused(t, failure.AccessDenied, "user name is empty", args...)
	t.Setenv("METASTORE_PASSWORD", "wrong")
	wantRefused(t, failure.AccessDenied, "", append(args, "--user=root")...)
	t.Setenv("METASTORE_PASSWORD", "secret")
	wantRefused(t, failure.AccessDenied, "permission denied", append(args, "--user=user")...)
	t.Setenv("METASTORE_PASSWORD", "top")
	wantRefused(t, failure.Unreachable, "certificate", "take", "b", "--to", dest, "--endpoints", "https://"+m.ClientAddr, "--user=root")
	wantRefused(t, failure.WrongCluster, "abc", append(args, "--user=root", "--cluster-id=abc")...)
	if taken := mustBackup(t, append(args, "--user=root", "--verify=restore-test", "--scratch", t.TempDir())...).
		Manifest; taken.KeyCount != 1 {
		t.Errorf("the manifest is %+v", taken)
	}
}

// A snapshot of a real etcd restores to a MetaStore cluster, and etcdutl restores an etcd from a MetaStore
// backup. A backup taken from etcd is also complete.
func TestBackupAndEtcd(t *testing.T) {
	t.Parallel()
	etcd := startEtcd(t, filepath.Join(t.TempDir(), "etcd"), freeport.On("127.0.0.1"))
	fillHistory(t, etcd.client3, 20)
	file := save(t, etcd.client3)
	members := member.NewCluster(t, config.EngineMemory, 2)
	for _, m := range members {
		done := mustBackup(t, restoreArgs(m, filepath.Base(file), filepath.Dir(file), "--etcd-snapshot",
			"--bump-revision=1000", "--mark-compacted")...)
		if done.Manifest != nil || done.Revision < 1000 {
			t.Errorf("restore tells %+v", done)
		}
		m.Start()
	}
	want, err := etcd.client3.Get(member.ContextWithTimeout(t, 5*time.Second), "k", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range members {
		m.WaitServing()
		got, err := member.Connect(t, m).Get(member.ContextWithTimeout(t, 5*time.Second), "k", clientv3.WithPrefix())
		if err != nil || len(got.Kvs) != len(want.Kvs) || got.Header.Revision != want.Header.Revision+1000 {
			t.Fatalf("%s has %d keys at revision %d, etcd %d at %d: %v", m.Name, len(got.Kvs), got.Header.Revision,
				len(want.Kvs), want.Header.Revision, err)
		}
		for i := range want.Kvs {
			if !bytes.Equal(got.Kvs[i].Value, want.Kvs[i].Value) || got.Kvs[i].ModRevision != want.Kvs[i].ModRevision {
				t.Fatalf("%s has %v, etcd %v", m.Name, got.Kvs[i], want.Kvs[i])
			}
		}
	}
	dest := t.TempDir()
	taken := mustBackup(t, "take", "b", "--to", dest, "--endpoints", endpointsOf(members...), "--compression=none").Manifest
	back := restoreEtcd(t, filepath.Join(dest, "b", "snapshot.db"), 0)
	h, err := back.client3.HashKV(member.ContextWithTimeout(t, 5*time.Second), back.client, taken.Revision)
	if err != nil || h.Hash != taken.KVHash {
		t.Errorf("etcd restored from the backup has the hash %v, want %d: %v", h, taken.KVHash, err)
	}
	ofEtcd := mustBackup(t, "take", "e", "--to", dest, "--endpoints", "http://"+etcd.client3.Endpoints()[0],
		"--verify=restore-test").Manifest
	if ofEtcd.MetaStoreVersion != "" || ofEtcd.KVHash == 0 || ofEtcd.Revision != want.Header.Revision {
		t.Errorf("the backup of etcd is %+v", ofEtcd)
	}
	wantBadSnapshotsRejected(t, file)
}

// wantBadSnapshotsRejected checks that corrupt raw snapshot files are rejected like corrupt backups.
func wantBadSnapshotsRejected(t *testing.T, file string) {
	t.Helper()
	content, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for name, b := range map[string][]byte{"cut": content[:len(content)-4096], "text": []byte("no database"), "flipped": flipBit(content)} {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
		m := member.New(t, "r", config.EngineMemory)
		m.InitialCluster = "r=http://" + m.PeerAddr
		wantRefused(t, failure.Corrupt, name, restoreArgs(m, name, dir, "--etcd-snapshot")...)
		if _, err := os.Stat(m.Dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is restored: %v", name, err)
		}
	}
	m := member.New(t, "r", config.EngineMemory)
	m.InitialCluster = "r=http://" + m.PeerAddr
	wantRefused(t, failure.NotFound, "", restoreArgs(m, "none", dir, "--etcd-snapshot")...)
	wantRefused(t, failure.InvalidArgument, "", restoreArgs(m, "../none", dir, "--etcd-snapshot")...)
}

// flipBit flips one bit in the middle of b.
func flipBit(b []byte) []byte {
	b = bytes.Clone(b)
	b[len(b)/2] ^= 1
	return b
}

// Invalid flags and arguments also produce a result file.
func TestBackupFlags(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	m.InitialCluster = "m=http://" + m.PeerAddr
	for _, c := range []struct {
		text string
		args []string
	}{
		{"but got 0", []string{"take"}},
		{"unknown flag: --too", []string{"take", "b", "--too", "x"}},
		{"metastore backup list --from DESTINATION", []string{"list", t.TempDir()}},
		{"metastore backup take --help", []string{"take", "b", "--too", "x"}},
		{`"xml" for "-w, --write-out" flag: expected simple or json`, []string{"list", "--from", t.TempDir(), "-w", "xml"}},
		{"--once is required", []string{"undo", "--data-dir", m.Dir}},
		{"--once is required", []string{"finish", "--data-dir", m.Dir}},
		{"--data-dir is required", []string{"undo", "--once", "w"}},
		{"must be specified together", restoreArgs(m, "b", t.TempDir(), "--bump-revision=5")},
		{"--storage-engine=paper", restoreArgs(m, "b", t.TempDir(), "--storage-engine=paper")},
		{"--initial-advertise-peer-urls=ftp://x:1", restoreArgs(m, "b", t.TempDir(), "--initial-advertise-peer-urls=ftp://x:1")},
		{"--cluster-id", restoreArgs(m, "b", t.TempDir(), "--etcd-snapshot", "--cluster-id=1")},
	} {
		wantRefused(t, failure.InvalidArgument, c.text, c.args...)
	}
	long := &backupResult{Message: strings.Repeat("\"", 3*maxResultFileBytes)}
	if b, err := long.encode(); err != nil || len(b) > maxResultFileBytes || !strings.Contains(long.Message, truncationSuffix) {
		t.Errorf("a long message becomes %d bytes: %v", len(b), err)
	}
	out, errs, code := command(t, "backup", "list", "--from", t.TempDir())
	if code != 0 || !strings.HasPrefix(out, "NAME") || errs != "" {
		t.Errorf("an empty list ends with %d and prints %q %q", code, out, errs)
	}
}
