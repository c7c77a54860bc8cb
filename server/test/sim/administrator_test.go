package sim

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// This file simulates administrators, who manage keyspaces while clients use them.

// maxKeyspaces limits the number of keyspaces, not counting the default keyspace and those whose creation had
// an unknown outcome. Each additional group raises the limit by one.
const maxKeyspaces = 3

func (w *world) startAdministrators() {
	w.adminRand = rand.New(rand.NewPCG(w.seed, 998))
	if w.p.keyspaces {
		w.after(jitter(w.adminRand, 200*millisecond), w.raiseFeatureLevel)
	}
}

// raiseFeatureLevel raises the cluster to the newest feature level, which keyspaces require.
func (w *world) raiseFeatureLevel() {
	if w.healing {
		return
	}
	again := func() { w.after(jitter(w.adminRand, 200*millisecond), w.raiseFeatureLevel) }
	r := w.randomProcess()
	if r == nil {
		again()
		return
	}
	r.request("raise the level", func(ctx context.Context) error {
		var ids []uint64
		for _, m := range r.first.machine().Members() {
			ids = append(ids, m.ID)
		}
		result, _, err := r.first.driver.Propose(ctx, state.NewRaiseFeatureLevelCommand(state.MaxSupportedFeatureLevel, ids))
		return cmp.Or(err, result.Err)
	}, func(err error) {
		if err != nil {
			again()
			return
		}
		w.startKeyspaceOps()
	})
}

func (w *world) startKeyspaceOps() {
	w.after(jitter(w.adminRand, 500*millisecond), w.administer)
	w.after(second, w.abortOrphanedImports)
	w.after(jitter(w.adminRand, second), w.undeleteRandom)
	if w.p.restores {
		w.after(jitter(w.adminRand, second), w.restoreRandom)
	}
	if w.p.groups > 0 {
		w.after(jitter(w.adminRand, 500*millisecond), w.addGroup)
	}
	if w.p.moves {
		w.after(jitter(w.adminRand, 2*second), w.moveRandom)
	}
}

// addGroup adds Raft groups until there are as many as the profile specifies.
func (w *world) addGroup() {
	r := w.randomProcess()
	if w.healing || len(w.oracle.groups) > w.p.groups {
		return
	}
	again := func() { w.after(jitter(w.adminRand, second), w.addGroup) }
	if r == nil {
		again()
		return
	}
	r.request("add a group", func(ctx context.Context) error {
		s, err := r.all.AddGroup(ctx, auth.Identity{})
		if err == nil && s.LeaderID == 0 {
			err = errors.New("it has no leader")
		}
		return err
	}, func(err error) {
		if err == nil {
			w.stats[groupsCount]++
		}
		again()
	})
}

// administer creates, imports, limits or deletes a keyspace.
func (w *world) administer() {
	if w.healing {
		return
	}
	w.after(jitter(w.adminRand, 700*millisecond), w.administer)
	r := w.randomProcess()
	if r == nil {
		return
	}
	all, n := w.oracle.current, w.adminRand.IntN(10)
	if len(all) == 0 || (n < 4 && len(all) < maxKeyspaces+w.p.groups) {
		r.createKeyspace(w.adminRand.IntN(5) < 2)
		return
	}
	k := all[w.adminRand.IntN(len(all))]
	usable, _ := k.inGroup.usable(k.group.index)
	full, _ := k.noSpace.at(k.group.index)
	switch {
	case n < 5:
		r.deleteKeyspace(k)
	case n < 6:
		r.softDelete(k)
	case usable && full:
		w.submit(r, newOtherOp(k, noSpaceAlarm(w, pb.AlarmRequest_DEACTIVATE), nil))
	case usable && n < 8:
		w.submit(r, newOtherOp(k, noSpaceAlarm(w, pb.AlarmRequest_ACTIVATE), nil))
	}
}

// noSpaceAlarm returns a command that activates or deactivates a keyspace's NOSPACE alarm.
func noSpaceAlarm(w *world, do pb.AlarmRequest_AlarmAction) state.Command {
	return command(w, state.KindAlarm, &pb.AlarmRequest{Action: do, Alarm: pb.AlarmType_NOSPACE, MemberID: 1})
}

