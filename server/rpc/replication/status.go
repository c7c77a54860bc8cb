package replication

import (
	"fmt"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

var phases = map[state.ReplicaPhase]metastorepb.ReplicaPhase{
	state.PhaseStarting: metastorepb.ReplicaPhase_REPLICA_STARTING, state.PhaseLoading: metastorepb.ReplicaPhase_REPLICA_LOADING,
	state.PhaseFollowing: metastorepb.ReplicaPhase_REPLICA_FOLLOWING, state.PhasePromoting: metastorepb.ReplicaPhase_REPLICA_PROMOTING,
}

// Replicas returns this member's view of all replicas.
func (m *Manager) Replicas() (all []*metastorepb.Replica) {
	for _, k := range m.keyspacesWhere((*state.Replication).IsReplica) {
		all = append(all, m.describe(k))
	}
	return all
}

func (m *Manager) status(k keyspace) *metastorepb.ReplicaStatusResponse {
	resp := &metastorepb.ReplicaStatusResponse{Replica: m.describe(k)}
	if k.tenant != nil {
		return resp
	}
	for _, t := range m.tenants() {
		// A tenant's own replica is not the cluster's concern.
		if r := t.replication(); resp.Replica.AllKeyspaces || r.InheritsSource() || isFencedOrPromoted(r) {
			resp.Keyspaces = append(resp.Keyspaces, m.describe(t))
		}
	}
	return resp
}

func (m *Manager) describe(k keyspace) *metastorepb.Replica {
	r := k.replication()
	d := &metastorepb.Replica{
		Keyspace: k.name(), Phase: phases[r.Phase], Revision: k.rev(), SourceRevision: r.SourceRevision,
		SyncedAtMillis: m.syncedAt(k.name(), r), Error: m.problem(k), Diverged: r.Divergence != "",
		PromotionRequested: r.PromotionRequested, PromotionError: r.PromotionError, Fenced: r.IsFenced(),
	}
	if d.SyncedAtMillis > r.SyncedAtUnixMillis { // the keyspace itself has not polled since
		d.SourceRevision = max(d.SourceRevision, d.Revision)
	}
	if c := r.Source; c != nil {
		d.Source = &metastorepb.ReplicaSource{Endpoints: c.Endpoints, Keyspace: c.Keyspace, Username: c.Username, Tag: c.Tag}
		d.AllKeyspaces = c.AllKeyspaces
		d.LagMillis = max(time.Now().UnixMilli()-max(d.SyncedAtMillis, r.StartedAtUnixMillis), 0)
	} else if p := r.Promotion; p != nil {
		d.Phase = metastorepb.ReplicaPhase_REPLICA_PROMOTED
		d.PromotedRevision = p.Revision
		d.Forced = p.Forced
		d.Detached = p.Detached
		d.SourceFenced = p.SourceFenced
	}
	return d
}

// problem returns what keeps a keyspace from following its source, with the ways out, or "".
func (m *Manager) problem(k keyspace) string {
	r := k.replication()
	standby := m.defaultKeyspace().replication()
	child := isChild(k.name(), r)
	belongsToStandby := child && standby.IsStandby()
	switch {
	case r.Divergence != "" && child && standby.IsStandby():
		return r.Divergence + "; to keep the data, force its promotion; to discard it, delete the keyspace here"
	case r.Divergence != "":
		return fmt.Sprintf("%s; to keep the replica's data, force its promotion; otherwise start it again and discard its data "+
			"at revision %d", r.Divergence, k.rev())
	case r.InheritsSource() && !canFollow(r) && !belongsToStandby:
		if r.Cancelable {
			return "a standby was about to replace this keyspace; to make it writable, abort that; otherwise delete it"
		}
		return errNotAStandby.Error()
	case k.tenant != nil && standby.IsStandby() && !r.IsReplica() && !r.IsFenced() && r.Promotion == nil:
		return "the keyspace is writable, and not a copy of the primary's; move it to another cluster, or delete it"
	}
	return r.Error
}
