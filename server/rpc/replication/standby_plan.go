package replication

import (
	"slices"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// keyspaceFacts is what a standby knows about one name, other than default, in both clusters.
type keyspaceFacts struct {
	name string
	// local is nil if the standby has no such keyspace.
	local *state.Replication
	rev   int64
	// isUnused is set if the local keyspace has nothing to lose.
	isUnused bool

	// source is nil if the source has no such keyspace.
	source *metastorepb.Keyspace
	// sourceClusterID is the cluster ID of that keyspace, or 0 if it is unknown.
	sourceClusterID uint64
	// sourceFences is set if source is, and the local keyspace is fenced or promoted.
	sourceFences *metastorepb.FenceUpdateResponse
	incarnation  uint64
	// deletion is the source's record of its last deletion under this name, or nil. It is read only if
	// needsDeletionRecord holds.
	deletion *metastorepb.KeyspaceDeletion
}

// keyspaceStep is what a standby does next with one name.
type keyspaceStep uint8

const (
	// stepNone leaves alone what is absent, promoted, fenced or diverged, and what the status lists with an error.
	stepNone keyspaceStep = iota
	// stepCreate creates a claimed keyspace.
	stepCreate
	// stepClaim makes a keyspace a replica that rejects writes, but has no source yet. Its data may then be replaced.
	stepClaim
	// stepClear moves a claimed, unused keyspace to PhaseLoading, so that its reads fail instead of finding nothing.
	stepClear
	// stepBind sets the cluster ID of the source, which starts the keyspace's session.
	stepBind
	// stepRejoin makes a fenced keyspace follow the one that took over from it, without a snapshot.
	stepRejoin
	// stepFollow copies the settings of a keyspace whose session does the rest.
	stepFollow
	stepSoftDelete
	stepDiverge
	// stepConflict means that the local keyspace has data of its own, and the source has one with its name.
	stepConflict
)

func isClaimed(name string, r *state.Replication) bool {
	return isChild(name, r) && r.Phase == state.PhaseStarting && r.Source.ClusterID == 0
}

// nextStep returns the next step. It deletes only what has no data, what an administrator has allowed to be replaced,
// and what the source has provably deleted.
func (f keyspaceFacts) nextStep() keyspaceStep {
	r := f.local
	switch {
	case r == nil && f.source != nil:
		return stepCreate
	case r == nil:
		return stepNone
	case !isChild(f.name, r):
		return f.nextStepForOwnKeyspace()
	case isClaimed(f.name, r):
		if f.source == nil || !f.isUnused {
			return stepSoftDelete
		}
		return stepClear
	case r.Divergence != "":
		return stepNone
	case f.source != nil && r.Source.ClusterID != 0 && !f.isReplacedOnSource():
		return stepFollow
	case f.hasNeverLoaded() && f.source != nil:
		return stepBind
	case f.hasNeverLoaded() || f.wasDeletedOnSource():
		return stepSoftDelete
	}
	return stepDiverge
}

// nextStepForOwnKeyspace handles a local keyspace that does not follow the standby's source.
func (f keyspaceFacts) nextStepForOwnKeyspace() keyspaceStep {
	r := f.local
	info := f.sourceFences
	switch {
	case f.hasMovedHere():
		return stepNone
	case info != nil && hasTakenOver(r, info) && f.rev <= info.Revision:
		return stepRejoin
	case info != nil && hasTakenOver(r, info), f.needsDeletionRecord() && f.wasDeletedOnSource():
		return stepClaim
	case f.source == nil:
		return stepNone
	case f.isUnused && r.IsWritable():
		return stepClaim
	}
	return stepConflict
}

// hasMovedHere reports whether the local keyspace was promoted, and has fenced the source's one.
func (f keyspaceFacts) hasMovedHere() bool {
	r := f.local
	return !r.IsReplica() && r.Promotion != nil && f.sourceFences != nil &&
		slices.ContainsFunc(f.sourceFences.Fences, func(token uint64) bool { return isOwnFence(r, token) })
}

func (f keyspaceFacts) hasNeverLoaded() bool {
	return f.local.Phase == state.PhaseLoading && f.local.SyncedAtUnixMillis == 0
}

func (f keyspaceFacts) isReplacedOnSource() bool {
	return f.sourceClusterID != 0 && f.sourceClusterID != f.local.Source.ClusterID
}

// needsDeletionRecord reports whether the next step depends on the deletion.
func (f keyspaceFacts) needsDeletionRecord() bool {
	switch r := f.local; {
	case r == nil:
		return false
	case isChild(f.name, r):
		if !canFollow(r) {
			return false
		}
		return f.source == nil || f.isReplacedOnSource()
	}
	return !f.local.IsReplica() && f.local.IsFenced() && !f.hasMovedHere()
}

// wasDeletedOnSource reports whether the source has deleted this very keyspace. A record from another incarnation is
// about another keyspace, and one with a lower ID or revision is about an earlier one.
func (f keyspaceFacts) wasDeletedOnSource() bool {
	d := f.deletion
	known := f.local.SourceIncarnation
	sameIncarnation := known == 0 || f.incarnation == 0 || known == f.incarnation
	return d != nil && d.Id >= f.local.SourceKeyspaceID && f.rev < d.Revision+state.RevisionSafetyMargin &&
		sameIncarnation
}

// needsDiscard reports whether the start of a standby can cover the keyspace only by replacing its data. isRestart is
// set if the cluster is a standby already.
func (f keyspaceFacts) needsDiscard(isRestart bool) bool {
	r := f.local
	switch f.nextStep() {
	case stepFollow:
		if !isRestart {
			return false
		}
		return r.Error != "" || r.SourceIncarnation != f.incarnation
	case stepDiverge, stepConflict:
		return true
	case stepNone:
		// The source lacks it or is fenced. One that has left is fenced here, and a promoted one is the only copy.
		isOnlyCopy := isRestart && r.Promotion != nil
		isProtected := r.IsFenced() || isOnlyCopy
		isKept := !r.IsReplica() && isProtected
		return !f.hasMovedHere() && !isKept
	case stepCreate, stepClaim, stepClear, stepBind, stepRejoin, stepSoftDelete:
	}
	return false
}
