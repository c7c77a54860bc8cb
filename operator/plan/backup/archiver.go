package backup

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// maxArchiveLag is how far the end of the recovery window may lag behind the current time before the
	// change archive is reported as not current.
	maxArchiveLag = 30 * time.Second
	// statusUpdateInterval is how far the end of the recovery window must advance before the new value is
	// written to the schedule's status.
	statusUpdateInterval = time.Minute
)

// ArchiverProgress is the status response of an archiver, the pod that writes a schedule's change archive.
type ArchiverProgress struct {
	// WindowStart and WindowEnd are the earliest and the latest time that can be restored from the archive.
	// Each is zero if there is no such time yet.
	WindowStart      time.Time `json:"from"`
	WindowEnd        time.Time `json:"until"`
	ArchivedRevision int64     `json:"revision"`
	GapCount         int64     `json:"gaps"`
	LastGapAt        time.Time `json:"lastGap"`
	// HasBaseSnapshot is false while the archiver is still writing the base snapshot (a full backup), without
	// which newly archived changes cannot be restored.
	HasBaseSnapshot bool `json:"whole"`
	// FailureReason and FailureMessage describe the current failure. They are empty if there is none.
	FailureReason  string `json:"reason"`
	FailureMessage string `json:"message"`
}

// ParseArchiverProgress decodes the status response of an archiver.
func ParseArchiverProgress(body []byte) (ArchiverProgress, error) {
	var p ArchiverProgress
	if err := json.Unmarshal(body, &p); err != nil {
		return ArchiverProgress{}, fmt.Errorf("decode the archiver's status: %w", err)
	}
	if p.FailureReason != "" {
		p.FailureReason = sanitizeReason(p.FailureReason)
		p.FailureMessage = truncateMessage(p.FailureMessage)
	}
	return p, nil
}

// ArchiverState is the observed state that NextForArchiver uses to plan the next step for a schedule's
// archiver.
type ArchiverState struct {
	Now time.Time
	// ArchivingEnabled is true if the backup schedule sets spec.changes, and ScheduleSuspended is true if the
	// schedule is suspended.
	ArchivingEnabled, ScheduleSuspended bool
	// ArchiveRecordedInStatus is true if the change archive is already recorded in the backup schedule's
	// status.
	ArchiveRecordedInStatus bool
	// ClusterHibernated is true if the cluster is hibernated.
	ClusterHibernated bool
	// ActiveRestoreName is the name of a MetaStoreRestore that has stopped the members, or empty if there is
	// none. The archiver must stop too, because the restore may need to mount the archiver's PVC on the first
	// member's node.
	ActiveRestoreName string
	// WaitReason explains why the archiver cannot be started or updated yet, and is nil if it can.
	// MustStopArchiver is true if the same problem also requires stopping a running archiver: its cluster,
	// keyspace or PVC is gone, or it would keep backup Jobs from mounting their PVC.
	WaitReason       *WaitReason
	MustStopArchiver bool
	// DestinationPVCMissing is true if the destination PVC does not exist yet and the operator has to create
	// it.
	DestinationPVCMissing bool
	// DeploymentExists is true if the archiver's Deployment exists. DeploymentNeedsApply is true if the
	// Deployment differs from the desired one.
	DeploymentExists, DeploymentNeedsApply bool
	// OutputConfigOutdated is true if the archiver's Deployment uses a different destination, encryption or
	// retention than the spec, or archives a different cluster or keyspace.
	OutputConfigOutdated bool
	// DeploymentTerminating is true if the Deployment is being deleted. A finalizer may delay the deletion
	// indefinitely.
	DeploymentTerminating bool
	// Progress is the status that the archiver reported, or nil if it did not respond. In that case,
	// PodProblem explains why, unless the pod is just starting.
	Progress   *ArchiverProgress
	PodProblem *WaitReason
}

// ArchiverAction is a step that the controller takes for an archiver.
type ArchiverAction string

const (
	// CreateArchivePVC creates the PVC that the change archive is written to.
	CreateArchivePVC ArchiverAction = "MakeClaim"
	// ApplyArchiver creates or updates the archiver's Deployment.
	ApplyArchiver ArchiverAction = "ApplyArchiver"
	// StopArchiver deletes the archiver's Deployment.
	StopArchiver ArchiverAction = "StopArchiver"
)

