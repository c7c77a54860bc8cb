package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/state"
)

// This file has the injected bugs that alter keyspace commands before they are applied. All members alter
// them in the same way.

// commandBugs lists the injected bugs that alter commands.
var commandBugs = []injectedBug{
	bugExpiryInWrongKeyspace, bugLateFreeze, bugEarlySwitch, bugNoRevisionGap, bugPartialRestore, bugForgetRevs,
}

// alterCommands returns the entries with their commands altered by the injected bug, if it is one of
// commandBugs.
func (w *world) alterCommands(a *raftgroup.ApplyBatch) *raftgroup.ApplyBatch {
	if !slices.Contains(commandBugs, w.bug) {
		return a
	}
	changed := *a
	changed.Entries = slices.Clone(a.Entries)
	for i, e := range a.Entries {
		if e.GetType() != raftpb.EntryNormal || len(e.GetData()) == 0 {
			continue
		}
		origin, seq, commands, err := state.DecodeCommands(e.GetData())
		if err != nil {
			w.failf("decode entry %d: %v", e.GetIndex(), err)
		}
		for j := range commands {
			w.alterCommand(&commands[j], e.GetIndex())
		}
		changed.Entries[i] = proto.CloneOf(e)
		changed.Entries[i].Data = state.EncodeCommands(origin, seq, commands)
	}
	return &changed
}

func (w *world) alterCommand(c *state.Command, index uint64) {
	switch c.Kind {
	case state.KindLeaseExpire:
		if w.bug == bugExpiryInWrongKeyspace {
			c.Keyspace = state.DefaultKeyspace
		}
	case state.KindKeyspaceFreeze:
		if w.skipsFreeze(w.oracle.placementFor(c.Body[4:])) {
			c.Body = append(slices.Clone(c.Body[:8]), 0) // Only the switch stops writes.
		}
	case state.KindImportRows:
		if p := w.oracle.placementFor(c.Body); p == nil || !p.isRestore() {
			return
		}
		last := compactedBy(c.Body) != 0
		if last && w.bug == bugNoRevisionGap || !last && w.bug == bugPartialRestore && index%2 == 0 {
			c.Body = append(slices.Clone(c.Body[:4]), 0, 0) // no rows
		}
	case state.KindKeyspaceDeleteAtRev, state.KindKeyspaceSoftDelete:
		if w.bug == bugForgetRevs {
			c.Body = slices.Concat(c.Body[:4], make([]byte, 8), c.Body[12:])
		}
	}
}

// skipsFreeze reports whether an injected bug leaves a keyspace writable until target has replaced it.
func (w *world) skipsFreeze(target *placement) bool {
	return target != nil && (w.bug == bugEarlySwitch && target.isRestore() || w.bug == bugLateFreeze && !target.isRestore())
}
