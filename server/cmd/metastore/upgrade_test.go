package main

import (
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/test/system/member"
)

// A new cluster that is waiting for an initial member is not advised to upgrade.
func TestUpgradeStatusWithMissingFounder(t *testing.T) {
	var out strings.Builder
	err := printUpgradeStatus(&out, &metastorepb.UpgradeStatusResponse{
		Level: 1, NewestLevel: 9, Members: []*metastorepb.MemberLevel{{Level: 9}, {Error: "connection refused"}},
	}, "")
	if got := out.String(); err != nil || !strings.Contains(got, "until all members respond") || strings.Contains(got, "upgrade") {
		t.Errorf("%v:\n%s", err, got)
	}
}

func TestUpgradeStatusAdvisesACommandThatFinishesTheUpgrade(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	mustBackup(t, "restore", "etcd-v3.6.16.db.gz", "--etcd-snapshot", "--from=testdata", "--data-dir", m.Dir,
		"--storage-engine=memory", "--max-feature-level=1")
	startAndConnect(m)
	endpoints := "--endpoints=" + m.ClientURL()
	out, _, _ := command(t, "upgrade", "status", endpoints)
	_, advice, _ := strings.Cut(out, `"metastore `)
	advice, _, _ = strings.Cut(advice, `"`)
	if !strings.Contains(advice, endpoints) {
		t.Fatalf("the advice is for another cluster:\n%s", out)
	}
	command(t, strings.Fields(advice)...)
	if out, _, _ := command(t, "upgrade", "status", endpoints); !strings.Contains(out, "are enabled") {
		t.Errorf("after %s:\n%s", advice, out)
	}
}

// For an in-place restore, the operator limits the feature level through an environment variable.
func TestBackupRestoreLimitsFeatureLevel(t *testing.T) {
	for value, want := range map[string]state.FeatureLevel{"": state.MaxSupportedFeatureLevel, "1": state.FeatureLevelInitial} {
		t.Setenv("METASTORE_MAX_FEATURE_LEVEL", value)
		dir := filepath.Join(t.TempDir(), "data")
		mustBackup(t, "restore", "etcd-v3.6.16.db.gz", "--etcd-snapshot", "--from=testdata", "--data-dir", dir)
		d, err := datadir.Open(disk.OS(), dir)
		if err != nil {
			t.Fatal(err)
		}
		if got := d.Metadata().InitialFeatureLevel; got != want {
			t.Errorf("with the limit %q, the cluster starts at feature level %d, want %d", value, got, want)
		}
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
