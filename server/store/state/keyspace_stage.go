package state

import (
	"errors"

	"metastore.io/metastore/server/store/mvcc"
)

// Stage is the position of a keyspace in its lifecycle. It is derived from a KeyspaceInfo, and is not stored.
//
// A keyspace outside FirstGroup has two entries, and so two stages. The entry in FirstGroup is never frozen. The entry
// in the keyspace's own group does not know what it replaces, so a copy is StageImporting and then StageLive there.
type Stage uint8

const (
	// StageLive is the stage of a keyspace that no import, move, restore or deletion holds up.
	StageLive Stage = iota
	// StageImporting means that an import is writing the keyspace's initial contents.
	StageImporting
	// StageCopyFilling means that a move or an in-place restore is writing this copy, which will replace the keyspace
	// KeyspaceInfo.ReplacesID.
	StageCopyFilling
	// StageCopyFilled means that the copy is complete, but has not replaced its source yet.
	StageCopyFilled
	// StageFrozenForCopy means that the keyspace rejects commands until the copy KeyspaceInfo.FrozenForTargetID
	// replaces it or is aborted.
	StageFrozenForCopy
	// StageFrozenForDelete means that the keyspace rejects commands until FirstGroup has soft-deleted it.
	StageFrozenForDelete
	// StageSuperseded means that a copy has replaced the keyspace, whose rows are yet to be removed.
	StageSuperseded
	// StageSoftDeleted means that the keyspace is deleted, but can be undeleted.
	StageSoftDeleted
)

// Stage returns the keyspace's stage.
func (i *KeyspaceInfo) Stage() Stage {
	switch {
	case i.DeletedAtUnixMillis != 0:
		return StageSoftDeleted
	case i.ReplacesID != 0 && i.ReplacesID == i.ID:
		return StageSuperseded
	case i.ReplacesID != 0 && i.Importing:
		return StageCopyFilling
	case i.ReplacesID != 0:
		return StageCopyFilled
	case i.Importing:
		return StageImporting
	case i.FrozenForTargetID == 0:
		return StageLive
	case i.FrozenForTargetID == i.ID:
		return StageFrozenForDelete
	}
	return StageFrozenForCopy
}

// WasFrozenForCopy reports whether FrozenForTargetID is set, other than for a pending deletion. Unlike StageFrozenForCopy,
// it stays true in later stages: a superseded keyspace still names the copy that it was frozen for.
func (i *KeyspaceInfo) WasFrozenForCopy() bool {
	return i.FrozenForTargetID != 0 && i.Stage() != StageFrozenForDelete
}

// IsFrozenFor reports whether the keyspace was frozen for the copy target, even if it has been superseded since.
func (k *Keyspace) IsFrozenFor(target KeyspaceID) bool { return k.Info().FrozenForTargetID == target }

// Stage returns the stage of the keyspace's entry in its Raft group.
func (k *Keyspace) Stage() Stage { return k.Info().Stage() }

// IsFilling reports whether an import, move or restore is still writing the keyspace's rows.
func (s Stage) IsFilling() bool {
	switch s {
	case StageImporting, StageCopyFilling:
		return true
	case StageLive, StageCopyFilled, StageFrozenForCopy, StageFrozenForDelete, StageSuperseded, StageSoftDeleted:
	}
	return false
}

// IsDuplicate reports whether the entry is the second one that a keyspace has during a move or restore. The name
// belongs to the other entry.
func (s Stage) IsDuplicate() bool {
	switch s {
	case StageCopyFilling, StageCopyFilled, StageSuperseded:
		return true
	case StageLive, StageImporting, StageFrozenForCopy, StageFrozenForDelete, StageSoftDeleted:
	}
	return false
}

// IsProvisional reports whether the entry is filling or a duplicate. No client can use it, so a member may remove it
// with NewAbortImportCommand.
func (s Stage) IsProvisional() bool { return s.IsFilling() || s.IsDuplicate() }

// IsServable reports whether this Raft group stores the keyspace's keys, and its stage is not provisional. Unlike
// Availability, it does not change when the keyspace is deleted.
func (k *Keyspace) IsServable() bool {
	i := k.Info()
	return i.Group == 0 && !i.Stage().IsProvisional()
}

// Availability says what a keyspace's clients and background tasks can do with it in one Raft group. It combines the
// stage, the replica phase and the fences. If several values apply, the first one does.
type Availability uint8

const (
	// Absent means that the group has no keys to serve: another group stores them, or the keyspace is provisional
	// or deleted.
	Absent Availability = iota
	// Reloading means that the keyspace is a replica whose keys are being replaced with a snapshot of its source. The
	// keyspace exists, but cannot be read.
	Reloading
	// Forwarding means that the keyspace is a readable replica, whose keys and leases only its source changes.
	Forwarding
	// Fenced means that the keyspace rejects changes, because a replica of it is or was being promoted.
	Fenced
	// Paused means that the keyspace is frozen. Its commands wait for the outcome of a move, restore or deletion.
	Paused
	// Writable means that the keyspace serves all requests and expires its leases.
	Writable
)

// IsFirstLoad reports whether the keyspace is a replica that has never had its source's data, and has no keys of its
// own. Like an import, it has no earlier contents that a backup should have, and must not pass for empty.
func (k *Keyspace) IsFirstLoad() bool {
	r := k.Replication()
	switch k.Availability() {
	case Reloading:
		return r.SyncedAtUnixMillis == 0
	case Forwarding:
		if r.Phase == PhaseStarting && r.Cancelable {
			keys, err := k.KV().Range([]byte{0}, []byte{0}, mvcc.RangeOptions{CountOnly: true})
			isEmpty := err == nil && keys.Count == 0
			// Any other error must fail a backup instead of leaving the keyspace out.
			return errors.Is(err, mvcc.ErrRetired) || isEmpty
		}
	case Absent, Fenced, Paused, Writable:
	}
	return false
}

// Availability returns the keyspace's availability in its Raft group.
func (k *Keyspace) Availability() Availability {
	stage := k.Stage()
	r := k.Replication()
	switch {
	case !k.IsServable() || k.IsDeleted() || stage == StageSoftDeleted:
		return Absent
	case r.Phase == PhaseLoading || k.KV().IsRetired(): // the store is retired before the phase is published
		return Reloading
	case r.IsReplica():
		return Forwarding
	case r.IsFenced():
		return Fenced
	case stage != StageLive:
		return Paused
	}
	return Writable
}