// ArchiveState summarizes whether the change archive is keeping up with the cluster.
type ArchiveState string

const (
	// ArchiveOff means that change archiving is disabled and the archiver's Deployment does not exist.
	ArchiveOff ArchiveState = ""
	// ArchiveCurrent means that the latest restorable time in the archive is at most 30 seconds old.
	ArchiveCurrent ArchiveState = "Current"
	// ArchivePaused means that the archiver is stopped as a result of a user's request, such as hibernation.
	ArchivePaused ArchiveState = "Paused"
	// ArchiveWaiting means that the archiver has not started because its cluster or keyspace is not serving
	// yet. This is normal when both are created together, and any problem shows in the status of the cluster
	// or keyspace.
	ArchiveWaiting ArchiveState = "Waiting"
	// ArchiveStarting means that the archiver is starting or writing its base snapshot, and should catch up
	// soon.
	ArchiveStarting ArchiveState = "Starting"
	// ArchiveDegraded means that archiving has a problem that needs attention.
	ArchiveDegraded ArchiveState = "Hindered"
)

// ArchiveHealth is the state of an archive, with the reason and message for the ChangesCurrent condition.
type ArchiveHealth struct {
	State           ArchiveState
	Reason, Message string
}

// NextForArchiver returns the next step for the archiver, and the health of the change archive. The action is
// empty if there is nothing to do.
//
// Invariant: the archiver's Deployment exists only while the schedule's status lists the archive, so the
// controller does not have to look for a Deployment if a schedule has never archived changes.
//
// Invariant: an archiver with outdated output settings is either updated or stopped. Stopping only causes a
// gap in the archive, which is reported. Continuing could write data that should be encrypted to the
// destination in plaintext, which cannot be undone.
func NextForArchiver(w ArchiverState) (ArchiverAction, ArchiveHealth) {
	// A terminating Deployment does not roll out changes, so its pod keeps the old settings.
	if w.DeploymentTerminating && w.Progress != nil {
		return "", ArchiveHealth{ArchiveDegraded, v1alpha1.ReasonArchiverTerminating,
			"A finalizer is blocking the deletion of the archiver's " +
				"Deployment, whose pod is still running with its previous settings"}
	}
	if v, stops := w.stopReason(); stops {
		if w.DeploymentExists && !w.DeploymentTerminating {
			return StopArchiver, v
		}
		return "", v
	}
	starting := ArchiveHealth{ArchiveStarting, v1alpha1.ReasonArchiverStarting, "Starting the archiver pod"}
	switch {
	case w.WaitReason != nil: // the archiver cannot be updated now; a running one keeps its current settings
	case !w.ArchiveRecordedInStatus:
		return "", starting
	case w.DestinationPVCMissing:
		return CreateArchivePVC, starting
	case w.DeploymentNeedsApply:
		return ApplyArchiver, starting
	}
	return "", w.archiveHealth(starting)
}

// stopReason reports whether the archiver must be stopped, and returns the health status that explains why.
func (w *ArchiverState) stopReason() (v ArchiveHealth, stops bool) {
	switch {
	case !w.ArchivingEnabled && !w.DeploymentExists:
		return ArchiveHealth{}, true
	case !w.ArchivingEnabled:
		return ArchiveHealth{
			ArchivePaused, v1alpha1.ReasonArchiverStopping, "Stopping the archiver, because spec.changes was removed",
		}, true
	case w.ScheduleSuspended:
		return ArchiveHealth{ArchivePaused, v1alpha1.ReasonScheduleSuspended, "Archiving is paused while the schedule is suspended"}, true
	case w.ClusterHibernated:
		return ArchiveHealth{ArchivePaused, v1alpha1.ReasonArchiverHibernated, "Archiving is paused while the cluster is hibernated"}, true
	case w.ActiveRestoreName != "":
		return ArchiveHealth{ArchivePaused, v1alpha1.ReasonArchiverRestoring,
			fmt.Sprintf("Archiving is paused, because restore %s has stopped the "+
				"members and may need the PVC on another node", w.ActiveRestoreName)}, true
	case w.MustStopArchiver:
		return degradedHealth(w.WaitReason), true
	case w.OutputConfigOutdated && w.WaitReason != nil:
		v = degradedHealth(w.WaitReason)
		v.Message += "; the archiver is stopped, because its destination, encryption or retention differs from the spec"
		return v, true
	}
	return ArchiveHealth{}, false
}

