package state

import (
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"
)

// commandSpec holds all rules for one kind of command.
type commandSpec struct {
	// action is the subject of the error that refuses the command.
	action string
	// level is the feature level from which the command may be proposed. Apply ignores it: a committed command must
	// have the same effect on every member, and members learn the level at different times.
	level FeatureLevel
	scope commandScope
	flags commandFlags
	apply applyFunc
}

// applyFunc applies the body of a command. If isCommandError holds for the error, nothing was changed.
type applyFunc func(a *applier, body []byte) (proto.Message, error)

// commandScope says what a command changes, and so which values of Command.Keyspace are valid.
type commandScope uint8

const (
	// keyspaceScope commands change the keyspace that they are addressed to.
	keyspaceScope commandScope = iota
	// groupScope commands change the Raft group's members or catalog, and must be addressed to the default keyspace.
	groupScope
)

type commandFlags uint8

const (
	// needsAdmin commands require the root role, which is checked before the body is decoded.
	needsAdmin commandFlags = 1 << iota
	// changesKeys commands change keys, their history or leases. Replicas and fenced keyspaces reject them.
	changesKeys
	// changesAuth commands change users, roles or permissions. Replicas and fenced keyspaces reject them, and they
	// imply endsBatch.
	changesAuth
	// addsAuthData commands can increase the size of the stored users and roles.
	addsAuthData
	// startsBatch and endsBatch make a command's entry the first or the last of an engine batch. See
	// countBatchableEntries for the reasons.
	startsBatch
	endsBatch
)

