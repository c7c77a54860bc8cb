package driver

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/disk/memdisk"
)

// A member refuses to prepare its data directory for a feature level that it does not support, because it
// could then no longer start on its own data.
func TestPrepareOnlyForKnownLevels(t *testing.T) {
	var prepared []state.FeatureLevel
	d := &Driver{cfg: Config{PrepareFeatureLevel: func(l state.FeatureLevel) error { prepared = append(prepared, l); return nil }}}
	for level, want := range map[state.FeatureLevel]string{
		0: "", state.MaxSupportedFeatureLevel: "", state.MaxSupportedFeatureLevel + 1: "is not supported by this member",
	} {
		body, err := json.Marshal(featureLevelRequest{LevelToPrepare: level})
		if err != nil {
			t.Fatal(err)
		}
		a := d.serveFeatureLevel(body)
		if a.MaxSupportedLevel != state.MaxSupportedFeatureLevel || (a.Error == "") != (want == "") || !strings.Contains(a.Error, want) {
			t.Errorf("prepare for level %d: %+v", level, a)
		}
	}
	if len(prepared) != 1 || prepared[0] != state.MaxSupportedFeatureLevel {
		t.Errorf("prepared for %v", prepared)
	}
}

// raiseToNewestLevel lets the started driver of a cluster's only member propose all commands.
func raiseToNewestLevel(t *testing.T, d *Driver) {
	t.Helper()
	raise := state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, []uint64{1})
	if err := d.proposeAndCheckResult(t.Context(), raise); err != nil {
		t.Fatal(err)
	}
}

func TestCommandsAboveFeatureLevelAreNotProposed(t *testing.T) {
	d := newDriver(t, memdisk.New(1), 1, 1)
	d.Start(&noPeers{}, nil)
	defer d.Close()
	create := state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{}, false)
	_, _, syncErr := d.Propose(t.Context(), create)
	_, tickErr := d.raftGroup.Proposals.Add(create)
	asyncErr := d.ProposeAsync(new(raftgroup.ProposalWaiter), create, make(replyRecorder, 1))
	for way, err := range map[string]error{"Propose": syncErr, "Add": tickErr, "ProposeAsync": asyncErr} {
		if !errors.Is(err, state.ErrFeatureLevelTooLow) {
			t.Errorf("%s: got %v", way, err)
		}
	}

	raise := state.NewRaiseFeatureLevelCommand(state.FeatureLevelKeyspaces, []uint64{1})
	if err := errors.Join(d.proposeAndCheckResult(t.Context(), raise), d.proposeAndCheckResult(t.Context(), create)); err != nil {
		t.Fatal(err)
	}
	move := keyspaceMoveRequest{auth.Identity{}, d.Machine().KeyspaceByName("a").ID(), 2}
	if err := d.cfg.Groups.catalog.beginKeyspaceMove(t.Context(), move); !errors.Is(err, state.ErrGroupNotFound) {
		t.Errorf("move before the level of Raft groups: got %v", err)
	}
}

// A member that has yet to apply a committed raise of the level catches up instead of refusing a command.
func TestProposeCatchesUpWithFeatureLevel(t *testing.T) {
	fs := memdisk.New(1)
	d := newDriver(t, fs, 1, 1)
	d.Start(&noPeers{}, nil)
	raiseToNewestLevel(t, d)
	d.Close()

	d = newDriver(t, fs, 2, 1)
	defer d.Close()
	if level := d.FeatureLevel(); level != state.FeatureLevelInitial {
		t.Fatalf("the member is at level %d before it replays its log, so this tests nothing", level)
	}
	create := state.NewCreateKeyspaceCommand("a", state.KeyspaceSettings{}, false)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	if err := d.proposeAndCheckResult(canceled, create); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v instead of waiting to catch up", err)
	}
	d.Start(&noPeers{}, nil)
	if err := d.proposeAndCheckResult(t.Context(), create); err != nil {
		t.Error(err)
	}
}
