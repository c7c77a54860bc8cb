package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// Survivor is the report of a member while there is no quorum.
type Survivor struct {
	Member MemberID
	// LogTerm and LogIndex are the last entry of its log. Every acknowledged entry is in the
	// logs of a majority, so among the members that are left, the one whose last entry is the
	// newest has the most of them. Its commit index says less, since it lags behind.
	LogTerm, LogIndex uint64
	Committed         uint64
	// OtherLogs has the last entry of each further Raft group, by the group's ID. It is nil if the
	// member is of an older version and does not tell. LogTerm and LogIndex are about group 1.
	OtherLogs map[int]LogEnd
}

// LogEnd is the last entry of a log.
type LogEnd struct{ Term, Index uint64 }

// Recovery is a recovery that is under way, as recorded at the survivor's claim.
type Recovery struct {
	Ordinal int
	// Word identifies the recovery; the survivor stores it with its data.
	Word string
}

// Candidate describes a member at the beginning of a recovery.
type Candidate struct {
	Ordinal int
	Answers bool
	Survivor
	// Finding is why the member is lost for certain, or cannot restart; empty if it may
	// come back.
	Finding string
}

// Candidates are all members that the cluster had, by ordinal.
func Candidates(w World) []Candidate {
	var out []Candidate
	for ordinal := range w.foundReplicas() {
		s, ok := w.Survivors[ordinal]
		c := Candidate{Ordinal: ordinal, Answers: ok, Survivor: s}
		switch {
		case !ok:
			c.Finding = dataFailure(w.Pods[ordinal], w.Volumes[ordinal])
		case w.claimDeleted(ordinal):
			c.Finding = ReasonVolumeDeleted
		}
		out = append(out, c)
	}
	return out
}

// DataLost tells whether the quorum is lost for good, because too many members have certainly
// lost their data.
func (w *World) DataLost() bool {
	all := Candidates(*w)
	return !w.ListKnown && len(all)-countLost(all) < majority(len(all))
}

// Remains says what is left of a cluster without a quorum.
type Remains struct {
	// Lost members have no data for certain. Silent ones do not answer, and may have them.
	Members, Lost, Silent int
	// Survivor is the ordinal that a recovery would begin anew from; -1 if none could begin.
	Survivor int
}

// Remains judges the members as a recovery would.
func (w *World) Remains() Remains {
	all := Candidates(*w)
	r := Remains{Members: len(all), Lost: countLost(all), Survivor: -1}
	r.Silent = r.Members - r.Lost - countAnswering(all)
	if best, _, ok := bestCandidate(all); ok && countAnswering(all) < majority(len(all)) {
		r.Survivor = best.Ordinal
	}
	return r
}

func countAnswering(all []Candidate) int {
	n := 0
	for _, c := range all {
		if c.Answers {
			n++
		}
	}
	return n
}

// countLost counts the members that cannot come back.
func countLost(all []Candidate) int {
	n := 0
	for _, c := range all {
		if !c.Answers && c.Finding != "" {
			n++
		}
	}
	return n
}

// RecoveryWord identifies a recovery from this member in its present state. Each
// recovery adds entries to the log, so no word is used twice.
func (s Survivor) RecoveryWord() string {
	return fmt.Sprintf("term-%d-index-%d", s.LogTerm, s.LogIndex)
}

// bestCandidate is the member to start the cluster anew from; ok is false if none
// answers. behind are the Raft groups of which other members have newer entries. If every
// member is behind in a group, the best one has the newest entries of group 1.
func bestCandidate(all []Candidate) (best Candidate, behind []int, ok bool) {
	able := slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool { return !c.Answers || c.Finding != "" })
	for _, c := range able {
		b := c.behind(able)
		better := cmp.Or(-cmp.Compare(min(len(b), 1), min(len(behind), 1)), c.log(1).compare(best.log(1)), cmp.Compare(c.Committed, best.Committed)) > 0
		if !ok || better {
			best, behind, ok = c, b, true
		}
	}
	return best, behind, ok
}

// log is where the member's log of a group ends.
func (s Survivor) log(group int) LogEnd {
	if group == 1 {
		return LogEnd{s.LogTerm, s.LogIndex}
	}
	return s.OtherLogs[group]
}

func (e LogEnd) compare(o LogEnd) int {
	return cmp.Or(cmp.Compare(e.Term, o.Term), cmp.Compare(e.Index, o.Index))
}

