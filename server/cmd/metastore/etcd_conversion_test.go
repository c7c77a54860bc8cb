package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"
	"go.uber.org/zap"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// recordedKey is in the snapshot that recordedSnapshot returns.
const recordedKey = "key/001"

func recordedSnapshot(t *testing.T) string {
	return unpack(t, filepath.Join("testdata", "etcd-v3.6.16.db.gz"))
}

func mustSucceed(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func newMemberCalledEtcd(t *testing.T, engine string) *member.Member {
	m := member.New(t, "etcd", engine)
	m.Program = etcdProgram
	return m
}

// restoreWithEtcdLibrary restores a snapshot for a member, as etcdutl, Talos, k0s and RKE2 do.
func restoreWithEtcdLibrary(m *member.Member, dir, walDir string) {
	m.T.Helper()
	mustSucceed(m.T, snapshot.NewV3(zap.NewNop()).Restore(snapshot.RestoreConfig{
		SnapshotPath:        recordedSnapshot(m.T),
		Name:                m.Name,
		OutputDataDir:       dir,
		OutputWALDir:        walDir,
		PeerURLs:            []string{"http://" + m.PeerAddr},
		InitialCluster:      m.InitialCluster,
		InitialClusterToken: "restored",
		RevisionBump:        1000,
		MarkCompacted:       true,
	}))
}

func putKey(t *testing.T, c *clientv3.Client, key string) *pb.ResponseHeader {
	t.Helper()
	r, err := c.Put(member.ContextWithTimeout(t, time.Minute), key, "v")
	mustSucceed(t, err)
	return r.Header
}

func wantKeyCount(t *testing.T, c *clientv3.Client, key string, want int64) {
	t.Helper()
	r, err := c.Get(member.ContextWithTimeout(t, time.Minute), key)
	if err != nil || r.Count != want {
		t.Fatalf("get %s: %v, %v; want %d keys", key, r, err, want)
	}
}

func startAndConnect(m *member.Member) *clientv3.Client {
	m.T.Helper()
	m.Start()
	m.WaitServing()
	return member.Connect(m.T, m)
}

// wantRefusal checks that a started member refuses its data directory, and returns the pattern's last submatch.
func wantRefusal(m *member.Member, pattern string) string {
	m.T.Helper()
	code := m.WaitForExitCode(member.StartTimeout)
	output := "\n" + m.Output.String()
	message := output[max(0, strings.LastIndex(output, "\nmetastore: ")):]
	match := regexp.MustCompile(pattern).FindStringSubmatch(message)
	if code != exit.WrongDataDir || match == nil {
		m.T.Fatalf("exit code %d: %s\nwant %d and %q", code, message, exit.WrongDataDir, pattern)
	}
	return match[len(match)-1]
}

func TestMembersRestoredByEtcdFormOneCluster(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.NewCluster(t, engine, 3)
		asEtcd, advised, own := members[0], members[1], members[2]

		asEtcd.Program = etcdProgram
		walDir := filepath.Join(t.TempDir(), "wal")
		asEtcd.Flags = append(asEtcd.Flags, "--wal-dir="+walDir)
		restoreWithEtcdLibrary(asEtcd, asEtcd.Dir, walDir)
		asEtcd.InitialCluster = asEtcd.Name + "=http://" + asEtcd.PeerAddr // as in the manifest of kubeadm's first node

		restoreWithEtcdLibrary(advised, advised.Dir, "")
		advised.Start()
		advised.Flags = append(advised.Flags, wantRefusal(advised, `start the member with: (.*)`))

		if _, errs, code := command(t, "snapshot", "restore", recordedSnapshot(t), "--name="+own.Name, "--data-dir="+own.Dir,
			"--storage-engine="+engine, "--initial-cluster="+own.InitialCluster, "--initial-cluster-token=restored",
			"--initial-advertise-peer-urls=http://"+own.PeerAddr, "--bump-revision=1000", "--mark-compacted"); code != 0 {
			t.Fatal(errs)
		}

		member.StartAll(members)
		putKey(t, member.Connect(t, asEtcd), "new")
		for _, m := range members {
			c := member.Connect(t, m)
			wantKeyCount(t, c, recordedKey, 1)
			wantKeyCount(t, c, "new", 1)
		}
		member.RequireEqualKVHashes(t, members)
	})
}