// createKeyspace creates or imports a keyspace. It draws from a small set of names, so that most names are
// reused.
func (r *process) createKeyspace(filling bool) {
	w := r.w
	i := state.KeyspaceInfo{Name: fmt.Sprintf("t%d", w.adminRand.IntN(maxKeyspaces+1+w.p.groups)), Importing: filling}
	i.Settings.QuotaBytes = w.adminRand.Int64N(3)
	end := func() {}
	if filling {
		end = r.all.Catalog().BeginImport(i.Name)
	}
	var made *state.Keyspace
	r.request("create "+i.Name, func(ctx context.Context) (err error) {
		made, err = r.all.Catalog().CreateKeyspace(ctx, auth.Identity{}, i)
		return err
	}, func(err error) {
		var k *keyspace
		if err == nil {
			k = w.oracle.keyspaces[made.ID()]
		}
		if k == nil || !filling {
			end()
			return
		}
		if k.inCatalog.opened != never {
			w.failf("member %d makes a keyspace for an import, and gets%s, which somebody else uses", r.m.id, k)
		}
		r.runImport(k, made, w.randomImport(k), end)
	})
}

// abortOrphanedImports makes the leader abort the imports and restores that no member is running anymore, as
// package node does.
func (w *world) abortOrphanedImports() {
	w.after(second, w.abortOrphanedImports)
	r := w.leader()
	if r == nil || w.bug == bugOrphanedImports || len(r.requests[importsLane]) > 0 {
		return
	}
	if slices.ContainsFunc(r.first.machine().Keyspaces(), func(k *state.Keyspace) bool {
		return k.Info().Importing || k.Info().ReplacesID != 0
	}) {
		r.requestInLane(importsLane, "end imports", r.all.Catalog().AbortOrphanedImports, func(error) {})
	}
}

// deleteKeyspace deletes a keyspace. Once the deletion is acknowledged, no client can use the keyspace.
func (r *process) deleteKeyspace(k *keyspace) {
	s := r.all.Machine().KeyspaceByName(k.name)
	if s == nil || r.w.oracle.placements[s.ID()] == nil || r.w.oracle.placements[s.ID()].keyspace != k {
		return
	}
	r.request("delete "+k.name, func(ctx context.Context) error {
		return r.all.Catalog().DeleteKeyspace(ctx, auth.Identity{}, s.ID())
	}, func(err error) {
		if err == nil && k.deletedAt == 0 {
			k.deletedAt = r.w.nextTimestamp()
		}
	})
}

// runImport imports the parts in order, opens the keyspace, and calls end. It stops early if the outcome of a
// proposal is unknown.
func (r *process) runImport(k *keyspace, target *state.Keyspace, parts []state.ImportChunk, end func()) {
	next := state.NewFinishImportCommand(k.id)
	if len(parts) > 0 {
		next = state.NewImportRowsCommand(k.id, parts[0])
	}
	r.request("import "+k.name, func(ctx context.Context) error {
		return r.all.Catalog().ProposeImport(ctx, auth.Identity{}, target, next)
	}, func(err error) {
		w := r.w
		refused := errors.Is(err, state.ErrKeyspaceNotFound) || errors.Is(err, state.ErrKeyspaceExists) ||
			errors.Is(err, state.ErrMalformedCommand)
		switch {
		case refused && !k.mayHaveBeenMissing(0):
			w.failf("member %d refuses to import%s: %v", r.m.id, k, err)
		case err == nil && len(parts) > 0 && !w.healing:
			r.runImport(k, target, parts[1:], end)
			return
		case err == nil && len(parts) == 0:
			w.stats[importsCount]++
		}
		end()
	})
}

// randomImport generates the parts of an import: a lease, and random puts, some of which use the lease. The
// oracle records the puts as if they had been published.
func (w *world) randomImport(k *keyspace) (parts []state.ImportChunk) {
	h := w.newLease(k, 1+w.rng.Int64N(3))
	b := engine.NewBatch()
	lease.Lease{ID: h.id, TTLSeconds: h.ttl / second}.WriteToBatch(b, state.KeyspacePrefix(k.id))
	others, err := state.MetadataRowsFromBatch(b)
	if err != nil {
		w.failf("stage a lease: %v", err)
	}
	parts = []state.ImportChunk{{MetadataRows: others}}
	for range w.rng.IntN(12) {
		i := w.rng.IntN(w.p.keys)
		kv := &mvccpb.KeyValue{Key: []byte(keyName(i)), Value: []byte(w.freshValue())}
		if w.chance(0.1) {
			kv = &mvccpb.KeyValue{Key: []byte(leaseKey(h.id, i)), Value: []byte("x"), Lease: int64(h.id)}
		} else {
			k.imported[i] = string(kv.Value)
		}
		row := k.recordImportedPut(w, kv)
		if w.chance(0.3) {
			parts = append(parts, state.ImportChunk{})
		}
		last := &parts[len(parts)-1]
		last.RevisionRows = append(last.RevisionRows, row)
	}
	return parts
}