// commandSpecs has a row for every kind of command. A kind without a row is unknown, and is neither proposed nor
// applied. Rows omit the field names so that a forgotten column fails the build.
var commandSpecs = [math.MaxUint8 + 1]commandSpec{
	KindPut: {
		"writing a key", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyPut,
	},
	KindDeleteRange: {
		"deleting keys", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyDeleteRange,
	},
	KindTxn: {
		"a transaction", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyTxn,
	},
	KindCompact: {
		"a compaction", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyCompact,
	},
	KindLeaseGrant: {
		"granting a lease", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyLeaseGrant,
	},
	KindLeaseRevoke: {
		"revoking a lease", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyLeaseRevoke,
	},
	KindLeaseExpire: {
		"expiring leases", FeatureLevelInitial, keyspaceScope,
		changesKeys, (*applier).applyLeaseExpire,
	},
	KindLeaseCheckpoint: {
		"a lease checkpoint", FeatureLevelLeaseCheckpoints, keyspaceScope,
		changesKeys, (*applier).applyLeaseCheckpoint,
	},
	KindAlarm: {
		"an alarm request", FeatureLevelInitial, keyspaceScope,
		0, (*applier).applyAlarm,
	},

	KindAuthenticate: {
		"issuing a token", FeatureLevelInitial, keyspaceScope,
		0, (*applier).applyAuthenticate,
	},
	KindAuthEnable: {
		"enabling authentication", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth, (*applier).applyAuthEnable,
	},
	KindAuthDisable: {
		"disabling authentication", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth, (*applier).applyAuthDisable,
	},
	KindUserAdd: {
		"adding a user", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth | addsAuthData, (*applier).applyUserAdd,
	},
	KindUserDelete: {
		"deleting a user", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth, (*applier).applyUserDelete,
	},
	KindUserChangePassword: {
		"changing a password", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth | addsAuthData, (*applier).applyUserChangePassword,
	},
	KindUserGrantRole: {
		"granting a role", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth | addsAuthData, (*applier).applyUserGrantRole,
	},
	KindUserRevokeRole: {
		"revoking a role", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth, (*applier).applyUserRevokeRole,
	},
	KindRoleAdd: {
		"adding a role", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth | addsAuthData, (*applier).applyRoleAdd,
	},
	KindRoleDelete: {
		"deleting a role", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth, (*applier).applyRoleDelete,
	},
	KindRoleGrantPermission: {
		"granting a permission", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth | addsAuthData, (*applier).applyRoleGrantPermission,
	},
	KindRoleReplacePermission: {
		"replacing a permission", FeatureLevelReplacePermission, keyspaceScope,
		needsAdmin | changesAuth | addsAuthData, (*applier).applyRoleReplacePermission,
	},
	KindRoleRevokePermission: {
		"revoking a permission", FeatureLevelInitial, keyspaceScope,
		needsAdmin | changesAuth, (*applier).applyRoleRevokePermission,
	},

	KindMemberPublish: {
		"publishing a member", FeatureLevelInitial, groupScope,
		0, (*applier).applyMemberPublish,
	},
	KindMemberUpdate: {
		"updating a member", FeatureLevelInitial, groupScope,
		0, (*applier).applyMemberUpdate,
	},
	KindMemberLeave: {
		"removing a member from all Raft groups", FeatureLevelRaftGroups, groupScope,
		0, (*applier).applyMemberLeave,
	},
	KindClusterVersion: {
		"setting the cluster version", FeatureLevelInitial, groupScope,
		0, (*applier).applyClusterVersion,
	},
	KindDowngrade: {
		"a downgrade", FeatureLevelInitial, groupScope,
		0, (*applier).applyDowngrade,
	},
	KindRaiseFeatureLevel: {
		"raising the feature level", FeatureLevelInitial, groupScope,
		0, (*applier).applyRaiseFeatureLevel,
	},
	KindGroupAdd: {
		"adding a Raft group", FeatureLevelRaftGroups, groupScope,
		needsAdmin, (*applier).applyAddGroup,
	},

	KindKeyspaceCreate: {
		"creating a keyspace", FeatureLevelKeyspaces, groupScope,
		needsAdmin, (*applier).applyKeyspaceCreate,
	},
	KindKeyspaceSetSettings: {
		"replacing a keyspace's settings", FeatureLevelKeyspaces, groupScope,
		needsAdmin | startsBatch, (*applier).applySettingsReplacement,
	},
	KindKeyspaceChangeSettings: {
		"changing a keyspace's settings", FeatureLevelPartialSettings, groupScope,
		needsAdmin | startsBatch, withDecoder((*applier).applySettingsChange),
	},
	KindKeyspaceDelete: {
		"deleting a keyspace", FeatureLevelKeyspaces, groupScope,
		needsAdmin, withKeyspace((*applier).deleteKeyspace),
	},
	KindKeyspaceDeleteAtRev: {
		"deleting a keyspace at a revision", FeatureLevelHostedControlPlanes, groupScope,
		needsAdmin, withKeyspace((*applier).deleteKeyspaceAtRev),
	},
	KindKeyspaceSoftDelete: {
		"soft-deleting a keyspace", FeatureLevelSoftDelete, groupScope,
		needsAdmin, withKeyspace((*applier).softDeleteKeyspace),
	},
	KindKeyspaceUndelete: {
		"undeleting a keyspace", FeatureLevelSoftDelete, groupScope,
		needsAdmin | startsBatch, withDecoder((*applier).undeleteKeyspace),
	},
	KindKeyspacePurge: {
		"purging a keyspace", FeatureLevelSoftDelete, groupScope,
		0, (*applier).purgeKeyspace,
	},

	KindImportRows: {
		"importing rows", FeatureLevelKeyspaces, groupScope,
		needsAdmin, withKeyspace((*applier).importRows),
	},
	KindImportFinish: {
		"finishing an import", FeatureLevelKeyspaces, groupScope,
		needsAdmin | startsBatch, withKeyspace((*applier).finishImport),
	},
	KindImportAbort: {
		"aborting an import", FeatureLevelRaftGroups, groupScope,
		0, (*applier).abortImport,
	},
	KindKeyspaceMove: {
		"moving a keyspace", FeatureLevelRaftGroups, groupScope,
		needsAdmin, (*applier).moveKeyspace,
	},
	KindKeyspaceRestore: {
		"restoring a keyspace in place", FeatureLevelHostedControlPlanes, groupScope,
		needsAdmin, (*applier).restoreKeyspace,
	},
	KindKeyspaceFreeze: {
		"freezing a keyspace", FeatureLevelRaftGroups, groupScope,
		0, (*applier).freezeKeyspace,
	},
	KindKeyspaceSwitch: {
		"switching to a copy of a keyspace", FeatureLevelRaftGroups, groupScope,
		0, (*applier).applyKeyspaceSwitch,
	},

	KindKeyspacePlace: {
		"placing a keyspace in a Raft group", FeatureLevelRaftGroups, groupScope,
		startsBatch, (*applier).placeKeyspace,
	},
	KindPlacementRemove: {
		"removing a keyspace from a Raft group", FeatureLevelRaftGroups, groupScope,
		0, (*applier).removePlacement,
	},
	KindPlacementSoftDelete: {
		"soft-deleting a keyspace in a Raft group", FeatureLevelSoftDelete, groupScope,
		0, (*applier).softDeletePlacement,
	},

	KindReplicationSet: {
		"replicating or fencing a keyspace", FeatureLevelReplicas, keyspaceScope,
		0, (*applier).applySetReplication,
	},
	KindReplicaChanges: {
		"copying a source's changes", FeatureLevelReplicas, keyspaceScope,
		0, inReplicaSession((*applier).applyReplicaChanges),
	},
	KindReplicaAuth: {
		"copying a source's users", FeatureLevelReplicas, keyspaceScope,
		endsBatch, inReplicaSession((*applier).replaceAuth),
	},
	KindReplicaDiscard: {
		"discarding a replica's rows", FeatureLevelReplicas, keyspaceScope,
		startsBatch | endsBatch, inReplicaSession((*applier).discardReplicaRows),
	},
	KindReplicaRows: {
		"loading a replica's rows", FeatureLevelReplicas, keyspaceScope,
		0, inReplicaSession((*applier).loadReplicaRows),
	},
	KindReplicaFinishLoad: {
		"finishing a replica's load", FeatureLevelReplicas, keyspaceScope,
		startsBatch, inReplicaSession((*applier).finishReplicaLoad),
	},
}

