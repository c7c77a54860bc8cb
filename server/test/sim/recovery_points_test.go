package sim

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/changefeed"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/state"
)

// This file checks the archiver's responses, and the states restored from them, against the history.

// recoveryPoint is a response without More. A cluster can be restored to any recovery point.
type recoveryPoint struct {
	// responses is the number of responses in the chain up to this point.
	responses int
	// complete has the positions of the keyspaces whose base snapshot is complete.
	complete []*metastorepb.ChangesPosition
}

// compactionHold is a member's promise to keep all rows starting at a revision, until a time on the synctest
// clock.
type compactionHold struct {
	from  int64
	until time.Time
}

// keyspaceOf returns the keyspace with the given origin ID, or nil if no client uses it (see
// groupOracle.usableOn).
func (a *archiver) keyspaceOf(origin uint32) *keyspace {
	p := a.w.oracle.placements[state.KeyspaceID(origin)]
	if p == nil {
		return nil
	}
	if p.keyspace.id != p.id {
		a.w.failf("the archiver knows the keyspace%s as %d, but its first ID is %d", p.keyspace, origin, p.keyspace.id)
	}
	return p.keyspace
}

// source returns the member's copy of a keyspace that the response was read from.
func (c *changesCall) source(origin uint32) *state.Keyspace {
	i := slices.IndexFunc(c.sources, func(s changefeed.KeyspaceSource) bool { return uint32(s.OriginalID) == origin })
	return c.sources[i].Keyspace
}

// checkResponse checks that a response makes the archiver discard keys only after a deletion, a restore or a
// compaction.
func (a *archiver) checkResponse(c *changesCall, resp *metastorepb.ChangesResponse) {
	w := a.w
	for _, origin := range resp.Deleted {
		if k := a.keyspaceOf(origin); k != nil && !k.mayHaveBeenMissing(c.began) {
			w.failf("member %d tells the archiver that the keyspace%s is deleted", c.r.m.id, k)
		}
	}
	for _, changed := range resp.Keyspaces {
		now := changed.Position
		w.tracef("  keyspace %d: %s, revision %d.%d, %d bytes, copying %v", now.Origin, changed.Beginning,
			now.Revision, now.Sub, len(changed.Rows), now.Copying)
		k, was := a.keyspaceOf(now.Origin), a.all.KeyspaceByOriginalID(now.Origin)
		if k == nil || was == nil {
			continue
		}
		from, compacted := was.Position.Revision, c.source(now.Origin).KV().CompactRev()
		want := metastorepb.ChangesBeginning_CHANGES_GO_ON
		switch {
		case slices.ContainsFunc(k.revGaps, func(at int64) bool { return from < at && at <= now.Revision }):
			want = metastorepb.ChangesBeginning_CHANGES_BEGIN_RESTORED
		case changefeed.RestartsChangeFeed(changed) && compacted > from+1:
			want = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP
			w.stats[gapsCount]++
		}
		if changed.Beginning != want || now.Revision < from {
			w.failf("member %d takes the archiver from revision %d to %d%s with %s, want %s; it has compacted up to %d",
				c.r.m.id, from, now.Revision, k, changed.Beginning, want, compacted)
		}
	}
}

// recordHolds records the compaction holds that the member has after a response.
func (a *archiver) recordHolds(c *changesCall, resp *metastorepb.ChangesResponse) {
	for _, s := range c.sources { // The member also reads keyspaces that its response omits.
		if kept, ok := a.holds[s.Keyspace]; ok && a.all.KeyspaceByOriginalID(uint32(s.OriginalID)) != nil {
			a.holds[s.Keyspace] = compactionHold{a.all.KeyspaceByOriginalID(uint32(s.OriginalID)).Position.Revision + 1, kept.until}
		}
	}
	for _, changed := range resp.Keyspaces {
		s, from := c.source(changed.Position.Origin), changed.Position.Revision+1
		if delete(a.holds, s); from >= s.KV().CompactRev() {
			a.holds[s] = compactionHold{from, time.Now().Add(compactionHoldTime)}
		}
	}
}

// checkHolds checks that compactions have waited for the archiver.
func (a *archiver) checkHolds(c *changesCall) {
	for _, s := range c.sources {
		if kept, ok := a.holds[s.Keyspace]; ok && time.Now().Before(kept.until) && s.Keyspace.KV().OldestRetainedRev() > kept.from {
			a.w.failf("member %d removes rows of %q up to revision %d, but the archiver needs %d", c.r.m.id, s.Name,
				s.Keyspace.KV().OldestRetainedRev(), kept.from)
		}
	}
}

// checkRecoveryPoint checks the state after a response without More. It builds that state both from all
// responses and from the current chain alone.
func (a *archiver) checkRecoveryPoint(c *changesCall) {
	a.w.stats[recoveryPointsCount]++
	a.checkCluster(c, a.all)
	a.checkCluster(c, a.chain.contents)
	if last := a.chain.last; len(last.complete) > 0 && a.rng.IntN(4) == 0 {
		a.checkBetween(last, last.complete[a.rng.IntN(len(last.complete))])
	}
	now := recoveryPoint{responses: len(a.chain.responses)}
	for _, got := range a.chain.contents.Keyspaces() {
		if got.HasReceivedAllKeys {
			now.complete = append(now.complete, got.Position)
		}
	}
	a.chain.last = now
}

