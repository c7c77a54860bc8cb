package cluster

import "metastore.io/metastore/api/v1alpha1"

// RestorePhase is the progress of a restore into the first member's volume. The restore's
// controller sets Stopping and Starting, and the cluster answers with Stopped and Serving.
type RestorePhase string

const (
	// RestoreStopping: every member has to stop.
	RestoreStopping RestorePhase = "Stopping"
	// RestoreStopped: all pods have stopped, so that the volume can be written.
	RestoreStopped RestorePhase = "Stopped"
	// RestoreStarting: the volume is filled, and the first member starts from it, alone.
	RestoreStarting RestorePhase = "Starting"
	// RestoreServing: the first member serves. Only the old data are left to be deleted.
	RestoreServing RestorePhase = "Serving"
)

// Restore is a restore that is under way, as recorded at the first member's claim.
type Restore struct {
	// Name is the name of the MetaStoreRestore.
	Name  string
	Phase RestorePhase
	// RevisionBefore is the highest revision that was seen before the restore. The
	// restored cluster has to be ahead of it.
	RevisionBefore int64
	// Orphaned says that the MetaStoreRestore does not exist any more.
	Orphaned bool
}

// seedOrdinal is the first member: a restore fills its volume, and it starts alone.
const seedOrdinal = 0

// runsRestored says that the first member starts from restored data or serves them.
// The cluster then has no other member.
func (w *World) runsRestored() bool {
	return w.Restore != nil && (w.Restore.Phase == RestoreStarting || w.Restore.Phase == RestoreServing)
}

// brokenForRestore says that a restore need not keep the data of an ordinal: no member can
// serve with them, so they could not come back if the restore was undone.
func (w *World) brokenForRestore(ordinal int) bool {
	why := dataFailure(w.Pods[ordinal], w.Volumes[ordinal])
	return w.Restore != nil && why != "" && why != ReasonDataForeign
}

// restoring does the cluster's part of a restore. All members stop, then the first
// one starts alone. Nothing else is changed until the old data are deleted. The
// other members' volumes are kept in case the restore has to be undone. After the
// restore, they are volumes without a member, as after a recovery from a lost
// quorum.
func restoring(w *World) *Decision {
	r := w.Restore
	if r == nil {
		return w.awaitBootstrapRestore()
	}
	if r.Orphaned {
		return w.waitSinceReported(restore, seedOrdinal, 0, "RestoreAbandoned",
			"the volume of member %d is only half restored: restore %s was deleted while there was no cluster; make a "+
				"MetaStoreRestore of mode InPlace, or check the folders on the volume and remove the annotation %s from its claim",
			seedOrdinal, r.Name, AnnotationRestore)
	}
	if w.Recovery != nil {
		return act(restore, w.Recovery.Ordinal, step(EndRecovery, w.Recovery.Ordinal), "RestoreBegun",
			"restore %s replaces the data, so the recovery from member %d ends", r.Name, w.Recovery.Ordinal)
	}
	switch r.Phase {
	case RestoreStopping:
		if d := w.stopAllPods(restore, "Restore"+string(r.Phase), "before the volume is written"); d != nil {
			return d
		}
		return act(restore, seedOrdinal, step(MarkStopped, seedOrdinal), "PodsGone", "every pod has stopped; restore %s can write the volume of member %d", r.Name, seedOrdinal)
	case RestoreStopped:
		return w.waitSinceReported(restore, seedOrdinal, w.Limits.RestoreTimeout, ReasonAwaitingRestore, "restore %s writes the volume of member %d", r.Name, seedOrdinal)
	case RestoreServing:
		if _, ok := w.member(seedOrdinal); ok && w.Volumes[seedOrdinal].Member == 0 {
			break // an older operator has written the mark without the member
		}
		return w.waitSinceReported(restore, seedOrdinal, w.Limits.RestoreTimeout, ReasonAwaitingRestore, "the restored member %d serves; restore %s deletes the old data", seedOrdinal, r.Name)
	}
	if !w.ListKnown {
		return nil // it starts like any first member; awaitRestored reports that
	}
	if m, ok := w.member(seedOrdinal); !ok || !m.Answers || len(w.Members) > 1 {
		return w.waitSinceReported(restore, seedOrdinal, w.Limits.StartTimeout, ReasonMemberStarting, "the restored member %d does not serve yet, but others answer", seedOrdinal)
	}
	if w.Revision <= r.RevisionBefore {
		return w.waitSinceReported(restore, seedOrdinal, w.Limits.StartTimeout, "RevisionBehind", "the restored member %d serves revision %d; that has to be above %d", seedOrdinal, w.Revision, r.RevisionBefore)
	}
	s := step(MarkServing, seedOrdinal)
	if m, ok := w.member(seedOrdinal); ok {
		s.Member, s.PeerTLS = m.ID, m.PeerTLS
	}
	return act(restore, seedOrdinal, s, "RestoredServes", "the restored member %d serves revision %d", seedOrdinal, w.Revision)
}

// awaitBootstrapRestore waits until a restore has begun to fill the new cluster's
// volume.
func (w *World) awaitBootstrapRestore() *Decision {
	switch {
	case w.Spec.BootstrapRestore == "":
		return nil
	case w.HasOldData && w.Restored:
		return w.waitSinceReported(bootstrap, seedOrdinal, 0, "ClusterHasData",
			"the cluster is to begin with restore %s, but its volumes have what an earlier restore has brought; to go on with that, delete the "+
				"MetaStoreRestore, and do not make it again before the cluster is ready; if nobody needs it, delete the claims and make the restore again",
			w.Spec.BootstrapRestore)
	case w.HasOldData:
		return w.waitSinceReported(bootstrap, seedOrdinal, 0, "ClusterHasData",
			"the cluster is to begin with restore %s, but there are volumes of an earlier cluster of this name; if nobody needs "+
				"them, delete their claims and make the restore again; else make the cluster without spec.bootstrap, and restore with "+
				"mode InPlace", w.Spec.BootstrapRestore)
	case w.Bootstrapped:
		return nil
	}
	if w.RestoreFailed != "" {
		return w.waitSinceReported(bootstrap, seedOrdinal, 0, "RestoreFailed", "restore %s has failed: %s; delete it and make another one of that name, or make this cluster anew", w.Spec.BootstrapRestore, w.RestoreFailed)
	}
	return w.waitSinceReported(bootstrap, seedOrdinal, w.Limits.RestoreTimeout, ReasonAwaitingRestore,
		"MetaStoreRestore %s has to fill the volume of member %d first", w.Spec.BootstrapRestore, seedOrdinal)
}

// awaitRestored waits for the first member of a restored cluster. The restore
// decides how long: if it takes too long, the restore puts the old data back.
func (w *World) awaitRestored() *Decision {
	p, ok := w.Pods[seedOrdinal]
	if !ok {
		return w.waitSinceReported(restore, seedOrdinal, w.Limits.ObjectTimeout, "PodMissing", "the StatefulSet controller has not made pod %d yet", seedOrdinal)
	}
	if why := dataFailure(p, w.Volumes[seedOrdinal]); why != "" {
		return wait(restore, seedOrdinal, p.CreatedAt.Add(w.Limits.StartTimeout), why, "%s", explain(seedOrdinal, why))
	}
	return wait(restore, seedOrdinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting, "the restored member %d is starting%s", seedOrdinal, p.because())
}

const restore = v1alpha1.OperationRestore

// AnnotationRestore, on the first member's claim, records a restore that is under
// way.
const AnnotationRestore = "metastore.io/restore"
