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
		configs[i].HeartbeatMillis, configs[i].ElectionMillis = 20, 300
	}
	return configs
}

// wantLevel checks the cluster's feature level, and that older versions can open the data
// directories exactly as far as that level allows.
func wantLevel(t *testing.T, want state.Level, nodes ...*Node) {
	t.Helper()
	for _, n := range nodes {
		if err := n.host.ReadBarrier(t.Context()); err != nil {
			t.Fatal(err)
		}
		if level, format := n.host.Level(), n.dir.Marker().Format; level != want || format != int(want) {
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

// dropInitialLevel rewrites a stopped member's marker as an older version would.
func dropInitialLevel(t *testing.T, c config.Config) {
	t.Helper()
	d, err := datadir.Open(disk.OS(), c.DataDir)
	if err != nil {
		t.Fatal(err)
	}
	m := d.Marker()
	m.InitialLevel = 0
	if err := errors.Join(d.WriteMarker(m), d.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestNewClusterStartsAtNewestLevel(t *testing.T) {
	t.Parallel()
	wantLevel(t, state.NewestLevel, startReady(t, defaultConfig(t))...)
	wantLevel(t, state.NewestLevel, startReady(t, founders(t)...)...)
}

// A cluster waits for its last founder, also across restarts. If the others were bootstrapped by an
// older version and upgraded since, that founder does not finish their upgrade.
func TestLateFounder(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]state.Level{"new cluster": state.NewestLevel, "upgraded cluster": state.FirstLevel} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configs := founders(t)
			nodes := startReady(t, configs[:2]...)
			if nodes[0].settleInitialLevel(t.Context()) {
				t.Error("the feature level was settled without the third founder")
			}
			wantLevel(t, state.FirstLevel, nodes...)
			stopNodes(t, nodes...)
			if want == state.FirstLevel {
				dropInitialLevel(t, configs[0])
				dropInitialLevel(t, configs[1])
			}
			nodes = startReady(t, configs[:2]...)
			wantLevel(t, want, append(nodes, startReady(t, configs[2])...)...)
		})
	}
}

// A restored cluster starts at the lowest level of its founders. It stays there when the founder
// with that level is gone, here after --force-new-cluster, until the upgrade is finished.
func TestFoundersWithDifferentLevels(t *testing.T) {
	t.Parallel()
	configs, file := founders(t), emptySnapshot(t)
	for i, limit := range []state.Level{0, state.NewestLevel + 1, state.GroupsLevel} {
		if err := storage.Restore(t.Context(), configs[i], storage.RestoreOptions{File: file, MaxLevel: limit}); err != nil {
			t.Fatal(err)
		}
	}
	nodes := startReady(t, configs...)
	wantLevel(t, state.GroupsLevel, nodes...)
	if !nodes[0].settleInitialLevel(t.Context()) { // instead of waiting for its next attempt
		t.Fatal("the feature level is not settled although all founders run")
	}
	stopNodes(t, nodes...)

	configs[0].ForceNewCluster = true
	alone := startReady(t, configs[0])[0]
	wantLevel(t, state.GroupsLevel, alone)
	if _, err := alone.host.FinishUpgrade(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantLevel(t, state.NewestLevel, alone)
}
