package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// backupCommand runs a backup subcommand and returns its result file and exit code.
func backupCommand(t *testing.T, args ...string) (backupResult, int) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "result")
	_, errs, code := command(t, append([]string{"backup", "--result-file", file, "--log-level", "error"}, args...)...)
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatalf("backup %q ends with %d and has no result: %v\n%s", args, code, err, errs)
	}
	var r backupResult
	if err := json.Unmarshal(b, &r); err != nil || len(b) > maxResultFileBytes {
		t.Fatalf("backup %q: result of %d bytes: %v\n%s", args, len(b), err, b)
	}
	if r.Succeeded != (code == 0) || r.Succeeded != (r.Message == "") ||
		!r.Succeeded && !strings.Contains(errs, r.Message[:min(len(r.Message), 100)]) {
		t.Fatalf("backup %q ends with %d, says %q, and its result is %s", args, code, errs, b)
	}
	return r, code
}

// mustBackup runs a backup subcommand that must succeed.
func mustBackup(t *testing.T, args ...string) backupResult {
	t.Helper()
	r, code := backupCommand(t, args...)
	if code != 0 {
		t.Fatalf("backup %q ends with %d: %s: %s", args, code, r.FailureReason, r.Message)
	}
	return r
}

// wantRefused runs a backup subcommand that must fail with the given reason and a message that contains text.
func wantRefused(t *testing.T, reason failure.Reason, text string, args ...string) backupResult {
	t.Helper()
	r, code := backupCommand(t, args...)
	want := exit.Failure
	if reason == failure.InvalidArgument {
		want = exit.InvalidUsage
	}
	if code != want || r.FailureReason != reason || !strings.Contains(r.Message, text) {
		t.Errorf("backup %q ends with %d, %s: %q; want %d, %s: %q", args, code, r.FailureReason, r.Message, want, reason, text)
	}
	return r
}

func endpointsOf(members ...*member.Member) string {
	var urls []string
	for _, m := range members {
		urls = append(urls, "http://"+m.ClientAddr)
	}
	return strings.Join(urls, ",")
}

// restoreArgs returns the arguments that restore a backup into a member's data directory.
func restoreArgs(m *member.Member, name, from string, more ...string) []string {
	return append([]string{
		"restore", name, "--from", from, "--data-dir", m.Dir, "--name", m.Name, "--storage-engine", m.Engine,
		"--initial-cluster", m.InitialCluster, "--initial-advertise-peer-urls", "http://" + m.PeerAddr,
		"--initial-cluster-token", "restored",
	}, more...)
}

// fillHistory writes keys with a compacted history, deletions and leases.
func fillHistory(t *testing.T, c *clientv3.Client, keys int) {
	t.Helper()
	ctx := member.ContextWithTimeout(t, time.Minute)
	lease, err := c.Grant(ctx, 3600)
	if err != nil {
		t.Fatal(err)
	}
	for i := range keys {
		if _, err := c.Put(ctx, fmt.Sprintf("k%05d", i%(keys*3/4+1)), strings.Repeat(fmt.Sprint(i), 20),
			clientv3.WithLease(lease.ID)); err != nil {
			t.Fatal(err)
		}
		if i == keys/2 {
			if _, err := c.Delete(ctx, "k00001"); err != nil {
				t.Fatal(err)
			}
		}
	}
	r, err := c.Get(ctx, "k")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := c.Compact(ctx, r.Header.Revision*2/3, clientv3.WithCompactPhysical()); err != nil {
		t.Fatal(err)
	}
}

// wantMatchesManifest compares a member's contents with a manifest.
func wantMatchesManifest(t *testing.T, m *member.Member, want *backup.Manifest) {
	t.Helper()
	c := member.Connect(t, m)
	h, err := c.HashKV(member.ContextWithTimeout(t, 5*time.Second), m.ClientAddr, want.Revision)
	if err != nil || h.Hash != want.KVHash || max(h.CompactRevision, 0) != want.CompactRevision {
		t.Errorf("%s has the hash %v, want %d of %d: %v", m.Name, h, want.KVHash, want.CompactRevision, err)
	}
	r, err := c.Get(member.ContextWithTimeout(t, 5*time.Second), "\x00", clientv3.WithFromKey(),
		clientv3.WithCountOnly(), clientv3.WithRev(want.Revision))
	if err != nil || r.Count != want.KeyCount {
		t.Errorf("%s has the keys %v, want %d: %v", m.Name, r, want.KeyCount, err)
	}
}