func TestSingleMemberEtcdContinuesAsMetaStore(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		m := newMemberCalledEtcd(t, engine)
		e := startEtcd(t, m.Dir, m.PeerAddr)
		before := putKey(t, e.client3, "old")
		e.stop()
		after := putKey(t, startAndConnect(m), "new")
		if after.ClusterId != before.ClusterId || after.MemberId != before.MemberId || after.Revision != before.Revision+1 {
			t.Errorf("etcd's last response has the header %v, and MetaStore's first %v", before, after)
		}
		m.Kill()
		c := startAndConnect(m)
		wantKeyCount(t, c, "old", 1)
		wantKeyCount(t, c, "new", 1)
		m.Terminate()
		if names, err := os.ReadDir(filepath.Join(m.Dir, "member/wal")); err != nil || len(names) > 0 {
			t.Errorf("member/wal holds %v, %v; want an empty directory", names, err)
		}

		// etcd runs on the original once that is put back. After that, only the user knows which data is current.
		runInDir(t, m.Dir, "rm -r member && mv replaced/etcd-*/member .")
		e = startEtcd(t, m.Dir, m.PeerAddr)
		wantKeyCount(t, e.client3, "old", 1)
		putKey(t, e.client3, "later")
		e.stop()
		m.Start()
		runInDir(t, m.Dir, wantRefusal(m, `To serve that database.*run: (.*)`))
		wantKeyCount(t, startAndConnect(m), "later", 1)
	})
}

func runInDir(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

func TestRestoredMemberDirReplacesTheData(t *testing.T) {
	t.Parallel()
	m := newMemberCalledEtcd(t, config.EngineMemory)
	putKey(t, startAndConnect(m), "old")
	m.Terminate()
	restoreWithEtcdLibrary(m, m.Dir+".new", "")
	runInDir(t, m.Dir, `mv member ../aside && mv "$PWD.new/member" .`)
	c := startAndConnect(m)
	wantKeyCount(t, c, recordedKey, 1)
	wantKeyCount(t, c, "old", 0)
	m.Terminate()

	runInDir(t, m.Dir, `rm -r member && mv ../aside member`)
	m.Start()
	runInDir(t, m.Dir, wantRefusal(m, `To serve that data, run: (.*)`))
	wantKeyCount(t, startAndConnect(m), "old", 1)
}

func TestConversionRefusesDataThatMayBeStale(t *testing.T) {
	t.Parallel()
	addLearner := func(t *testing.T, e *etcdServer) {
		_, err := e.client3.MemberAddAsLearner(t.Context(), []string{"http://" + member.New(t, "second", "").PeerAddr})
		mustSucceed(t, err)
		e.stop()
	}
	// crashAfter leaves the directory as if etcd was killed before it committed a change to its database.
	crashAfter := func(change func(*testing.T, *etcdServer)) func(*testing.T, *etcdServer) {
		return func(t *testing.T, e *etcdServer) {
			e.stop()
			runInDir(t, e.dir, "cp member/snap/db ..")
			e = startEtcd(t, e.dir, e.peer)
			change(t, e)
			e.stop()
			runInDir(t, e.dir, "cp ../db member/snap")
		}
	}
	for message, prepare := range map[string]func(*testing.T, *etcdServer){
		"such as a running etcd":      func(*testing.T, *etcdServer) {},
		"one of the 2 members":        addLearner,
		"WAL has a membership change": crashAfter(addLearner),
		"WAL has 1 writes":            crashAfter(func(t *testing.T, e *etcdServer) { putKey(t, e.client3, "k") }),
		"holds no WAL": func(t *testing.T, e *etcdServer) {
			e.stop()
			runInDir(t, e.dir, "rm -r member/wal")
		},
		"has fenced it": func(t *testing.T, e *etcdServer) {
			_, err := pb.NewMaintenanceClient(e.client3.ActiveConnection()).Alarm(t.Context(),
				&pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, Alarm: pb.AlarmType_CORRUPT, MemberID: 1})
			mustSucceed(t, err)
			e.stop()
		},
	} {
		t.Run(message, func(t *testing.T) {
			t.Parallel()
			m := newMemberCalledEtcd(t, config.EngineMemory)
			prepare(t, startEtcd(t, m.Dir, member.New(t, "other", "").PeerAddr))
			m.Start()
			wantRefusal(m, message)
			if names, err := os.ReadDir(m.Dir); err != nil || len(names) != 1 {
				t.Errorf("etcd's directory holds %v, %v", names, err)
			}
		})
	}
}

func TestMemberCalledEtcdServesWhatEtcdutlRestoresByDefault(t *testing.T) {
	t.Parallel()
	m := newMemberCalledEtcd(t, config.EngineMemory)
	m.WorkDir = t.TempDir()
	m.Dir = "etcd.metastore" // the default of version 0.4.0
	putKey(t, startAndConnect(m), "old")
	m.Terminate()
	m.Dir = ""
	wantKeyCount(t, startAndConnect(m), "old", 1)
	m.Terminate()

	restoreWithEtcdLibrary(m, filepath.Join(m.WorkDir, "etcd.etcd"), "")
	for range 2 { // before and after the conversion
		m.Start()
		wantRefusal(m, "both etcd.etcd and etcd.metastore have data")
		runInDir(t, m.WorkDir, "mv etcd.metastore aside")
		wantKeyCount(t, startAndConnect(m), recordedKey, 1)
		m.Terminate()
		runInDir(t, m.WorkDir, "mv aside etcd.metastore")
	}
}
