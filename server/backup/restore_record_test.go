package backup

import (
	"encoding/json"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node/config"
)

// A restore is interrupted at each step, and the next attempt requests a different backup with the same ID.
// It restores that backup, or fails if the first one is already in place.
func TestOnceWithAnotherBackup(t *testing.T) {
	t.Parallel()
	endpoint, client := startMember(t, 5)
	dest := t.TempDir()
	take(t, endpoint, "b", dest, nil)
	if _, err := client.Put(t.Context(), "later", "x"); err != nil {
		t.Fatal(err)
	}
	second := take(t, endpoint, "c", dest, nil)
	for crash, first := 0, errCrash; first != nil; crash++ {
		k := newSwapFixture(t, dest, true)
		_, first = k.restore(crash)
		installed := k.isNew(k.dir)
		k.options.BackupName = "c"
		done, err := k.restore(-1)
		switch {
		case !installed && (err != nil || done.Revision != second.Revision):
			t.Errorf("after a crash at step %d: %+v, %v", crash, done, err)
		case installed && (failure.ReasonOf(err) != failure.AlreadyExists || !strings.Contains(err.Error(), `NAME was "b" and is now "c"`)):
			t.Errorf("after a crash at step %d, with the first backup in place: %+v, %v", crash, done, err)
		}
		if !k.isOld(k.dir + ".before-w1") {
			t.Errorf("after a crash at step %d, the old data directory is lost", crash)
		}
	}
}

func TestRestoreRecordDifferences(t *testing.T) {
	t.Parallel()
	var current restoreRecord
	if err := json.Unmarshal(read(t, filepath.Join("testdata", "seal.json")), &current); err != nil {
		t.Fatal(err)
	}
	legacy := current
	legacy.Args = nil
	at := current.Result.RecoveryPoint.Time
	for _, c := range []struct {
		change func(*RestoreOptions)
		// differs is the argument that should be reported as changed. legacy is true if the change is also
		// detected with a restore record from an older version.
		differs string
		legacy  bool
	}{
		{func(*RestoreOptions) {}, "", true},
		{func(o *RestoreOptions) { o.RecoveryTarget = pitr.RecoveryTarget{Time: at.In(time.FixedZone("", 3600))} }, "", true},
		{func(o *RestoreOptions) { o.Source.S3.SecretAccessKey, o.Codec.AgeIdentityFile = "rotated", "moved" }, "", true},
		{func(o *RestoreOptions) {
			o.Source.URL, o.ExpectedClusterID, o.TargetRevisionKeyspace = "s3://bucket/prefix/", "0C1", "default"
		}, "", true},
		{func(o *RestoreOptions) { o.BackupName = "other" }, "NAME", true},
		{func(o *RestoreOptions) { o.ExpectedClusterID = "c2" }, "--cluster-id", true},
		{func(o *RestoreOptions) { o.IsEtcdSnapshot = true }, "--etcd-snapshot", true},
		{func(o *RestoreOptions) { o.RecoveryTarget = pitr.RecoveryTarget{} }, "--until", true},
		{func(o *RestoreOptions) { o.RecoveryTarget = pitr.RecoveryTarget{Time: at.Add(-time.Second)} }, "--until", true},
		{func(o *RestoreOptions) { o.RecoveryTarget = pitr.RecoveryTarget{Time: at.Add(time.Hour)} }, "--until", true},
		{func(o *RestoreOptions) { o.RecoveryTarget = pitr.RecoveryTarget{Revision: 5} }, "--until-revision", true},
		{func(o *RestoreOptions) {
			o.RecoveryTarget = pitr.RecoveryTarget{Time: at, Revision: current.Result.RecoveryPoint.Revision}
		}, "", true},
		{func(o *RestoreOptions) { o.RecoveryTarget = pitr.RecoveryTarget{Time: at, Revision: 5} }, "--until-revision", true},
		{func(o *RestoreOptions) {
			o.RecoveryTarget = pitr.RecoveryTarget{Time: at.Add(-time.Second), Revision: current.Result.RecoveryPoint.Revision}
		}, "--until", true},
		{func(o *RestoreOptions) { o.TargetRevisionKeyspace = "tenant" }, "--keyspace", true},
		{func(o *RestoreOptions) { o.RevisionBump = 0 }, "--bump-revision", true},
		{func(o *RestoreOptions) { o.Source.URL = "s3://bucket/other" }, "--from", false},
		{func(o *RestoreOptions) { o.Source.S3.Endpoint = "http://127.0.0.1:2" }, "--s3-endpoint", false},
		{func(o *RestoreOptions) { o.MemberConfig.Name = "m1" }, "--name", false},
		{func(o *RestoreOptions) { o.MemberConfig.StorageEngine = config.EngineRocksDB }, "--storage-engine", false},
		{func(o *RestoreOptions) { o.MemberConfig.InitialCluster = "m0=http://m1:2380" }, "--initial-cluster", false},
		{func(o *RestoreOptions) { o.MemberConfig.InitialClusterToken = "other" }, "--initial-cluster-token", false},
		{func(o *RestoreOptions) { o.MemberConfig.AdvertisePeerURLs[0].Scheme = "https" }, "--initial-advertise-peer-urls", false},
	} {
		o := restoreOptions("all", "s3://bucket/prefix", "data")
		o.Source.S3.Endpoint, o.RecoveryTarget, o.RevisionBump = "http://127.0.0.1:1", pitr.RecoveryTarget{UseLatest: true}, 1000
		o.MemberConfig.Name, o.MemberConfig.InitialCluster, o.MemberConfig.InitialClusterToken = "m0", "m0=http://m0:2380", "token"
		o.MemberConfig.AdvertisePeerURLs = []url.URL{{Scheme: "http", Host: "m0:2380"}}
		c.change(&o)
		from, err := o.Source.Open()
		if err != nil {
			t.Fatal(err)
		}
		for s, want := range map[*restoreRecord]bool{&current: c.differs != "", &legacy: c.differs != "" && c.legacy} {
			got := strings.Join(s.describeChangedArgs(o, newRestoreArgs(o, from)), ", ")
			if (got != "") != want || want && !strings.Contains(got, c.differs+" ") {
				t.Errorf("changed %q, legacy seal %t: the differences are %q", c.differs, s == &legacy, got)
			}
		}
	}
}
