package raftgroup

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// keyspaceFacts describes a keyspace, so that requests can target keys and revisions that exist.
type keyspaceFacts struct {
	id             state.KeyspaceID
	rev, compacted int64
	authRevision   uint64
	authEnabled    bool
	// filling is true while an import is writing to the keyspace.
	filling bool
}

// observe records the current state of all keyspaces, and selects the default keyspace for the next requests.
func (g *requestGenerator) observe(m *state.Machine) {
	g.all = g.all[:0]
	for _, k := range keyspacesOf(m) {
		i := k.Info()
		s := keyspaceFacts{id: k.ID(), filling: i.Importing && i.Group == 0 && i.ReplacesID == 0}
		if k.IsServable() {
			s.rev, s.compacted = k.KV().Rev(), k.KV().CompactRev()
			s.authRevision, s.authEnabled = k.Auth().Revision(), k.Auth().Enabled()
		}
		g.all = append(g.all, s)
	}
	g.keyspaceFacts = g.all[0]
}

// keyspacesOf lists all keyspaces, the default one first.
func keyspacesOf(m *state.Machine) []*state.Keyspace {
	return append([]*state.Keyspace{m.Keyspace}, m.Keyspaces()...)
}

// choose selects the keyspace for the next requests, usually the default one.
func (g *requestGenerator) choose() {
	g.keyspaceFacts = g.all[0]
	if g.oneIn(3) {
		g.keyspaceFacts = g.all[g.rng.IntN(len(g.all))]
	}
}

// keyspaceCommand creates, fills, opens, changes, moves or deletes a keyspace.
func (g *requestGenerator) keyspaceCommand() state.Command {
	id := g.all[g.rng.IntN(len(g.all))].id
	if g.oneIn(3) {
		return g.moveCommand(id)
	}
	importing := id
	if i := slices.IndexFunc(g.all, func(s keyspaceFacts) bool { return s.filling }); i >= 0 && !g.oneIn(5) {
		importing = g.all[i].id
	}
	name := fmt.Sprintf("t%d", g.rng.IntN(5))
	switch n := g.rng.IntN(20); {
	case n < 8 && g.group != state.FirstGroup:
		g.home += g.rng.Uint64N(3)
		g.placed++ // a keyspace ID is never reused
		id := state.KeyspaceID(engine.FirstKeyspacePrefix) + g.placed
		return g.place(g.home-g.rng.Uint64N(min(g.home, 1)+1), &state.KeyspaceInfo{ID: id, Name: name, Importing: g.oneIn(2)})
	case n < 8:
		return state.NewCreateKeyspaceCommand(name, state.KeyspaceSettings{QuotaBytes: g.rng.Int64N(9)}, g.oneIn(2))
	case n < 12:
		return state.NewImportRowsCommand(importing, g.contents(importing))
	case n < 16:
		return state.NewFinishImportCommand(importing)
	case g.group != state.FirstGroup && g.oneIn(2):
		return g.retireCommand(id)
	case g.group != state.FirstGroup:
		return g.displace(id)
	case n < 17:
		quota := g.rng.Int64N(9)
		return state.NewChangeSettingsCommand(name, state.SettingsChange{QuotaBytes: &quota})
	case n < 18:
		return state.NewSetSettingsCommand(name, state.KeyspaceSettings{MaxWatchers: g.rng.Int64N(9), ClientCA: []byte("ca")})
	}
	switch g.rng.IntN(4) {
	case 0:
		return state.NewDeleteKeyspaceAtRevCommand(id, g.rng.Int64N(9))
	case 1, 2:
		return g.retireCommand(id)
	}
	return state.NewDeleteKeyspaceCommand(id)
}

// displace returns the command that permanently deletes a keyspace, and records the index of the deletion.
func (g *requestGenerator) displace(id state.KeyspaceID) state.Command {
	g.home++
	if g.deletedAt[id] == 0 {
		g.deletedAt[id] = g.home
	}
	return state.NewRemovePlacementCommand(g.home, id)
}

