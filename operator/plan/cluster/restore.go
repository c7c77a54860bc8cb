package cluster

import "metastore.io/metastore/api/v1alpha1"

// RestorePhase is the phase of a restore into the first member's volume. The restore controller sets Stopping
// and Starting, and the cluster controller acknowledges them with Stopped and Serving.
type RestorePhase string

const (
	// RestoreStopping asks the cluster controller to stop every member.
	RestoreStopping RestorePhase = "Stopping"
	// RestoreStopped means that all pods have stopped, so the restore Job can write to the first member's
	// volume.
	RestoreStopped RestorePhase = "Stopped"
	// RestoreStarting means that the volume holds the restored data, and asks the cluster controller to start
	// the first member alone.
	RestoreStarting RestorePhase = "Starting"
	// RestoreServing means that the first member is serving the restored data. All that is left is to delete
	// the data from before the restore.
	RestoreServing RestorePhase = "Serving"
)

// ActiveRestore is a restore in progress, as recorded on the first member's PVC.
type ActiveRestore struct {
	// Name is the name of the MetaStoreRestore.
	Name  string
	Phase RestorePhase
	// PreRestoreRevision is the highest revision observed before the restore. The restored cluster must start
	// above it.
	PreRestoreRevision int64
	// RestoreObjectDeleted is true if the MetaStoreRestore no longer exists.
	RestoreObjectDeleted bool
}

// firstMemberOrdinal is the ordinal of the first member, which a restore writes to and which starts alone.
const firstMemberOrdinal = 0

// isRestoredMemberStartingOrServing reports whether a restore is in progress and has finished writing the
// first member's volume. That member is then the cluster's only member.
func (w *State) isRestoredMemberStartingOrServing() bool {
	if w.ActiveRestore == nil {
		return false
	}
	return w.ActiveRestore.Phase == RestoreStarting || w.ActiveRestore.Phase == RestoreServing
}

// isDataBrokenDuringRestore reports whether a restore is in progress and the data of the member at ordinal is
// lost or corrupt. The restore could not be rolled back to such data, so it may be discarded.
func (w *State) isDataBrokenDuringRestore(ordinal int) bool {
	cause := dataFailureReason(w.PodsByOrdinal[ordinal], w.VolumesByOrdinal[ordinal])
	return w.ActiveRestore != nil && cause != "" && cause != v1alpha1.ReasonDataDirMismatch
}

// planRestore performs the cluster controller's part of a restore: it stops all members and then starts the
// first one alone. Nothing else is changed until the old data is deleted. The other members' volumes are kept
// in case the restore is rolled back. After the restore, they are replaced like the volumes of removed
// members.
func planRestore(w *State) *Decision {
	r := w.ActiveRestore
	if r == nil {
		return w.awaitBootstrapRestore()
	}
	if r.RestoreObjectDeleted {
		return w.waitWithTimeout(opRestore, firstMemberOrdinal, 0, v1alpha1.ReasonRestoreAbandoned,
			"the volume of member %d is only partially restored because restore %s was deleted while the cluster did not exist; create "+
				"a MetaStoreRestore with mode InPlace, or check the directories on the volume and remove the annotation %s from its PVC",
			firstMemberOrdinal, r.Name, AnnotationRestore)
	}
	if w.ActiveRecovery != nil {
		return stepDecision(opRestore, w.ActiveRecovery.SurvivorOrdinal,
			newStep(EndQuorumRecovery, w.ActiveRecovery.SurvivorOrdinal), v1alpha1.ReasonRecoveryCanceled,
			"restore %s replaces the data; canceling the quorum recovery from member %d", r.Name, w.ActiveRecovery.SurvivorOrdinal)
	}
	switch r.Phase {
	case RestoreStopping:
		if d := w.stopAllPods(opRestore, v1alpha1.ReasonStoppingForRestore, "before restoring the volume"); d != nil {
			return d
		}
		return stepDecision(opRestore, firstMemberOrdinal, newStep(MarkRestoreStopped, firstMemberOrdinal),
			v1alpha1.ReasonPodsStopped, "all pods have stopped; restore %s can write the volume of member %d", r.Name, firstMemberOrdinal)
	case RestoreStopped:
		return w.waitWithTimeout(opRestore, firstMemberOrdinal, w.Limits.RestoreTimeout, v1alpha1.ReasonAwaitingRestore,
			"waiting for restore %s to write the volume of member %d", r.Name, firstMemberOrdinal)
	case RestoreServing:
		if _, ok := w.memberAt(firstMemberOrdinal); ok && w.VolumesByOrdinal[firstMemberOrdinal].MemberID == 0 {
			break // an older operator version did not annotate the PVC with the member ID; do that below
		}
		return w.waitWithTimeout(opRestore, firstMemberOrdinal, w.Limits.RestoreTimeout,
			v1alpha1.ReasonAwaitingRestore, "the restored member %d is serving; waiting for "+
				"restore %s to delete the old data", firstMemberOrdinal, r.Name)
	}
	if !w.MembershipKnown {
		return nil // the member is not serving yet; lower-priority stages create its pod and wait for it
	}
	if m, ok := w.memberAt(firstMemberOrdinal); !ok || !m.Responsive || len(w.Members) > 1 {
		return w.waitWithTimeout(opRestore, firstMemberOrdinal, w.Limits.MemberStartTimeout,
			v1alpha1.ReasonMemberStarting, "the restored member %d is not serving yet, but "+
				"other members are responding", firstMemberOrdinal)
	}
	if w.HighestRevision <= r.PreRestoreRevision {
		return w.waitWithTimeout(opRestore, firstMemberOrdinal, w.Limits.MemberStartTimeout,
			v1alpha1.ReasonRevisionBehind, "the restored member %d is at revision %d, but "+
				"must be above revision %d", firstMemberOrdinal, w.HighestRevision, r.PreRestoreRevision)
	}
	s := newStep(MarkRestoreServing, firstMemberOrdinal)
	if m, ok := w.memberAt(firstMemberOrdinal); ok {
		s.MemberID = m.ID
		s.UsePeerTLS = m.UsesPeerTLS
	}
	return stepDecision(opRestore, firstMemberOrdinal, s, v1alpha1.ReasonRestoredMemberServing,
		"the restored member %d is serving at revision %d", firstMemberOrdinal, w.HighestRevision)
}