// behind returns the groups of which another candidate has newer entries, in order. Members of older versions are
// only compared in group 1, see silentMembers.
func (s Survivor) behind(all []Candidate) []int {
	behind := map[int]bool{}
	for _, o := range all {
		for _, group := range append(slices.Collect(maps.Keys(o.OtherLogs)), 1) {
			if group != 1 && s.OtherLogs == nil {
				continue
			}
			if s.log(group).compare(o.log(group)) < 0 {
				behind[group] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(behind))
}

// silentMembers returns the ordinals of those candidates that do not tell what they have of further Raft groups,
// although there are such groups.
func silentMembers(all []Candidate) (silent []int) {
	areGroups := false
	for _, c := range all {
		areGroups = areGroups || len(c.OtherLogs) > 0
		if c.Answers && c.Finding == "" && c.OtherLogs == nil {
			silent = append(silent, c.Ordinal)
		}
	}
	if !areGroups {
		return nil
	}
	return silent
}

// beginRecovery decides whether the cluster may start anew from the members that are left.
// This loses writes that only the lost members had, so the user has to allow it: now for
// this cluster, or in the spec for the case that too many members are lost for certain.
// Members that merely do not answer may be alive where the operator does not see them.
// Then there would be two clusters.
func (w *World) beginRecovery() *Decision {
	all := Candidates(*w)
	members, answer, lost := len(all), countAnswering(all), countLost(all)
	switch {
	case answer >= majority(members), !w.RecoveryAllowed && !w.DataLost():
		return nil
	case members == 1:
		return nil
	}
	survivor, behind, ok := bestCandidate(all)
	if !ok {
		return w.waitSinceReported(findQuorum, -1, 0, ReasonQuorumLost,
			"%d of %d members are lost and none of the others answers: there is nothing to begin anew from; restore a backup", lost, members)
	}
	what := fmt.Sprintf("member %d is the best of the %d that answer, out of %d members: its log ends with term %d, index %d",
		survivor.Ordinal, answer, members, survivor.LogTerm, survivor.LogIndex)
	if len(behind) > 0 {
		what += fmt.Sprintf("; but others have newer writes of the Raft groups %v, which would be lost", behind)
	}
	silent := silentMembers(all)
	if len(silent) > 0 {
		what += fmt.Sprintf("; but the members %v are of an older version and do not tell what they have of other Raft groups", silent)
	}
	// If no member has the newest writes of all groups for certain, a person has to choose.
	if !w.RecoveryAllowed && (!w.Spec.Repair.RecoverQuorum || len(behind)+len(silent) > 0) {
		return w.waitSinceReported(findQuorum, -1, 0, ReasonQuorumLost,
			"the data of %d of %d members are gone, so no quorum can come back; %s; to begin anew from it, set the cluster's "+
				"annotation %s to %s, or restore a backup",
			lost, members, what, v1alpha1.AnnotationRecoverQuorum, w.NextPermission)
	}
	grace := w.Limits.LostGrace
	if w.RecoveryAllowed {
		grace = w.Limits.RepairGrace
	}
	if until := w.waitBegan(recovering, -1, ReasonQuorumLost).Add(w.grace(grace)); w.Now.Before(until) {
		return wait(recovering, -1, until, ReasonQuorumLost, "%s; the cluster begins anew from it if that does not change", what)
	}
	s := step(MarkSurvivor, survivor.Ordinal)
	s.Member = survivor.Member
	return act(recovering, survivor.Ordinal, s, ReasonQuorumLost, "%s; the cluster begins anew from it", what)
}

// usedPermission says why the user's permission has no effect; empty if there is none.
func (w *World) usedPermission() string {
	if !w.PermissionUsed {
		return ""
	}
	return fmt.Sprintf("; the value of the annotation %s was used before: to begin anew from those that answer, set it to %s", v1alpha1.AnnotationRecoverQuorum, w.NextPermission)
}

// quorumRecovery continues a recovery that has begun. First all pods stop, so that no
// member of the old cluster runs while the new one is made. Then the survivor's settings
// tell it to forget the others, and its pod starts. Its data record the removal of the
// others for good. Once it serves, the other ordinals have no member, and get new members
// on new volumes.
//
// The recovery ends early if the old quorum comes back to stay.
func quorumRecovery(w *World) *Decision {
	if w.Recovery == nil {
		return w.dropConfirmation()
	}
	ordinal := w.Recovery.Ordinal
	end := step(EndRecovery, ordinal)
	switch {
	case w.ListKnown && w.quorumStays():
		return act(recovering, ordinal, end, "QuorumServes", "a quorum serves; the recovery is over")
	case w.Volumes[ordinal].Terminating || dataFailure(w.Pods[ordinal], w.Volumes[ordinal]) != "":
		return act(recovering, ordinal, end, "SurvivorLost", "the data of member %d are lost, too; another member is chosen to begin anew from", ordinal)
	case w.SpecError != "":
		return invalidSpec(w)
	case w.SettingsRecovery == w.Recovery.Word:
		return w.startSurvivor(ordinal)
	}
	if d := w.stopAllPods(recovering, ReasonQuorumLost, "before the cluster begins anew"); d != nil {
		return d
	}
	return act(recovering, ordinal, step(WriteSettings, -1), "PodsGone", "every pod has stopped; the settings tell member %d to begin anew", ordinal)
}

// quorumStays says that a majority of the voters answers and keeps its data. A member
// whose claim was deleted loses its data when its pod ends, and the recovery may be ending
// that pod right now.
func (w *World) quorumStays() bool {
	voters, stay := 0, 0
	for _, m := range w.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.Answers && !(w.claimDeleted(m.Ordinal) && w.Pods[m.Ordinal].Terminating) {
			stay++
		}
	}
	return stay >= majority(voters)
}

// dropConfirmation removes the permission once nothing needs it any more.
func (w *World) dropConfirmation() *Decision {
	if !w.RecoveryAllowed || !w.ListKnown {
		return nil
	}
	return act(recovering, -1, step(DropConfirmation, -1), "QuorumServes", "a quorum serves; the permission to begin anew is taken away")
}

// stopAllPods stops all pods. Nobody can confirm the end of a pod whose node does
// not respond. It is deleted by force: either the loss is certain, or the user has
// allowed it.
func (w *World) stopAllPods(op v1alpha1.OperationType, reason, before string) *Decision {
	if w.StatefulSet != nil && w.StatefulSet.Replicas > 0 {
		return act(op, -1, applySet(0), reason, "every pod stops %s", before)
	}
	ordinals := sorted(w.Pods)
	for _, ordinal := range ordinals {
		p := w.Pods[ordinal]
		switch {
		case p.NodeGone || p.Terminating && p.NodeDown:
			return act(op, ordinal, step(ForceDeletePod, ordinal), ReasonNodeLost, "the node of pod %d is lost; the pod is deleted by force", ordinal)
		case !p.Terminating && w.StatefulSet == nil:
			return act(op, ordinal, step(DeletePod, ordinal), reason, "pod %d stops %s", ordinal, before)
		}
	}
	if len(ordinals) == 0 {
		return nil
	}
	return w.waitSinceReported(op, ordinals[0], w.Limits.ObjectTimeout, "PodTerminating", "pod %d is being deleted", ordinals[0])
}

// startSurvivor starts the survivor and waits for it. If its pod runs for a while
// and does not serve, it may have started before it could see its settings.
func (w *World) startSurvivor(ordinal int) *Decision {
	if w.StatefulSet == nil || w.StatefulSet.Replicas != ordinal+1 {
		return act(recovering, ordinal, applySet(ordinal+1), "SettingsWritten", "the cluster begins anew from member %d", ordinal)
	}
	p, ok := w.Pods[ordinal]
	_, answers := w.Survivors[ordinal]
	switch {
	case !ok:
		return w.waitSinceReported(recovering, ordinal, w.Limits.ObjectTimeout, "PodMissing", "the StatefulSet controller has not made pod %d yet", ordinal)
	case answers && !p.Terminating && w.Now.After(p.ReadyChangedAt.Add(w.Limits.StaleSettings)):
		return act(recovering, ordinal, step(DeletePod, ordinal), "NotForced", "member %d does not serve, since it started without its new settings; it is restarted", ordinal)
	}
	return wait(recovering, ordinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting, "the cluster begins anew from member %d%s", ordinal, p.because())
}

// grace is the spec's grace period, or the given one if the spec has none.
func (w *World) grace(otherwise time.Duration) time.Duration {
	if g := w.Spec.Repair.Grace; g > 0 {
		return g
	}
	return otherwise
}