// place returns the command that creates a keyspace in this group. For a deleted keyspace it uses an index
// before the deletion, as a leader with a stale state would.
func (g *requestGenerator) place(at uint64, i *state.KeyspaceInfo) state.Command {
	if deleted := g.deletedAt[i.ID]; deleted != 0 {
		at = min(at, deleted-1)
	}
	return state.NewPlaceKeyspaceCommand(at, i)
}

// retireCommand soft-deletes or undeletes a keyspace.
func (g *requestGenerator) retireCommand(id state.KeyspaceID) state.Command {
	if g.oneIn(2) {
		// Pick a random ID, because g.all does not list the soft-deleted keyspaces.
		id = state.KeyspaceID(engine.FirstKeyspacePrefix) + state.KeyspaceID(g.rng.IntN(20))
		i := &state.KeyspaceInfo{ID: id, Name: fmt.Sprintf("t%d", g.rng.IntN(9))}
		if g.group != state.FirstGroup {
			return g.place(g.home, i)
		}
		return state.NewUndeleteKeyspaceCommand(id, i.Name)
	}
	if g.group != state.FirstGroup {
		return state.NewSoftDeletePlacementCommand(g.home, &state.KeyspaceInfo{ID: id, DeletedAtUnixMillis: 1})
	}
	return state.NewSoftDeleteKeyspaceCommand(id, g.rng.Int64N(9), time.UnixMilli(g.rng.Int64N(9)))
}

// moveCommand returns one of the commands of a keyspace move.
func (g *requestGenerator) moveCommand(id state.KeyspaceID) state.Command {
	target := g.all[len(g.all)-1].id // the newest keyspace may be the target of a move
	if g.group != state.FirstGroup {
		return state.NewFreezeKeyspaceCommand(id, target, g.oneIn(4))
	}
	group := state.GroupID(1 + g.rng.IntN(4))
	switch g.rng.IntN(14) {
	case 0, 1:
		return state.NewAddGroupCommand(group)
	case 2:
		return state.NewMemberLeaveCommand(uint64(1+g.rng.IntN(6)) * 10)
	case 3:
		return state.NewCreateKeyspaceInGroupCommand(group, fmt.Sprintf("t%d", g.rng.IntN(5)), state.KeyspaceSettings{}, g.oneIn(2))
	case 4, 5:
		return state.NewMoveKeyspaceCommand(id, group)
	case 6:
		return state.NewRestoreKeyspaceCommand(id)
	case 7, 8:
		return state.NewSwitchKeyspaceCommand(target, g.rng.Uint64N(9))
	case 9:
		return state.NewAbortImportCommand(target)
	}
	return state.NewFreezeKeyspaceCommand(id, target, g.oneIn(4))
}

// contents returns an import chunk with random key-value pairs, and sometimes the lease that some of them are
// attached to.
func (g *requestGenerator) contents(id state.KeyspaceID) (f state.ImportChunk) {
	for range g.rng.IntN(30) {
		g.filled++
		rev := g.filled
		kv := &mvccpb.KeyValue{
			Key: fmt.Appendf(nil, "d%d/i%d", g.rng.IntN(40), rev), Value: g.value(), CreateRevision: rev, ModRevision: rev, Version: 1,
		}
		if g.oneIn(60) {
			kv.Lease = 1
		}
		value, err := proto.Marshal(kv)
		if err != nil {
			panic(err) // the input is always valid
		}
		key := append(binary.BigEndian.AppendUint64(nil, uint64(rev)), '_')
		f.RevisionRows = append(f.RevisionRows, mvcc.Row{Key: binary.BigEndian.AppendUint64(key, 0), Value: value})
	}
	if g.oneIn(2) {
		b := engine.NewBatch()
		lease.Lease{ID: 1, TTLSeconds: 9}.WriteToBatch(b, state.KeyspacePrefix(id))
		others, err := state.MetadataRowsFromBatch(b)
		if err != nil {
			panic(err) // cannot happen: the batch contains only metadata rows
		}
		f.MetadataRows = others
	}
	return f
}