// transientStartupReasons lists the values of WaitReason.Reason that are expected while a new cluster or
// keyspace is starting. They are not reported as problems.
var transientStartupReasons = []string{
	v1alpha1.ReasonSourceClusterNotAvailable, v1alpha1.ReasonSourceCertificatesMissing, v1alpha1.ReasonSourceKeyspaceNotReady,
}

// archiveHealth returns whether the change archive is up to date and, if it is not, the most likely cause.
func (w *ArchiverState) archiveHealth(starting ArchiveHealth) ArchiveHealth {
	const upToDate = "Changes are archived within 30 seconds"
	p := w.Progress
	h := w.WaitReason
	current := p != nil && p.HasBaseSnapshot && w.Now.Sub(p.WindowEnd) <= maxArchiveLag
	switch {
	case current && h == nil:
		return ArchiveHealth{ArchiveCurrent, v1alpha1.ReasonArchiverCurrent, upToDate}
	case current && h.NeedsUserAction: // the archiver still works, but could not be restarted until the user fixes the problem
		return ArchiveHealth{ArchiveDegraded, h.Reason, h.Message + "; the archiver is still running, but cannot be updated or restarted"}
	case current:
		return ArchiveHealth{
			ArchiveCurrent, v1alpha1.ReasonArchiverCurrent, upToDate + ", but the archiver cannot be updated now: " + h.Message,
		}
	case h != nil && !w.DeploymentExists && !h.NeedsUserAction && slices.Contains(transientStartupReasons, h.Reason):
		return ArchiveHealth{ArchiveWaiting, h.Reason, h.Message}
	case h != nil:
		return degradedHealth(h)
	case p == nil && w.PodProblem != nil:
		return degradedHealth(w.PodProblem)
	case p == nil:
		return starting
	case p.FailureReason != "":
		return ArchiveHealth{ArchiveDegraded, p.FailureReason, cmp.Or(p.FailureMessage, "The archiver cannot store changes")}
	case !p.HasBaseSnapshot || p.WindowEnd.IsZero():
		return ArchiveHealth{
			ArchiveStarting, v1alpha1.ReasonArchiverWritingBaseSnapshot,
			"Writing a base snapshot; new changes become restorable once it is complete",
		}
	}
	return ArchiveHealth{
		ArchiveDegraded, v1alpha1.ReasonArchiverBehind,
		"The archive is lagging: the recovery window ends at " + p.WindowEnd.UTC().Format(time.RFC3339),
	}
}

func degradedHealth(h *WaitReason) ArchiveHealth {
	return ArchiveHealth{ArchiveDegraded, h.Reason, h.Message}
}

// ApplyToStatus returns the status s, updated with the archiver's progress p. A healthy archive advances
// every few seconds, so the recovery window is updated only once a minute to limit writes to the API server.
func (p ArchiverProgress) ApplyToStatus(s v1alpha1.ChangesStatus, state ArchiveState) v1alpha1.ChangesStatus {
	if !p.LastGapAt.IsZero() { // a newly started archiver reports no gaps until it has read the archive, so keep the gaps in the status
		s.Gaps = p.GapCount
		s.LastGap = truncateToSecond(p.LastGapAt)
	}
	recent := state != ArchiveDegraded && s.From != nil && s.Until != nil && p.WindowEnd.Sub(s.Until.Time).Abs() < statusUpdateInterval
	if p.WindowEnd.IsZero() || recent {
		return s
	}
	s.From = nil
	s.Until = truncateToSecond(p.WindowEnd)
	s.Revision = p.ArchivedRevision
	// Round up, so that the reported time is restorable. A new archive may not contain a whole second yet.
	if from := truncateToSecond(p.WindowStart.Add(time.Second - 1)); !p.WindowStart.IsZero() && !s.Until.Before(from) {
		s.From = from
	}
	return s
}

func truncateToSecond(t time.Time) *metav1.Time { return &metav1.Time{Time: t.Truncate(time.Second)} }
