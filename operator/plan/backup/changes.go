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
	// maxBehind is how old the newest stored moment may be while changes count as current.
	maxBehind = 30 * time.Second
	// reportEvery is how far an archive advances before the status says so.
	reportEvery = time.Minute
)

// Progress is the answer of an archiver, the pod that stores a schedule's changes.
type Progress struct {
	// From is the oldest moment that can be restored, and Until the newest stored one; zero if
	// there is none.
	From     time.Time `json:"from"`
	Until    time.Time `json:"until"`
	Revision int64     `json:"revision"`
	Gaps     int64     `json:"gaps"`
	LastGap  time.Time `json:"lastGap"`
	// Whole is false while the full copy that new moments build on is being stored.
	Whole bool `json:"whole"`
	// Reason and Message describe the present failure; empty if there is none.
	Reason  string `json:"reason"`
	Message string `json:"message"`
}

// ParseProgress reads the answer of an archiver.
func ParseProgress(answer []byte) (Progress, error) {
	var p Progress
	if err := json.Unmarshal(answer, &p); err != nil {
		return Progress{}, fmt.Errorf("read the answer: %w", err)
	}
	if p.Reason != "" {
		p.Reason, p.Message = word(p.Reason), shortened(p.Message)
	}
	return p, nil
}

// ChangesWorld holds all facts for a decision about the archiver of a schedule.
type ChangesWorld struct {
	Now time.Time
	// Wanted says that the schedule has spec.changes.
	Wanted, Suspended bool
	// Reported says that the status names the archive.
	Reported bool
	// Asleep says that the cluster is hibernated.
	Asleep bool
	// Filling names a restore that has stopped the members, and may need the archiver's claim on the
	// node of the first member; empty if there is none.
	Filling string
	// Hindrance is why no archiver can be started or changed now; nil if one can. Useless says that
	// a running one has to stop, too: its cluster, keyspace or claim is gone, or it would keep
	// backups from their claim.
	Hindrance *Hindrance
	Useless   bool
	// ClaimMissing says that the destination's claim has to be made first.
	ClaimMissing bool
	// Exists says that the schedule has its Deployment. Differs says that this has to be applied.
	Exists, Differs bool
	// Stale says that the Deployment writes something other than the spec asks for: to another
	// destination, with other encryption or retention, or the changes of another cluster or keyspace.
	Stale bool
	// Ending says that the Deployment is being deleted. A finalizer may hold it for any time.
	Ending bool
	// Progress is the archiver's answer; nil if there is none. Then Trouble is why its pod does not
	// run or answer; nil while it starts.
	Progress *Progress
	Trouble  *Hindrance
}

// ChangesAction is the kind of a step for an archiver.
type ChangesAction string

const (
	// MakeClaim makes the destination's claim.
	MakeClaim ChangesAction = "MakeClaim"
	// ApplyArchiver makes or changes the Deployment, and StopArchiver deletes it.
	ApplyArchiver ChangesAction = "ApplyArchiver"
	StopArchiver  ChangesAction = "StopArchiver"
)

// ChangesState says whether new moments can be restored.
type ChangesState string

const (
	// ChangesOff means that nobody wants changes to be stored, and no archiver is left.
	ChangesOff ChangesState = ""
	// ChangesCurrent means that a moment of the last 30 seconds can be restored.
	ChangesCurrent ChangesState = "Current"
	// ChangesPaused means that the user has asked for something that stops the archiver.
	ChangesPaused ChangesState = "Paused"
	// ChangesWaiting means that no archiver has started, because its cluster or keyspace does not
	// serve yet. That is normal when they are created together, and their own status reports a problem.
	ChangesWaiting ChangesState = "Waiting"
	// ChangesStarting means that they are expected to become current soon.
	ChangesStarting ChangesState = "Starting"
	// ChangesHindered means that something is wrong.
	ChangesHindered ChangesState = "Hindered"
)

// ChangesVerdict is a state with one word for programs and one sentence for people.
type ChangesVerdict struct {
	State           ChangesState
	Reason, Message string
}

