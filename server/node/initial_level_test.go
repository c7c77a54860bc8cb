package node

import (
	"errors"
	"testing"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/datadir"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk"
)

// founders returns the configs of three founding members that elect a leader quickly.
func founders(t *testing.T) []config.Config {
	t.Helper()
	configs := threeConfigs(t)
	for i := range configs {
		configs[i].HeartbeatIntervalMillis, configs[i].ElectionTimeoutMillis = 20, 300
	}
	return configs
}

// wantLevel checks the cluster's feature level, and that each member's MARKER file records the same level,
// which determines whether older versions can open the data directory.
func wantLevel(t *testing.T, want state.FeatureLevel, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.firstGroupDriver.ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		if level, format := n.firstGroupDriver.FeatureLevel(), n.dataDir.Metadata().FeatureLevel; level != want || format != int(want) {
			t.Errorf("%s is at feature level %d with data format %d, want %d", n.cfg.Name, level, format, want)
		}
	}
}

func stopNodes(t *testing.T, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// dropInitialLevel removes InitialFeatureLevel from a stopped member's MARKER file, as an older version would when
// it rewrites the file.
func dropInitialLevel(t *testing.T, c config.Config) {
	t.Helper()
	d, err := datadir.Open(disk.OS(), c.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	m := d.Metadata()
	m.InitialFeatureLevel = 0
	if err := errors.Join(d.WriteMetadata(m), d.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestNewClusterStartsAtNewestLevel(t *testing.T) {
	t.Parallel()
	wantLevel(t, state.MaxSupportedFeatureLevel, startReady(t, defaultConfig(t))...)
	wantLevel(t, state.MaxSupportedFeatureLevel, startReady(t, founders(t)...)...)
}

// A new cluster does not raise its feature level until its last initial member has started, even across
// restarts. If the other members were bootstrapped by an older version and have been upgraded since, the late
// member does not finish their upgrade.
func TestLateFounder(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]state.FeatureLevel{
		"new cluster": state.MaxSupportedFeatureLevel, "upgraded cluster": state.FeatureLevelInitial,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configs := founders(t)
			nodes := startReady(t, configs[:2]...)
			if nodes[0].tryRaiseToInitialFeatureLevel(t.Context()) {
				t.Error("the feature level was settled without the third founder")
			}
			wantLevel(t, state.FeatureLevelInitial, nodes...)
			stopNodes(t, nodes...)
			if want == state.FeatureLevelInitial {
				dropInitialLevel(t, configs[0])
				dropInitialLevel(t, configs[1])
			}
			nodes = startReady(t, configs[:2]...)
			wantLevel(t, want, append(nodes, startReady(t, configs[2])...)...)
		})
	}
}

// A restored cluster starts at the lowest feature level that any of its initial members supports. It stays at
// that level until the upgrade is explicitly finished, even if that member is removed (here by
// --force-new-cluster).
func TestFoundersWithDifferentLevels(t *testing.T) {
	t.Parallel()
	configs, file := founders(t), emptySnapshot(t)
	for i, limit := range []state.FeatureLevel{0, state.MaxSupportedFeatureLevel + 1, state.FeatureLevelRaftGroups} {
		if err := storage.Restore(t.Context(), configs[i], storage.RestoreOptions{SnapshotPath: file, MaxFeatureLevel: limit}); err != nil {
			t.Fatal(err)
		}
	}
	nodes := startReady(t, configs...)
	wantLevel(t, state.FeatureLevelRaftGroups, nodes...)
	if !nodes[0].tryRaiseToInitialFeatureLevel(t.Context()) { // Call it directly instead of waiting for the next retry.
		t.Fatal("the feature level is not settled although all founders run")
	}
	stopNodes(t, nodes...)

	configs[0].ForceNewCluster = true
	alone := startReady(t, configs[0])[0]
	wantLevel(t, state.FeatureLevelRaftGroups, alone)
	if _, err := alone.firstGroupDriver.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantLevel(t, state.MaxSupportedFeatureLevel, alone)
}