// A backup of a three-member cluster is taken from a follower, passes all verifications, and restores to a
// new three-member cluster with the same contents.
func TestBackupRestoresCluster(t *testing.T) {
	t.Parallel()
	member.RunForEachEngine(t, func(t *testing.T, engine string) {
		members := member.StartCluster(t, engine, 3)
		fillHistory(t, member.Connect(t, members...), 20)
		dest, scratch := t.TempDir(), t.TempDir()
		lead, err := member.Connect(t, member.Leader(t, members)).
			Status(member.ContextWithTimeout(t, 5*time.Second), member.Leader(t, members).ClientAddr)
		if err != nil {
			t.Fatal(err)
		}
		m := mustBackup(t, "take", "ns/c/b1", "--to", dest, "--endpoints", endpointsOf(members...), "--verify=restore-test",
			"--scratch", scratch, "--cluster-id", fmt.Sprintf("%x", lead.Header.ClusterId)).Manifest
		if m.VerificationMethod != "restore-test" || m.ClusterID != fmt.Sprintf("%x", lead.Header.ClusterId) ||
			m.MetaStoreVersion == "" || m.EtcdVersion != lead.Version ||
			m.KeyCount == 0 || m.KVHash == 0 || m.CompactRevision == 0 || m.RaftIndex == 0 || m.RaftTerm == 0 ||
			m.StoredBytes >= m.SnapshotBytes {
			t.Errorf("the manifest is %+v", m)
		}
		if m.MemberID == fmt.Sprintf("%x", lead.Header.MemberId) {
			t.Errorf("the backup was taken from the leader, %s", m.MemberID)
		}
		wantMatchesManifest(t, members[0], m)
		if names, err := os.ReadDir(scratch); err != nil || len(names) > 0 {
			t.Errorf("the scratch folder keeps %v: %v", names, err)
		}
		if v := mustBackup(t, "verify", "ns/c/b1", "--from", dest, "--restore-test", "--scratch", scratch).Manifest; *v != *m {
			t.Errorf("verify tells %+v, take %+v", v, m)
		}
		restored := member.NewCluster(t, engine, 3)
		for _, r := range restored {
			done := mustBackup(t, restoreArgs(r, "ns/c/b1", dest)...)
			if done.Revision != m.Revision || *done.Manifest != *m {
				t.Errorf("restore tells revision %d and %+v", done.Revision, done.Manifest)
			}
			r.Start()
		}
		for _, r := range restored {
			r.WaitServing()
			wantMatchesManifest(t, r, m)
		}
	})
}

// Like snapshot restore, backup restore creates member/ unless it is given a storage engine.
func TestBackupRestoreCreatesMemberDir(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	restore := []string{"restore", "etcd-v3.6.16.db.gz", "--etcd-snapshot", "--from=testdata", "--data-dir", dir}
	wantMemberDir := func(want bool) {
		t.Helper()
		if _, err := os.Stat(filepath.Join(dir, "member", "snap", "db")); (err == nil) != want {
			t.Errorf("member/ should exist: %t: %v", want, err)
		}
	}
	mustBackup(t, restore...)
	wantMemberDir(true)
	mustBackup(t, append(restore, "--once=a")...)
	mustBackup(t, "undo", "--data-dir", dir, "--once=a")
	wantMemberDir(true)
	mustBackup(t, append(restore, "--once=b", "--storage-engine=memory")...)
	mustBackup(t, "finish", "--data-dir", dir, "--once=b")
	wantMemberDir(false)
	if left, err := filepath.Glob(dir + ".*"); err != nil || len(left) > 0 {
		t.Errorf("%v is left: %v", left, err)
	}
}