// checkCluster checks that the contents have the right keyspaces, and every write that was acknowledged
// before the request.
func (a *archiver) checkCluster(c *changesCall, contents *changefeed.Replayer) {
	w, id := a.w, c.r.m.id
	for _, k := range c.usable {
		if contents.KeyspaceByOriginalID(uint32(k.id)) == nil && !k.mayHaveBeenMissing(c.began) {
			w.failf("the moment from member %d lacks the keyspace%s", id, k)
		}
	}
	for _, got := range contents.Keyspaces() {
		k := a.keyspaceOf(got.Position.Origin)
		switch {
		case k == nil:
		case k.deletedAt != 0 && k.deletedAt < c.began:
			w.failf("the moment from member %d has the keyspace%s, which was deleted before the call", id, k)
		case got.Description.GetName() != k.name && k.undeletedAt < c.began:
			w.failf("the moment from member %d has the keyspace%s as %q", id, k, got.Description.GetName())
		case got.Position.Revision < c.acked[k]:
			w.failf("the moment from member %d has revision %d%s, but %d was acknowledged before the call", id,
				got.Position.Revision, k, c.acked[k])
		case got.HasReceivedAllKeys:
			a.checkKeys(k, contents)
		}
	}
}

// checkBetween restores a keyspace to a revision between the previous recovery point and the current one, as
// a point-in-time recovery does.
func (a *archiver) checkBetween(last recoveryPoint, from *metastorepb.ChangesPosition) {
	w, origin, later := a.w, from.Origin, a.chain.responses[last.responses:]
	k, to := a.keyspaceOf(origin), a.chain.contents.KeyspaceByOriginalID(origin)
	if k == nil || to == nil || to.Position.Revision == from.Revision || restartsIn(later, origin) {
		return
	}
	rev := from.Revision + 1 + a.rng.Int64N(to.Position.Revision-from.Revision)
	contents := changefeed.NewReplayer(changefeed.ReplayerOptions{ShouldRetainKeyspace: func(o uint32) bool { return o == origin }})
	for _, resp := range a.chain.responses[:last.responses] {
		if err := contents.ApplyResponse(resp); err != nil {
			w.failf("replay a round: %v", err)
		}
	}
	for _, resp := range later {
		reached, err := contents.ApplyUpToRevision(resp, origin, rev)
		if err != nil {
			w.failf("replay a round up to revision %d%s: %v", rev, k, err)
		}
		if reached {
			w.stats[betweenCount]++
			a.checkKeys(k, contents)
			return
		}
	}
	w.failf("the archiver's answers do not reach revision %d%s", rev, k)
}

// restartsIn reports whether any of the responses starts a new base snapshot of a keyspace.
func restartsIn(responses []*metastorepb.ChangesResponse, origin uint32) bool {
	return slices.ContainsFunc(responses, func(resp *metastorepb.ChangesResponse) bool {
		return slices.ContainsFunc(resp.Keyspaces, func(c *metastorepb.KeyspaceChanges) bool {
			return c.Position.Origin == origin && changefeed.RestartsChangeFeed(c)
		})
	})
}

// checkKeys compares a completely archived keyspace with the history at its revision.
func (a *archiver) checkKeys(k *keyspace, contents *changefeed.Replayer) {
	w, got := a.w, map[string]string{}
	parts, err := contents.ExportKeyspace(uint32(k.id))
	if err == nil {
		err = parts.ForEachRow(func(rev int64, row []byte) error {
			kv := &mvccpb.KeyValue{}
			if err := proto.Unmarshal(row, kv); err != nil {
				return err
			}
			if rev != kv.ModRevision || rev > parts.Revision || !k.hasPut(kv) {
				w.failf("the archive of revision %d%s has a row of revision %d that nobody has put: %s",
					parts.Revision, k, rev, formatEvent(&mvccpb.Event{Kv: kv}))
			}
			if kv.Lease != 0 && !slices.ContainsFunc(parts.Leases, func(l lease.Lease) bool {
				return int64(l.ID) == kv.Lease && l.TTLSeconds > 0
			}) {
				w.failf("the archive of revision %d%s lacks the lease %x of %s", parts.Revision, k, kv.Lease, kv.Key)
			}
			got[string(kv.Key)] = string(kv.Value)
			return nil
		})
	}
	if err != nil {
		w.failf("restore the keyspace%s from the archive: %v", k, err)
	}
	want := map[string]string{}
	for key := range k.versions {
		if value := k.valueAt(key, parts.Revision); value != "" {
			want[key] = value
		}
	}
	if parts.Revision > k.rev || !maps.Equal(got, want) {
		w.failf("the archive of revision %d of %d%s has %v, want %v", parts.Revision, k.rev, k, got, want)
	}
}

// hasPut reports whether the history has a put of exactly this key-value pair, including its revisions,
// version and lease.
func (k *keyspace) hasPut(kv *mvccpb.KeyValue) bool {
	for _, ev := range slices.Backward(k.allEvents) {
		if ev.Kv.ModRevision == kv.ModRevision && string(ev.Kv.Key) == string(kv.Key) {
			return ev.Type == mvccpb.Event_PUT && proto.Equal(ev.Kv, kv)
		}
	}
	return false
}
