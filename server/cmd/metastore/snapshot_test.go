package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"golang.org/x/crypto/bcrypt"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// snapshotVersion is the storage version that all snapshots report.
const snapshotVersion = "3.7.0"

// etcdServer is a real etcd in this process.
type etcdServer struct {
	dir, client, peer string
	client3           *clientv3.Client
	// stop shuts etcd down gracefully.
	stop func()
}

// startEtcd starts a real etcd on a new or restored data directory.
func startEtcd(t *testing.T, dir, peer string) *etcdServer {
	t.Helper()
	e := &etcdServer{dir: dir, client: freeport.On("127.0.0.1"), peer: peer}
	c := embed.NewConfig()
	c.Dir, c.Name, c.UnsafeNoFsync = dir, "etcd", true
	c.BcryptCost = uint(bcrypt.MinCost)
	c.TickMs, c.ElectionMs = 10, 100 // the only member cannot lose an election
	c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	c.ListenClientUrls = []url.URL{{Scheme: "http", Host: e.client}}
	c.ListenPeerUrls = []url.URL{{Scheme: "http", Host: e.peer}}
	c.AdvertiseClientUrls, c.AdvertisePeerUrls = c.ListenClientUrls, c.ListenPeerUrls
	c.InitialCluster = "etcd=http://" + e.peer
	s, err := embed.StartEtcd(c)
	if err != nil {
		t.Fatal(err)
	}
	e.stop = sync.OnceFunc(func() {
		s.Close()
		freeport.AwaitClosed(peer) // a test may restart etcd on it
	})
	t.Cleanup(e.stop)
	select {
	case <-s.Server.ReadyNotify():
	case <-time.After(time.Minute):
		t.Fatal("etcd is not ready after a minute")
	}
	if e.client3, err = clientv3.New(clientv3.Config{Endpoints: []string{e.client}, Logger: zap.NewNop()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = e.client3.Close() })
	member.Eventually(t, time.Minute, func() error { // wait until etcd has set its storage version, which snapshots must contain
		if v := s.Server.StorageVersion(); v == nil || v.String() != snapshotVersion {
			return fmt.Errorf("etcd has the storage version %v", v)
		}
		return nil
	})
	return e
}

// restoreEtcd restores a snapshot with etcdutl and starts a real etcd on it.
func restoreEtcd(t *testing.T, file string, bump uint64) *etcdServer {
	t.Helper()
	dir, peer := filepath.Join(t.TempDir(), "etcd"), freeport.On("127.0.0.1")
	err := snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath: file, Name: "etcd", OutputDataDir: dir, PeerURLs: []string{"http://" + peer},
		InitialCluster: "etcd=http://" + peer, InitialClusterToken: "etcd-cluster",
		RevisionBump: bump, MarkCompacted: bump > 0,
	})
	if err != nil {
		t.Fatalf("etcdutl snapshot restore: %v", err)
	}
	return startEtcd(t, dir, peer)
}

// command runs the metastore binary and returns its output and exit code.
func command(t *testing.T, args ...string) (stdout, stderr string, code int) {
	t.Helper()
	cmd := member.Command(args...)
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return out.String(), errs.String(), cmd.ProcessState.ExitCode()
}

// restore restores a member's data directory from a snapshot, and starts the member.
func restore(m *member.Member, file string, args ...string) {
	m.T.Helper()
	args = append([]string{
		"snapshot", "restore", file, "--name=" + m.Name, "--data-dir=" + m.Dir, "--storage-engine=" + m.Engine,
		"--initial-cluster=" + m.InitialCluster, "--initial-advertise-peer-urls=http://" + m.PeerAddr,
	}, args...)
	if _, errs, code := command(m.T, args...); code != 0 {
		m.T.Fatalf("snapshot restore ends with %d: %s", code, errs)
	}
}

// save writes a store's snapshot to a file.
func save(t *testing.T, c *clientv3.Client) string {
	t.Helper()
	r, err := c.SnapshotWithVersion(member.ContextWithTimeout(t, 2*time.Minute))
	if err != nil {
		t.Fatal(err)
	}
	name := filepath.Join(t.TempDir(), "snapshot.db")
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.Copy(f, r.Snapshot)
	if err := errors.Join(err, f.Close(), r.Snapshot.Close()); err != nil {
		t.Fatal(err)
	}
	if r.Version != snapshotVersion {
		t.Errorf("the snapshot has the version %q", r.Version)
	}
	return name
}

