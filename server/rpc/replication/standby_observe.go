package replication

import (
	"context"
	"errors"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// errKeyspaceChanging means that the facts about a keyspace would be inconsistent. A later attempt will succeed.
var errKeyspaceChanging = errors.New("it is being imported, moved or deleted")

// observer gathers keyspaceFacts. It makes no request for a keyspace that follows an unchanged source.
type observer struct {
	*Manager
	src         *source
	lister      *keyspaceLister
	incarnation uint64
	// verifyAll is set if the source may be another cluster than the one whose keyspace IDs the replicas have recorded.
	verifyAll bool
}

// observe returns the local keyspace with a name, which is valid unless f.local is nil. theirs is the source's, or nil.
func (o *observer) observe(ctx context.Context, name string, theirs *metastorepb.Keyspace) (k keyspace, f keyspaceFacts, err error) {
	f = keyspaceFacts{name: name, source: theirs, incarnation: o.incarnation}
	local := o.opts.Catalog.FindKeyspace(name)
	if local == nil {
		return k, f, nil
	} else if !local.IsServable() {
		return k, f, errKeyspaceChanging
	}
	k = o.tenantKeyspace(local)
	r := k.replication()
	f.local = r
	f.rev = k.rev()
	if !r.IsReplica() || r.Phase == state.PhaseStarting {
		f.isUnused = checkUnused(k.Keyspace(), f.rev) == nil
	}
	// The ID of a keyspace changes when it is moved, restored or recreated. Only the last changes its cluster ID.
	mayBeRecreated := o.verifyAll || r.SourceKeyspaceID != theirs.GetId()
	needsID := isChild(name, r) && r.Divergence == "" && mayBeRecreated
	needsFences := isFencedOrPromoted(r)
	isServedBySource := theirs != nil && !theirs.Importing && !theirs.Reloading
	needsQuery := needsID || needsFences
	if isServedBySource && needsQuery {
		src, err := o.src.withKeyspace(ctx, name)
		if err == nil && needsFences {
			f.sourceFences, err = src.updateFences(ctx, &metastorepb.FenceUpdateRequest{})
		}
		if err != nil {
			return k, f, err
		}
		f.sourceClusterID = src.clusterID
	}
	if f.needsDeletionRecord() {
		var again *metastorepb.Keyspace
		if f.deletion, again, err = o.lister.lastDeletion(ctx, o.src, name, f.rev); err == nil && again.GetId() != theirs.GetId() {
			err = errKeyspaceChanging
		}
	}
	return k, f, err
}

// isFencedOrPromoted reports whether a keyspace is a primary that has been fenced or was once a replica.
func isFencedOrPromoted(r *state.Replication) bool {
	if r.IsReplica() {
		return false
	}
	return r.IsFenced() || r.Promotion != nil
}
