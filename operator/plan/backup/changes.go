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
	// maxArchiveLag is how old the end of the change archive may be for the archive to count as current.
	maxBehind = 30 * time.Second
	// statusUpdateInterval is how far the archive must advance before the status is updated.
	reportEvery = time.Minute
)

// ArchiverProgress is the status response of an archiver, the pod that writes a schedule's change archive.
type Progress struct {
	// From and Until are the start and the end of the recovery window. Each is zero if there is no such point
	// yet.
	From     time.Time `json:"from"`
	Until    time.Time `json:"until"`
	Revision int64     `json:"revision"`
	Gaps     int64     `json:"gaps"`
	LastGap  time.Time `json:"lastGap"`
	// HasBaseSnapshot is false while the base snapshot that new changes depend on is being written.
	Whole bool `json:"whole"`
	// Reason and Message describe the current failure. They are empty if there is none.
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// ParseProgress decodes the status response of an archiver.
func ParseProgress(answer []byte) (Progress, error) {
	var p Progress
	if err := json.Unmarshal(answer, &p); err != nil {
		return Progress{}, fmt.Errorf("decode the archiver's status: %w", err)
	}
	if p.Reason != "" {
		p.Reason, p.Message = word(p.Reason), shortened(p.Message)
	}
	return p, nil
}

// ArchiverState is the observed state from which NextForArchiver decides.
type ChangesWorld struct {
	Now time.Time
	// Enabled is true if the schedule has spec.changes.
	Wanted, Suspended bool
	// InStatus is true if the schedule's status already names the archive.
	Reported bool
	// Hibernated is true if the cluster is hibernated.
	Asleep bool
	// RestoreInProgress names a restore that has stopped the members, and may need to mount the archiver's
	// PVC on the first member's node. It is empty if there is none.
	Filling string
	// Blocker, if not nil, is why the archiver cannot be started or updated now. MustStop is true if a
	// running archiver has to stop as well, because its cluster, keyspace or PVC is gone, or because it would
	// lock backups out of their PVC.
	Hindrance *Hindrance
	Useless   bool
	// PVCMissing is true if the destination PVC has to be created first.
	ClaimMissing bool
	// Exists is true if the archiver's Deployment exists, and NeedsApply if the Deployment differs from the
	// desired one.
	Exists, Differs bool
	// Stale is true if the Deployment's output differs from the spec in its destination, encryption or
	// retention, or in the cluster or keyspace that it archives.
	Stale bool
	// Terminating is true if the Deployment is being deleted. A finalizer may delay the deletion
	// indefinitely.
	Ending bool
	// Progress is the archiver's status response, or nil if there is none. In that case, PodProblem is why
	// the pod is not running or responding, or nil while the pod is starting.
	Progress *Progress
	Trouble  *Hindrance
}

// ArchiverAction is a step that the controller takes for an archiver.
type ChangesAction string

const (
	// CreateArchivePVC creates the destination PVC.
	MakeClaim ChangesAction = "MakeClaim"
	// ApplyArchiver creates or updates the Deployment, and StopArchiver deletes it.
	ApplyArchiver ChangesAction = "ApplyArchiver"
	StopArchiver  ChangesAction = "StopArchiver"
)

// ArchiveState summarizes whether the change archive is keeping up with the cluster.
type ChangesState string

const (
	// ArchiveOff means that archiving is disabled and no archiver is left.
	ChangesOff ChangesState = ""
	// ArchiveCurrent means that the recovery window ends within the last 30 seconds.
	ChangesCurrent ChangesState = "Current"
	// ArchivePaused means that the archiver is stopped as a result of a user's request, such as hibernation.
	ChangesPaused ChangesState = "Paused"
	// ArchiveWaiting means that the archiver has not started because its cluster or keyspace is not serving
	// yet. This is normal when both are created together, and any problem shows in the status of the cluster
	// or keyspace.
	ChangesWaiting ChangesState = "Waiting"
	// ArchiveStarting means that the archive is expected to become current soon.
	ChangesStarting ChangesState = "Starting"
	// ArchiveDegraded means that archiving has a problem that needs attention.
	ChangesHindered ChangesState = "Hindered"
)

// ArchiveHealth is the state of an archive, with the reason and message for the ChangesCurrent condition.
type ChangesVerdict struct {
	State           ChangesState
	Reason, Message string
}

// NextForArchiver returns the next step for the archiver, and the health of the archive. The action is empty
// if there is nothing to do.
//
// Invariant: a Deployment exists only while the status names the archive, so the controller does not have to
// look for one if a schedule has never archived changes.
//
// Invariant: a stale archiver is either updated or stopped. A gap in the archive is reported, whereas
// plaintext that has reached the destination cannot be taken back.
func NextOfChanges(w ChangesWorld) (ChangesAction, ChangesVerdict) {
	if w.Ending && w.Progress != nil { // a Deployment that is being deleted rolls out nothing, so its pod may be stale
		return "", ChangesVerdict{ChangesHindered, "Terminating", "A finalizer is blocking the deletion of the archiver's " +
			"Deployment, whose pod is still running with its previous settings"}
	}
	if v, stops := w.stop(); stops {
		if w.Exists && !w.Ending {
			return StopArchiver, v
		}
		return "", v
	}
	starting := ChangesVerdict{ChangesStarting, "Starting", "Starting the archiver pod"}
	switch {
	case w.Hindrance != nil: // a running archiver continues with its current settings
	case !w.Reported:
		return "", starting
	case w.ClaimMissing:
		return MakeClaim, starting
	case w.Differs:
		return ApplyArchiver, starting
	}
	return "", w.judge(starting)
}

// stopReason reports whether the archiver must not run, and why.
func (w *ChangesWorld) stop() (v ChangesVerdict, stops bool) {
	switch {
	case !w.Wanted && !w.Exists:
		return ChangesVerdict{}, true
	case !w.Wanted:
		return ChangesVerdict{ChangesPaused, "Stopping", "Stopping the archiver, because spec.changes was removed"}, true
	case w.Suspended:
		return ChangesVerdict{ChangesPaused, "Suspended", "Archiving is paused while the schedule is suspended"}, true
	case w.Asleep:
		return ChangesVerdict{ChangesPaused, "Hibernated", "Archiving is paused while the cluster is hibernated"}, true
	case w.Filling != "":
		return ChangesVerdict{ChangesPaused, "Restoring", fmt.Sprintf("Archiving is paused, because restore %s has stopped the "+
			"members and may need the PVC on another node", w.Filling)}, true
	case w.Useless:
		return hindered(w.Hindrance), true
	case w.Stale && w.Hindrance != nil:
		v = hindered(w.Hindrance)
		v.Message += "; the archiver is stopped, because its destination, encryption or retention differs from the spec"
		return v, true
	}
	return ChangesVerdict{}, false
}

// startupReasons are the blockers that every cluster or keyspace causes while it starts.
var notServing = []string{"ClusterNotAvailable", "CertificatesMissing", "KeyspaceNotReady"}

// health reports whether the archive is current, and otherwise the most likely cause.
func (w *ChangesWorld) judge(starting ChangesVerdict) ChangesVerdict {
	const upToDate = "Changes are archived within 30 seconds"
	p, h := w.Progress, w.Hindrance
	current := p != nil && p.Whole && w.Now.Sub(p.Until) <= maxBehind
	switch {
	case current && h == nil:
		return ChangesVerdict{ChangesCurrent, "Current", upToDate}
	case current && h.Input: // only the user can fix this, and the pod would not survive a restart
		return ChangesVerdict{ChangesHindered, h.Reason, h.Message + "; the archiver is still running, but cannot be updated or restarted"}
	case current:
		return ChangesVerdict{ChangesCurrent, "Current", upToDate + ", but the archiver cannot be updated now: " + h.Message}
	case h != nil && !w.Exists && !h.Input && slices.Contains(notServing, h.Reason):
		return ChangesVerdict{ChangesWaiting, h.Reason, h.Message}
	case h != nil:
		return hindered(h)
	case p == nil && w.Trouble != nil:
		return hindered(w.Trouble)
	case p == nil:
		return starting
	case p.Reason != "":
		return ChangesVerdict{ChangesHindered, p.Reason, cmp.Or(p.Message, "The archiver cannot store changes")}
	case !p.Whole || p.Until.IsZero():
		return ChangesVerdict{ChangesStarting, "Copying", "Writing a base snapshot; new changes become restorable once it is complete"}
	}
	return ChangesVerdict{ChangesHindered, "Behind", "The archive is lagging: the recovery window ends at " + p.Until.UTC().Format(time.RFC3339)}
}

func hindered(h *Hindrance) ChangesVerdict {
	return ChangesVerdict{ChangesHindered, h.Reason, h.Message}
}

// ApplyTo returns s updated with this progress. A healthy archive advances every few seconds, so the recovery
// window is updated only once a minute to limit writes to the API server.
func (p Progress) Into(s v1alpha1.ChangesStatus, state ChangesState) v1alpha1.ChangesStatus {
	if !p.LastGap.IsZero() { // an archiver that has just started may not have read the archive yet
		s.Gaps, s.LastGap = p.Gaps, inSeconds(p.LastGap)
	}
	recent := state != ChangesHindered && s.From != nil && s.Until != nil && p.Until.Sub(s.Until.Time).Abs() < reportEvery
	if p.Until.IsZero() || recent {
		return s
	}
	s.From, s.Until, s.Revision = nil, inSeconds(p.Until), p.Revision
	if !p.From.IsZero() { // round up, so that the reported time is restorable
		s.From = inSeconds(p.From.Add(time.Second - 1))
	}
	return s
}

func inSeconds(t time.Time) *metav1.Time { return &metav1.Time{Time: t.Truncate(time.Second)} }
