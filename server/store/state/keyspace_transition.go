package state

import "slices"

// keyspaceEvent is something that changes the stage of a keyspace.
//
//	Importing ──finishImport──▶ Live ◀──takeOver── CopyFilled ◀──finishImport── CopyFilling
//	Live ◀──freeze, unfreeze──▶ FrozenForCopy ──supersede──▶ Superseded
//	Live ◀──freeze, unfreeze──▶ FrozenForDelete ──softDelete──▶ SoftDeleted ──undelete──▶ Live
//
// These are the usual paths; stagesBefore has all. An entry starts as Live, Importing or CopyFilling.
type keyspaceEvent uint8

const (
	eventFinishImport keyspaceEvent = iota
	eventFreeze
	eventUnfreeze
	eventTakeOver
	eventSupersede
	eventSoftDelete
	eventRestartRetention
	eventUndelete
	keyspaceEventCount
)

// stagesBefore lists the stages in which each event is accepted. It decides the result of committed commands, so a
// change requires a feature level.
var stagesBefore = [keyspaceEventCount][]Stage{
	eventFinishImport: {StageImporting, StageCopyFilling},
	eventFreeze:       {StageLive, StageFrozenForCopy, StageFrozenForDelete},
	eventUnfreeze:     {StageLive, StageFrozenForCopy, StageFrozenForDelete},
	// No member proposes that a superseded keyspace take over. It takes over from itself, and stays superseded.
	eventTakeOver: {StageCopyFilling, StageCopyFilled, StageSuperseded},
	// A source need not be frozen, because forcing a new cluster can lose that command.
	eventSupersede:        {StageLive, StageFrozenForCopy, StageFrozenForDelete, StageSuperseded},
	eventSoftDelete:       {StageLive, StageFrozenForCopy, StageFrozenForDelete},
	eventRestartRetention: {StageSoftDeleted},
	eventUndelete:         {StageSoftDeleted},
}

// keyspaceChange is an event with its arguments.
type keyspaceChange struct {
	event keyspaceEvent
	// targetID is the KeyspaceInfo.FrozenForTargetID that eventFreeze sets and eventUnfreeze clears.
	targetID KeyspaceID
	// deletedAtUnixMillis is the time of eventSoftDelete and eventRestartRetention.
	deletedAtUnixMillis int64
}

// transition returns the catalog entry that results from a change, or the error with which the command fails. No
// other function changes the stage of an existing entry.
func (i KeyspaceInfo) transition(c keyspaceChange) (*KeyspaceInfo, error) {
	stage := i.Stage()
	storedHere := i.Group == 0
	if !slices.Contains(stagesBefore[c.event], stage) {
		if c.event == eventFinishImport {
			return nil, ErrKeyspaceExists
		}
		return nil, ErrKeyspaceNotFound
	}
	// FirstGroup does not learn that another group has filled a copy, so such a copy takes over while it is
	// StageCopyFilling. A copy that is stored here must finish its import first.
	switch c.event {
	case eventFinishImport:
		if stage == StageCopyFilling && !storedHere {
			return nil, ErrKeyspaceExists
		}
		i.Importing = false
	case eventTakeOver:
		if stage == StageCopyFilling && storedHere {
			return nil, ErrKeyspaceNotFound
		}
		i.Importing = false
		i.ReplacesID = 0
	case eventFreeze, eventUnfreeze:
		if !storedHere {
			return nil, ErrKeyspaceNotFound
		}
		if stage != StageLive && i.FrozenForTargetID != c.targetID {
			return nil, ErrKeyspaceMoving
		}
		if i.FrozenForTargetID = 0; c.event == eventFreeze {
			i.FrozenForTargetID = c.targetID
		}
	case eventSupersede:
		i.ReplacesID = i.ID
	case eventSoftDelete, eventRestartRetention:
		i.DeletedAtUnixMillis = max(i.DeletedAtUnixMillis, c.deletedAtUnixMillis, 1)
		i.FrozenForTargetID = 0
	case eventUndelete:
		i.DeletedAtUnixMillis = 0
	}
	return &i, nil
}

// setCatalogEntry makes i the catalog entry of k, in memory and in the engine batch.
func (a *applier) setCatalogEntry(k *Keyspace, i *KeyspaceInfo) {
	k.catalogEntry.Store(i)
	putKeyspaceInfo(a.engineBatch, a.keyPrefix, i)
}