// keepWriting puts until stop is called.
func keepWriting(t *testing.T, c *clientv3.Client) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan int)
	go func() {
		n := 0
		for ctx.Err() == nil {
			if _, err := c.Put(ctx, "busy", fmt.Sprint(n)); err == nil {
				n++
			}
		}
		done <- n
	}()
	return func() {
		cancel()
		if n := <-done; n == 0 {
			t.Error("no put succeeded beside the snapshot")
		}
	}
}

// wantStatus checks that etcdutl and metastore report the same status for a file.
func wantStatus(t *testing.T, file string) {
	t.Helper()
	want, err := snapshot.NewV3(zap.NewNop()).Status(file)
	if err != nil {
		t.Fatalf("etcdutl snapshot status: %v", err)
	}
	out, errs, code := command(t, "snapshot", "status", file, "-w", "json")
	var got snapshot.Status
	if err := json.Unmarshal([]byte(out), &got); err != nil || code != 0 {
		t.Fatalf("snapshot status ends with %d and prints %q: %v\n%s", code, out, err, errs)
	}
	if got != want || want.Version != "3.7.0" || want.TotalKey == 0 {
		t.Errorf("snapshot status tells %+v, etcdutl %+v", got, want)
	}
	simple, _, _ := command(t, "snapshot", "status", file)
	if prefix := fmt.Sprintf("%x, %d, %d, ", want.Hash, want.Revision, want.TotalKey); !strings.HasPrefix(simple, prefix) ||
		!strings.HasSuffix(simple, ", 3.7.0\n") {
		t.Errorf("snapshot status prints %q, want it to begin with %q", simple, prefix)
	}
}

// Three members restored from the same file form a cluster. A member that was not restored refuses to start
// empty.
func TestSnapshotRestoresCluster(t *testing.T) {
	t.Parallel()
	one := member.New(t, "one", config.EngineMemory)
	one.Start()
	one.WaitServing()
	c := member.Connect(t, one)
	if _, err := c.Put(member.ContextWithTimeout(t, 5*time.Second), "a", "1"); err != nil {
		t.Fatal(err)
	}
	file := save(t, c)
	members := member.NewCluster(t, config.EngineMemory, 3)
	for _, m := range members[:2] {
		restore(m, file)
		m.Start()
	}
	members[0].WaitServing()
	forgotten := members[2]
	forgotten.Start()
	if code := forgotten.WaitForExitCode(20 * time.Second); code != exit.DataLost {
		t.Fatalf("the member without data ends with %d:\n%s", code, member.LastLines(forgotten.Output.String(), 5))
	}
	if err := os.RemoveAll(forgotten.Dir); err != nil {
		t.Fatal(err)
	}
	restore(forgotten, file)
	forgotten.Start()
	hashes := map[uint32]bool{}
	for _, m := range members {
		m.WaitServing()
		r, err := member.Connect(t, m).Get(member.ContextWithTimeout(t, 5*time.Second), "a")
		if err != nil || len(r.Kvs) != 1 || string(r.Kvs[0].Value) != "1" {
			t.Fatalf("%s: %v, %v", m.Name, r, err)
		}
		h, err := member.Connect(t, m).HashKV(member.ContextWithTimeout(t, 5*time.Second), m.ClientAddr, r.Header.Revision)
		if err != nil {
			t.Fatal(err)
		}
		hashes[h.Hash] = true
	}
	if len(hashes) != 1 {
		t.Errorf("the members' hashes differ: %v", hashes)
	}
}

// A member restored from different data than its peers does not join them, and logs why.
func TestSoakRestoredFromDifferentData(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	packed := filepath.Join("testdata", "etcd-v3.6.16.db.gz")
	file := unpack(t, packed)
	members := member.NewCluster(t, config.EngineMemory, 3)
	odd := members[0]
	restore(odd, file, "--bump-revision=5", "--mark-compacted")
	restore(members[1], file)
	restore(members[2], packed)
	for _, m := range members {
		m.Start()
	}
	members[1].WaitServing()
	member.Eventually(t, time.Minute, func() error {
		if !strings.Contains(odd.Output.String(), "restored from different data") {
			return errors.New("the log does not name the cause")
		}
		return nil
	})
	if strings.Contains(odd.Output.String(), "ready to serve client requests") {
		t.Error("the member with other data has joined")
	}
}