// NextOfChanges decides what happens to the archiver, and judges the archive. The action is empty when
// there is nothing to do.
//
// Invariant: a Deployment exists only while the status names the archive. So the controller need
// not look for one among schedules that never stored changes.
//
// Invariant: a stale archiver is either updated or stopped. A gap in the archive is reported, whereas
// plaintext that has reached the destination cannot be taken back.
func NextOfChanges(w ChangesWorld) (ChangesAction, ChangesVerdict) {
	if w.Ending && w.Progress != nil { // a Deployment that is being deleted rolls out nothing, so its pod may be stale
		return "", ChangesVerdict{ChangesHindered, "Terminating", "a finalizer holds the archiver's deleted Deployment, whose pod still runs with its earlier settings"}
	}
	if v, stops := w.stop(); stops {
		if w.Exists && !w.Ending {
			return StopArchiver, v
		}
		return "", v
	}
	starting := ChangesVerdict{ChangesStarting, "Starting", "the pod that stores changes starts"}
	switch {
	case w.Hindrance != nil: // a running archiver goes on with what it has
	case !w.Reported:
		return "", starting
	case w.ClaimMissing:
		return MakeClaim, starting
	case w.Differs:
		return ApplyArchiver, starting
	}
	return "", w.judge(starting)
}

// stop says why no archiver may run.
func (w *ChangesWorld) stop() (v ChangesVerdict, stops bool) {
	switch {
	case !w.Wanted && !w.Exists:
		return ChangesVerdict{}, true
	case !w.Wanted:
		return ChangesVerdict{ChangesPaused, "Stopping", "the schedule has no spec.changes any more"}, true
	case w.Suspended:
		return ChangesVerdict{ChangesPaused, "Suspended", "no changes are stored while the schedule is suspended"}, true
	case w.Asleep:
		return ChangesVerdict{ChangesPaused, "Hibernated", "no changes are stored while the cluster sleeps"}, true
	case w.Filling != "":
		return ChangesVerdict{ChangesPaused, "Restoring", fmt.Sprintf("restore %s has stopped the members, and may need the claim on another node", w.Filling)}, true
	case w.Useless:
		return hindered(w.Hindrance), true
	case w.Stale && w.Hindrance != nil:
		v = hindered(w.Hindrance)
		v.Message += "; the archiver is stopped, because its destination, encryption or retention differs from the spec"
		return v, true
	}
	return ChangesVerdict{}, false
}

// notServing are the hindrances that every cluster or keyspace causes while it starts.
var notServing = []string{"ClusterNotAvailable", "CertificatesMissing", "KeyspaceNotReady"}

// judge says whether changes are current, and otherwise names the most likely cause.
func (w *ChangesWorld) judge(starting ChangesVerdict) ChangesVerdict {
	const upToDate = "changes are stored at most 30 seconds after they are made"
	p, h := w.Progress, w.Hindrance
	current := p != nil && p.Whole && w.Now.Sub(p.Until) <= maxBehind
	switch {
	case current && h == nil:
		return ChangesVerdict{ChangesCurrent, "Current", upToDate}
	case current && h.Input: // only the user can fix this, and the pod would not survive a restart
		return ChangesVerdict{ChangesHindered, h.Reason, h.Message + "; the archiver still runs, but cannot be updated or restarted"}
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
		return ChangesVerdict{ChangesHindered, p.Reason, cmp.Or(p.Message, "changes cannot be stored")}
	case !p.Whole || p.Until.IsZero():
		return ChangesVerdict{ChangesStarting, "Copying", "a full copy is being stored; new moments can be restored once it is complete"}
	}
	return ChangesVerdict{ChangesHindered, "Behind", "the newest stored moment is " + p.Until.UTC().Format(time.RFC3339)}
}

func hindered(h *Hindrance) ChangesVerdict {
	return ChangesVerdict{ChangesHindered, h.Reason, h.Message}
}

// Into returns a status with this progress. Unless something is wrong, the archive advances every few
// seconds. The status then follows only once a minute, so that it is not written all the time.
func (p Progress) Into(s v1alpha1.ChangesStatus, state ChangesState) v1alpha1.ChangesStatus {
	if !p.LastGap.IsZero() { // an archiver that has just started may not have read the archive yet
		s.Gaps, s.LastGap = p.Gaps, inSeconds(p.LastGap)
	}
	recent := state != ChangesHindered && s.From != nil && s.Until != nil && p.Until.Sub(s.Until.Time).Abs() < reportEvery
	if p.Until.IsZero() || recent {
		return s
	}
	s.From, s.Until, s.Revision = nil, inSeconds(p.Until), p.Revision
	if !p.From.IsZero() { // rounded up, so that a restore can reach it
		s.From = inSeconds(p.From.Add(time.Second - 1))
	}
	return s
}

func inSeconds(t time.Time) *metav1.Time { return &metav1.Time{Time: t.Truncate(time.Second)} }