// awaitBootstrapRestore keeps a new cluster from starting until the restore in spec.bootstrap has begun to
// write its volume.
func (w *State) awaitBootstrapRestore() *Decision {
	switch {
	case w.Spec.BootstrapRestoreName == "":
		return nil
	case w.HasPreviousClusterData && w.DataComesFromRestore:
		return w.waitWithTimeout(opBootstrap, firstMemberOrdinal, 0, v1alpha1.ReasonClusterHasData,
			"cannot bootstrap from restore %s because the volumes hold the data of an earlier restore; to keep that data, delete the "+
				"MetaStoreRestore and do not recreate it until the cluster is ready; to discard it, "+
				"delete the PVCs and recreate the restore",
			w.Spec.BootstrapRestoreName)
	case w.HasPreviousClusterData:
		return w.waitWithTimeout(opBootstrap, firstMemberOrdinal, 0, v1alpha1.ReasonClusterHasData,
			"cannot bootstrap from restore %s because volumes of a previous cluster with the same name exist; if they are not needed, "+
				"delete their PVCs and recreate the restore; "+
				"otherwise create the cluster without spec.bootstrap and restore with mode InPlace", w.Spec.BootstrapRestoreName)
	case w.Bootstrapped:
		return nil
	}
	if w.BootstrapRestoreError != "" {
		return w.waitWithTimeout(opBootstrap, firstMemberOrdinal, 0, v1alpha1.ReasonBootstrapRestoreFailed,
			"restore %s failed: %s; delete it and create another "+
				"with the same name, or recreate this cluster", w.Spec.BootstrapRestoreName, w.BootstrapRestoreError)
	}
	return w.waitWithTimeout(opBootstrap, firstMemberOrdinal, w.Limits.RestoreTimeout, v1alpha1.ReasonAwaitingRestore,
		"waiting for MetaStoreRestore %s to write the volume of member %d", w.Spec.BootstrapRestoreName, firstMemberOrdinal)
}

// awaitRestoredMember waits for the first member of a restored cluster. The restore controller enforces the
// timeout, and rolls back to the old data when it expires.
func (w *State) awaitRestoredMember() *Decision {
	p, ok := w.PodsByOrdinal[firstMemberOrdinal]
	if !ok {
		return w.waitWithTimeout(opRestore, firstMemberOrdinal, w.Limits.ObjectCreateDeleteTimeout,
			v1alpha1.ReasonPodMissing, "waiting for the StatefulSet controller to create pod %d", firstMemberOrdinal)
	}
	if cause := dataFailureReason(p, w.VolumesByOrdinal[firstMemberOrdinal]); cause != "" {
		return waitDecision(opRestore, firstMemberOrdinal, p.CreatedAt.Add(w.Limits.MemberStartTimeout), cause, "%s",
			describeMemberFailure(firstMemberOrdinal, cause))
	}
	return waitDecision(opRestore, firstMemberOrdinal, p.CreatedAt.Add(w.Limits.MemberStartTimeout),
		v1alpha1.ReasonMemberStarting, "the restored member %d is starting%s", firstMemberOrdinal, p.statusMessageSuffix())
}

const opRestore = v1alpha1.OperationRestore

// AnnotationRestore is the annotation on the first member's PVC that records a restore in progress.
const AnnotationRestore = "metastore.io/restore"