// An invalid restore fails with a one-line error, and modifies nothing.
func TestSnapshotRestoreErrors(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m0", config.EngineMemory)
	m.Start()
	m.WaitServing()
	c := member.Connect(t, m)
	if _, err := c.Put(member.ContextWithTimeout(t, 5*time.Second), "a", "1"); err != nil {
		t.Fatal(err)
	}
	good := save(t, c)
	content, err := os.ReadFile(good)
	if err != nil {
		t.Fatal(err)
	}
	file := func(name string, content []byte) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	flipped := bytes.Clone(content)
	flipped[len(flipped)-1] ^= 1
	used := t.TempDir()
	if err := os.WriteFile(filepath.Join(used, "notes"), []byte("mine"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, r := range []struct {
		name string
		args []string
		code int
		want string
	}{
		{"wrong hash", []string{file("wrong", flipped)}, exit.Failure, "the file is corrupt: its sha256 is "},
		{"missing hash", []string{file("missing", content[:len(content)-32])}, exit.Failure, "the file does not end with a sha256"},
		{"truncated", []string{file("truncated", content[:len(content)-4096])}, exit.Failure, "the file is truncated: it has "},
		{"not bbolt", []string{file("text", []byte("not a database"))}, exit.Failure, "the file is not a bbolt file"},
		{"no file", []string{good + ".not"}, exit.Failure, "no such file or directory"},
		{"no argument", nil, exit.InvalidUsage, "expected one argument, the snapshot file, but got 0"},
		{"used data dir", []string{good, "--data-dir", used}, exit.WrongDataDir, "is not empty: it contains \"notes\""},
		{
			"bump alone", []string{good, "--bump-revision=5"}, exit.InvalidUsage,
			"--mark-compacted and a --bump-revision greater than 0 must be specified together",
		},
		{
			"mark alone", []string{good, "--mark-compacted"}, exit.InvalidUsage,
			"--mark-compacted and a --bump-revision greater than 0 must be specified together",
		},
		{
			"bump too far", []string{good, "--bump-revision=18446744073709551615", "--mark-compacted"}, exit.Failure,
			"--bump-revision=18446744073709551615 is not valid",
		},
		{
			"foreign name", []string{good, "--initial-cluster=other=http://localhost:2380"}, exit.InvalidUsage,
			"--initial-cluster=other=http://localhost:2380 is not valid",
		},
		{
			"peer URL", []string{good, "--initial-advertise-peer-urls=ftp://x:1"}, exit.InvalidUsage,
			"--initial-advertise-peer-urls=ftp://x:1 is not valid",
		},
		{"engine", []string{good, "--storage-engine=paper"}, exit.InvalidUsage, "--storage-engine=paper is not valid"},
		{"flag", []string{good, "--wal"}, exit.InvalidUsage, "unknown flag: --wal"},
	} {
		dir := filepath.Join(t.TempDir(), "new")
		_, errs, code := command(t, append([]string{"snapshot", "restore", "--storage-engine=memory", "--data-dir", dir}, r.args...)...)
		if code != r.code || !strings.Contains(errs, r.want) || strings.Count(strings.TrimSpace(errs), "\n") > 0 {
			t.Errorf("%s ends with %d and says %q, want %d and %q", r.name, code, errs, r.code, r.want)
		}
		if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s made a data dir", r.name)
		}
	}
	if names, err := os.ReadDir(used); err != nil || len(names) != 1 {
		t.Errorf("the used data dir holds %v: %v", names, err)
	}
	if _, errs, code := command(t, "snapshot", "status", good, "-w", "xml"); code != exit.InvalidUsage ||
		!strings.Contains(errs, "--write-out=xml is not valid") {
		t.Errorf("an unknown format ends with %d and says %q", code, errs)
	}
}

// wantNothingLeft checks that no files remain in the directory for temporary snapshots.
func wantNothingLeft(t *testing.T, m *member.Member) {
	t.Helper()
	if names, err := os.ReadDir(filepath.Join(m.Dir, "tmp")); err != nil && !errors.Is(err, os.ErrNotExist) || len(names) > 0 {
		t.Errorf("the data dir keeps %v of the snapshot: %v", names, err)
	}
}