// ChangesKeysOrLeases reports whether commands of this kind change keys, their history or leases.
func (k CommandKind) ChangesKeysOrLeases() bool { return k.hasAny(changesKeys) }

// AddsAuthData reports whether commands of this kind can increase the size of the stored users and roles.
func (k CommandKind) AddsAuthData() bool { return k.hasAny(addsAuthData) }

func (k CommandKind) hasAny(flags commandFlags) bool { return commandSpecs[k].flags&flags != 0 }

func (k CommandKind) isKnown() bool { return commandSpecs[k].apply != nil }

// CheckProposal returns an error if some member might be unable to apply c (invariant 10 in ARCHITECTURE.md). The
// error wraps ErrFeatureLevelTooLow if c is above the cluster's feature level, as far as this member knows it.
func (m *Machine) CheckProposal(c *Command) error {
	spec := &commandSpecs[c.Kind]
	if spec.level == FeatureLevelInitial {
		return nil
	}
	if !c.Kind.isKnown() {
		return fmt.Errorf("%w: unknown kind %d", ErrMalformedCommand, c.Kind)
	}
	level := m.FeatureLevel()
	if spec.level <= level || spec.level <= m.impliedFeatureLevel(c.Keyspace) {
		return nil
	}
	return fmt.Errorf("%s requires feature level %d, but the cluster is at level %d: %w",
		spec.action, spec.level, level, ErrFeatureLevelTooLow)
}

// applyCommand applies one command of a known kind. If isCommandError holds for the error, nothing was changed. The
// order of the checks decides the command's result, and must not change.
func (a *applier) applyCommand(c Command) (proto.Message, error) {
	if a == nil {
		return nil, ErrKeyspaceNotFound
	}
	a.callerIdentity = c.Caller
	if a.keyspace.id != DefaultKeyspace && a.keyspace.Info().FrozenForTargetID != 0 {
		return nil, ErrKeyspaceMoving
	}
	if !a.replication.IsWritable() && c.Kind.hasAny(changesKeys|changesAuth) {
		return nil, a.replication.CheckWritable()
	}
	spec := &commandSpecs[c.Kind]
	if spec.scope == groupScope && a.keyspace.id != DefaultKeyspace {
		return nil, ErrNotDefaultKeyspace
	}
	if c.Kind.hasAny(needsAdmin) {
		if err := a.authState.CheckAdmin(a.callerIdentity); err != nil {
			return nil, err
		}
	}
	return spec.apply(a, c.Body)
}
