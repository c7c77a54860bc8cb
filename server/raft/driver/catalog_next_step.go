package driver

import "metastore.io/metastore/server/store/state"

// A change to a keyspace is committed in the first group's catalog, and then in the group that stores the keyspace.
// The request that made the first step proposes the second. If its member stops before that, the group's leader
// does (see group_sync.go). Both ask nextStep.

// keyspaceStep is a command that a Raft group must commit to agree with the catalog. If a leader has several steps
// to take, it takes the lowest first.
type keyspaceStep uint8

const (
	// stepDrop deletes a superseded keyspace or an abandoned copy from the first group.
	stepDrop keyspaceStep = iota
	stepUnfreeze
	// stepPlace creates or undeletes the keyspace in its group.
	stepPlace
	stepSoftDelete
	stepRemove
	stepNone
)

// presence says how a Raft group's state machine knows a keyspace ID.
type presence uint8

const (
	// unknown means that the catalog lags behind, or that a request has not looked into the keyspace's group.
	unknown presence = iota
	listed
	softDeleted
	// gone means that the catalog has deleted the keyspace permanently, or that the group does not have it.
	gone
)

// keyspaceFacts is what nextStep knows about one keyspace and one Raft group.
type keyspaceFacts struct {
	inCatalog, inGroup presence
	// isFirstGroup is set if the group is the one that holds the catalog. isAssigned is set if it is another one, and
	// the catalog assigns the keyspace to it.
	isFirstGroup, isAssigned bool
	// isCatalogStale is set if the group has seen a newer catalog, and would reject stepPlace and stepSoftDelete.
	isCatalogStale bool
	// stage is the keyspace's stage in the group, if it is listed there.
	stage state.Stage
	// isCopyAbandoned is set if the keyspace is the target of a move that this member does not run, or is frozen
	// for a copy that can no longer replace it.
	isCopyAbandoned bool
}

// nextStep returns the step that brings a group closer to the catalog. If delayed is set, the step must wait for
// keyspaceCleanupDelay.
func nextStep(f keyspaceFacts) (step keyspaceStep, delayed bool) {
	if f.inGroup == listed {
		switch f.stage {
		case state.StageSuperseded:
			return stepDrop, true
		case state.StageCopyFilling, state.StageCopyFilled:
			if f.isFirstGroup && f.isCopyAbandoned {
				return stepDrop, false
			}
		case state.StageFrozenForCopy:
			if f.inCatalog == gone { // the copy has replaced the keyspace
				return stepRemove, true
			}
			if f.isCopyAbandoned {
				return stepUnfreeze, false
			}
		case state.StageFrozenForDelete:
			if f.inCatalog == gone {
				return stepRemove, true
			}
			if f.inCatalog == listed { // the deletion has failed, unless it is about to be committed
				return stepUnfreeze, true
			}
		case state.StageLive, state.StageImporting, state.StageSoftDeleted:
		}
	}
	mayBeLiveInGroup := f.inGroup == listed || f.inGroup == unknown
	// A request passes inGroup == unknown, and so always gets the step that matches the catalog. Its member's copy of
	// the group may be outdated, and only a committed step shows that the group agrees.
	switch {
	case f.isFirstGroup:
	case f.inCatalog == gone && f.inGroup != gone:
		return stepRemove, false
	case f.isCatalogStale:
	case f.inCatalog == listed && f.isAssigned && f.inGroup != listed:
		return stepPlace, false
	case f.inCatalog == softDeleted && mayBeLiveInGroup:
		return stepSoftDelete, false
	}
	return stepNone, false
}

// keyspaceObservation holds the facts about a keyspace, and the values that the command of a step needs.
type keyspaceObservation struct {
	keyspaceFacts
	id state.KeyspaceID
	// entry is the keyspace's entry in the catalog, or nil.
	entry *state.KeyspaceInfo
	// catalogIndex is the first group's Raft index as of which inCatalog is true.
	catalogIndex uint64
	// frozenForID is the keyspace's FrozenForTargetID in the group.
	frozenForID state.KeyspaceID
}

// observeCatalog gathers what the catalog says about a keyspace in a group.
func observeCatalog(catalog *state.Machine, group state.GroupID, id state.KeyspaceID) keyspaceObservation {
	o := keyspaceObservation{id: id}
	o.isFirstGroup = group == catalog.Group()
	// Read the applied index before the keyspace, so that the keyspace is at least as recent as that index.
	o.catalogIndex, _ = catalog.AppliedIndexAndTerm()
	if k := catalog.KeyspaceByID(id); k != nil {
		o.inCatalog = listed
		o.entry = k.Info()
		o.catalogIndex = max(o.catalogIndex, k.UndeleteIndex())
		o.isAssigned = o.entry.Group == group
	} else if k := catalog.SoftDeletedKeyspaceByID(id); k != nil {
		o.inCatalog = softDeleted
		o.entry = k.Info()
		o.catalogIndex = max(o.catalogIndex, k.SoftDeleteIndex())
	} else if catalog.IsPermanentlyDeleted(id) {
		o.inCatalog = gone
		o.catalogIndex = catalog.CatalogAppliedIndex()
	}
	return o
}

// observeAsLeader gathers all facts about a keyspace for the leader of the group whose state machine is local.
func observeAsLeader(
	catalog, local *state.Machine, moves *keyspaceMoveTracker, id state.KeyspaceID,
) keyspaceObservation {
	o := observeCatalog(catalog, local.Group(), id)
	o.isCatalogStale = o.catalogIndex < local.MinPlacementIndex()
	k := local.KeyspaceByID(id)
	if k == nil {
		if o.inGroup = gone; local.SoftDeletedKeyspaceByID(id) != nil {
			o.inGroup = softDeleted
		}
		return o
	}
	i := k.Info()
	o.inGroup = listed
	o.stage = i.Stage()
	o.frozenForID = i.FrozenForTargetID
	switch o.stage {
	case state.StageCopyFilling, state.StageCopyFilled:
		// A restore may run on any member, so AbortOrphanedImports looks after it.
		o.isCopyAbandoned = !moves.isActive(i.ReplacesID) && !catalog.IsRestoreTarget(k)
	case state.StageFrozenForCopy:
		// Forcing a new cluster soft-deletes a copy that the catalog lacks; see state.Machine.ReconcileGroups.
		o.isCopyAbandoned = catalog.IsPermanentlyDeleted(o.frozenForID) ||
			catalog.SoftDeletedKeyspaceByID(o.frozenForID) != nil
	case state.StageLive, state.StageImporting, state.StageFrozenForDelete, state.StageSuperseded,
		state.StageSoftDeleted:
	}
	return o
}

// command returns the command of a step that nextStep has returned for o.
func (o *keyspaceObservation) command(step keyspaceStep) state.Command {
	switch step {
	case stepDrop:
		return state.NewAbortImportCommand(o.id)
	case stepUnfreeze:
		return state.NewFreezeKeyspaceCommand(o.id, o.frozenForID, false)
	case stepPlace:
		return state.NewPlaceKeyspaceCommand(o.catalogIndex, o.entry)
	case stepSoftDelete:
		return state.NewSoftDeletePlacementCommand(o.catalogIndex, o.entry)
	case stepRemove:
		return state.NewRemovePlacementCommand(o.catalogIndex, o.id)
	}
	panic("driver: the keyspace step has no command")
}