// recordImportedPut records a put at the next revision, and returns its MVCC row.
func (k *keyspace) recordImportedPut(w *world, kv *mvccpb.KeyValue) mvcc.Row {
	kv.CreateRevision, kv.ModRevision, kv.Version = k.rev+1, k.rev+1, 1
	for _, ev := range k.allEvents {
		if string(ev.Kv.Key) == string(kv.Key) {
			kv.CreateRevision, kv.Version = ev.Kv.CreateRevision, ev.Kv.Version+1
		}
	}
	k.rev++
	k.recordEvent(w, k.rev, &mvccpb.Event{Kv: kv})
	value, err := proto.Marshal(kv)
	if err != nil {
		w.failf("encode a pair: %v", err)
	}
	key := append(binary.BigEndian.AppendUint64(nil, uint64(k.rev)), '_')
	return mvcc.Row{Key: binary.BigEndian.AppendUint64(key, 0), Value: value}
}

// randomKeyspace returns the default keyspace or another one, which may be deleted or not yet open.
func (w *world) randomKeyspace(rng *rand.Rand) *keyspace {
	n := rng.IntN(100)
	if others := w.oracle.current; n < 25*(1+w.p.groups) && len(others) > 0 {
		return others[n%len(others)]
	}
	if n == 99 && w.oracle.lastDeleted != nil {
		return w.oracle.lastDeleted
	}
	return w.oracle.defaultKeyspace
}

// findKeyspace returns the member's copy of a keyspace, or nil if the keyspace is not usable on the member.
// It checks that the result is consistent with the member's applied indexes, and that a member that serves
// clients has not regressed.
func (r *process) findKeyspace(k *keyspace) *state.Keyspace {
	if k.id == state.DefaultKeyspace {
		return r.first.machine().Keyspace
	}
	home := r.first.applied()
	s, p := r.all.FindKeyspace(k.nameAt(home)), k.placementAt(home)
	if s != nil && (s.ID() != p.id || !s.IsServable()) {
		s = nil
	}
	in := r.group(p.group.id).applied()
	listed, _ := p.inCatalog.usable(home)
	usable, _ := p.inGroup.usable(in)
	answered := r.canServe(k) && r.m.servedRev[k.id] > 0 && home < p.inCatalog.deleted && in < p.inGroup.deleted
	answered = answered && (p.from == nil || usable) // It may have served the keyspace from another placement.
	answered = answered && !p.inCatalog.softDeleted.after(home) && !p.inGroup.softDeleted.after(in)
	lost := s == nil && (p.inCatalog.mustExist(home) && p.inGroup.mustExist(in) || answered)
	if lost || (s != nil && !(listed && usable)) {
		r.w.failf("member %d has the keyspace%s at index %d, %d in its group: %v; the catalogue has it at %+v, and the group at %+v",
			r.m.id, k, home, in, s != nil, *p.inCatalog, *p.inGroup)
	}
	return s
}

// canServe reports whether the member's state is recent enough to serve a keyspace's clients, as package rpc
// decides it.
func (r *process) canServe(k *keyspace) bool {
	g := r.group(k.placementAt(r.first.applied()).group.id)
	return r.first.driver.IsCaughtUp() && g != nil && g.driver.IsCaughtUp() || r.w.bug == bugServeOldState
}

// checkPurged checks that a member has no rows of deleted keyspaces.
func (g *groupDriver) checkPurged() {
	m := g.machine()
	for s := range engine.Space(engine.SpaceCount) {
		err := m.Options().Engine.Scan(s, engine.FirstKeyspacePrefix.NewKey(), engine.UnreplicatedRowsPrefix.NewKey(),
			func(key, _ []byte) (bool, error) {
				if id := state.KeyspaceID(binary.BigEndian.Uint32(key)); m.KeyspaceByID(id) == nil && m.SoftDeletedKeyspaceByID(id) == nil {
					return false, fmt.Errorf("row %x of a deleted keyspace is left", key)
				}
				return true, nil
			})
		if err != nil {
			g.r.w.failf("member %s: %v", g, err)
		}
	}
}
