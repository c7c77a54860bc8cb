package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// SurvivorRaftState is the Raft state that a member reports while the cluster has no quorum.
type Survivor struct {
	Member MemberID
	// LastLogTerm and LastLogIndex identify the last entry in the member's Raft log. Every acknowledged entry
	// is in the logs of a majority, so the surviving member with the most up-to-date log has the most
	// acknowledged entries. The commit index is a weaker signal, because it lags behind.
	LogTerm, LogIndex uint64
	CommitIndex       uint64
	// LastEntryByGroupID holds the last log entry of each additional Raft group, by group ID; LastLogTerm and
	// LastLogIndex describe group 1. LastEntryByGroupID is nil if the member runs an older version that does
	// not report it.
	OtherLogs map[int]LogEnd
}

// RaftLogPosition identifies the last entry of a Raft log.
type LogEnd struct{ Term, Index uint64 }

// QuorumRecovery is a quorum recovery in progress, as recorded on the survivor's PVC.
type Recovery struct {
	Ordinal int
	// ID identifies the recovery. The survivor persists it with its data.
	ID string
}

// RecoveryCandidate describes a member at the start of a quorum recovery.
type Candidate struct {
	Ordinal    int
	Responsive bool
	Survivor
	// MemberLostReason is the reason why the member is permanently lost or cannot restart, or empty if it may
	// come back.
	LossReason string
}

// RecoveryCandidates returns every member that the cluster had, ordered by ordinal.
func Candidates(w State) []Candidate {
	var out []Candidate
	for ordinal := range w.inferredReplicas() {
		s, ok := w.Survivors[ordinal]
		c := Candidate{Ordinal: ordinal, Responsive: ok, Survivor: s}
		switch {
		case !ok:
			c.LossReason = dataFailure(w.Pods[ordinal], w.Volumes[ordinal])
		case w.pvcDeleted(ordinal):
			c.LossReason = ReasonVolumeDeleted
		}
		out = append(out, c)
	}
	return out
}

// DataLost reports whether quorum is permanently lost, because too many members are known to have lost their
// data.
func (w *State) DataLost() bool {
	all := Candidates(*w)
	return !w.MembershipKnown && len(all)-countLost(all) < majority(len(all))
}

// QuorumLoss summarizes the state of the members of a cluster that has no quorum.
type QuorumLoss struct {
	// MemberCount is the total. LostMemberCount counts the members known to have no data, and
	// UnresponsiveMemberCount those that may still have theirs.
	Members, Lost, Unresponsive int
	// SurvivorOrdinal is the ordinal that a recovery would force a new cluster from, or -1 if no recovery is
	// possible.
	Survivor int
}

// AssessQuorumLoss classifies the members the same way a quorum recovery would.
func (w *State) AssessQuorumLoss() QuorumLoss {
	all := Candidates(*w)
	r := QuorumLoss{Members: len(all), Lost: countLost(all), Survivor: -1}
	r.Unresponsive = r.Members - r.Lost - countResponsive(all)
	if best, _, ok := bestCandidate(all); ok && countResponsive(all) < majority(len(all)) {
		r.Survivor = best.Ordinal
	}
	return r
}

func countResponsive(all []Candidate) int {
	n := 0
	for _, c := range all {
		if c.Responsive {
			n++
		}
	}
	return n
}

// countLostMembers returns the number of members that cannot come back.
func countLost(all []Candidate) int {
	n := 0
	for _, c := range all {
		if !c.Responsive && c.LossReason != "" {
			n++
		}
	}
	return n
}

// RecoveryID returns the ID of a recovery from this member in its current state. Every recovery appends
// entries to the log, so no ID is used twice.
func (s Survivor) RecoveryID() string {
	return fmt.Sprintf("term-%d-index-%d", s.LogTerm, s.LogIndex)
}

// bestRecoveryCandidate returns the member to force a new cluster from, and the Raft groups in which other
// members have newer entries. If every member is behind in some group, it picks the one with the most
// up-to-date log in group 1. ok is false if no member responds.
func bestCandidate(all []Candidate) (best Candidate, behind []int, ok bool) {
	eligible := slices.DeleteFunc(slices.Clone(all), func(c Candidate) bool { return !c.Responsive || c.LossReason != "" })
	for _, c := range eligible {
		b := c.laggingGroups(eligible)
		better := cmp.Or(-cmp.Compare(min(len(b), 1), min(len(behind), 1)), c.logEnd(1).compare(best.logEnd(1)), cmp.Compare(c.CommitIndex, best.CommitIndex)) > 0
		if !ok || better {
			best, behind, ok = c, b, true
		}
	}
	return best, behind, ok
}

// lastLogPosition returns the last entry of the member's log for a Raft group.
func (s Survivor) logEnd(group int) LogEnd {
	if group == 1 {
		return LogEnd{s.LogTerm, s.LogIndex}
	}
	return s.OtherLogs[group]
}

func (e LogEnd) compare(o LogEnd) int {
	return cmp.Or(cmp.Compare(e.Term, o.Term), cmp.Compare(e.Index, o.Index))
}

// laggingGroupIDs returns the sorted IDs of the Raft groups in which another candidate has newer entries.
// Members that run an older version are compared only in group 1; see membersNotReportingGroupLogs.
func (s Survivor) laggingGroups(all []Candidate) []int {
	behind := map[int]bool{}
	for _, o := range all {
		for _, group := range append(slices.Collect(maps.Keys(o.OtherLogs)), 1) {
			if group != 1 && s.OtherLogs == nil {
				continue
			}
			if s.logEnd(group).compare(o.logEnd(group)) < 0 {
				behind[group] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(behind))
}

// membersNotReportingGroupLogs returns the ordinals of the candidates that do not report their logs for
// additional Raft groups, or nil if the cluster has no such groups.
func membersWithoutGroupLogs(all []Candidate) (unreported []int) {
	hasOtherGroups := false
	for _, c := range all {
		hasOtherGroups = hasOtherGroups || len(c.OtherLogs) > 0
		if c.Responsive && c.LossReason == "" && c.OtherLogs == nil {
			unreported = append(unreported, c.Ordinal)
		}
	}
	if !hasOtherGroups {
		return nil
	}
	return unreported
}

// beginQuorumRecovery decides whether to force a new cluster from a surviving member. Doing so loses the
// writes that only the lost members had, so the user must approve it: either once with an annotation, or in
// the spec for the case that too many members are known to be lost. The spec does not cover members that are
// only unresponsive. They may be running where the operator cannot reach them, which would cause a split
// brain.
func (w *State) beginRecovery() *Decision {
	all := Candidates(*w)
	members, responsive, lost := len(all), countResponsive(all), countLost(all)
	switch {
	case responsive >= majority(members), !w.RecoveryApproved && !w.DataLost():
		return nil
	case members == 1:
		return nil
	}
	survivor, behind, ok := bestCandidate(all)
	if !ok {
		return w.waitWithTimeout(opAwaitQuorum, -1, 0, ReasonQuorumLost,
			"%d of %d members are lost and none of the others responds, so there is no member to recover from; restore a backup", lost, members)
	}
	summary := fmt.Sprintf("member %d is the most up-to-date of the %d responding members (%d in total), with its log ending at term %d, index %d",
		survivor.Ordinal, responsive, members, survivor.LogTerm, survivor.LogIndex)
	if len(behind) > 0 {
		summary += fmt.Sprintf("; however, other members have newer writes in Raft groups %v, which would be lost", behind)
	}
	unreported := membersWithoutGroupLogs(all)
	if len(unreported) > 0 {
		summary += fmt.Sprintf("; however, members %v run an older version and do not report their logs for other Raft groups", unreported)
	}
	// If no member is known to have the newest writes of every group, the user has to decide.
	if !w.RecoveryApproved && (!w.Spec.Repair.RecoverQuorum || len(behind)+len(unreported) > 0) {
		return w.waitWithTimeout(opAwaitQuorum, -1, 0, ReasonQuorumLost,
			"quorum is permanently lost because %d of %d members have lost their data; %s; to force a new cluster from it, set the "+
				"cluster's annotation %s to %s, or restore a backup",
			lost, members, summary, v1alpha1.AnnotationRecoverQuorum, w.NextApproval)
	}
	grace := w.Limits.LostGrace
	if w.RecoveryApproved {
		grace = w.Limits.RepairGrace
	}
	if until := w.waitStart(opRecover, -1, ReasonQuorumLost).Add(w.gracePeriod(grace)); w.Now.Before(until) {
		return wait(opRecover, -1, until, ReasonQuorumLost, "%s; a new cluster will be forced from it unless quorum returns", summary)
	}
	s := step(MarkSurvivor, survivor.Ordinal)
	s.Member = survivor.Member
	return act(opRecover, survivor.Ordinal, s, ReasonQuorumLost, "%s; forcing a new cluster from it", summary)
}

// usedApprovalMessageSuffix returns a message suffix that explains why the user's approval has no effect, or
// "" if no used approval is set.
func (w *State) usedApprovalSuffix() string {
	if !w.ApprovalUsed {
		return ""
	}
	return fmt.Sprintf("; the value of the annotation %s was already used: to force a new cluster from the responding members, set it to %s", v1alpha1.AnnotationRecoverQuorum, w.NextApproval)
}

// planQuorumRecovery continues a recovery that has started. It first stops all pods, so that no member of the
// old cluster runs while the new one is formed. It then configures the survivor to force a new cluster and
// starts its pod. The survivor permanently records the removal of the other members. Once it serves, the
// other ordinals have no member and get new members on new volumes.
//
// The recovery ends early if the old quorum returns and is stable.
func quorumRecovery(w *State) *Decision {
	if w.Recovery == nil {
		return w.dropApproval()
	}
	ordinal := w.Recovery.Ordinal
	end := step(EndRecovery, ordinal)
	switch {
	case w.MembershipKnown && w.quorumIsStable():
		return act(opRecover, ordinal, end, "QuorumServes", "quorum is available; the recovery is complete")
	case w.Volumes[ordinal].Terminating || dataFailure(w.Pods[ordinal], w.Volumes[ordinal]) != "":
		return act(opRecover, ordinal, end, "SurvivorLost", "member %d has also lost its data; choosing another member to recover from", ordinal)
	case w.SpecError != "":
		return invalidSpec(w)
	case w.ConfiguredRecoveryID == w.Recovery.ID:
		return w.startSurvivor(ordinal)
	}
	if d := w.stopAllPods(opRecover, ReasonQuorumLost, "before forcing a new cluster"); d != nil {
		return d
	}
	return act(opRecover, ordinal, step(WriteSettings, -1), "PodsGone", "all pods have stopped; configuring member %d to force a new cluster", ordinal)
}

// quorumIsStable reports whether a majority of the voters responds and will keep its data. A member whose PVC
// was deleted loses its data when its pod terminates, and the recovery may be terminating that pod right now.
func (w *State) quorumIsStable() bool {
	voters, stable := 0, 0
	for _, m := range w.Members {
		if m.Learner {
			continue
		}
		voters++
		if m.Responsive && !(w.pvcDeleted(m.Ordinal) && w.Pods[m.Ordinal].Terminating) {
			stable++
		}
	}
	return stable >= majority(voters)
}

// removeRecoveryApproval removes the user's recovery approval once it is no longer needed.
func (w *State) dropApproval() *Decision {
	if !w.RecoveryApproved || !w.MembershipKnown {
		return nil
	}
	return act(opRecover, -1, step(DropConfirmation, -1), "QuorumServes", "quorum is available; removing the annotation that "+
		"approves forcing a new cluster")
}

// stopAllPods stops all pods. A pod on an unreachable node is force-deleted, because its termination cannot
// be confirmed. That is acceptable here: either the loss is certain or the user has approved it.
func (w *State) stopAllPods(op v1alpha1.OperationType, reason, purpose string) *Decision {
	if w.StatefulSet != nil && w.StatefulSet.Replicas > 0 {
		return act(op, -1, applyStatefulSetStep(0), reason, "stopping all pods %s", purpose)
	}
	ordinals := sortedOrdinals(w.Pods)
	for _, ordinal := range ordinals {
		p := w.Pods[ordinal]
		switch {
		case p.NodeGone || p.Terminating && p.NodeDown:
			return act(op, ordinal, step(ForceDeletePod, ordinal), ReasonNodeLost, "force-deleting pod %d because its node is lost", ordinal)
		case !p.Terminating && w.StatefulSet == nil:
			return act(op, ordinal, step(DeletePod, ordinal), reason, "stopping pod %d %s", ordinal, purpose)
		}
	}
	if len(ordinals) == 0 {
		return nil
	}
	return w.waitWithTimeout(op, ordinals[0], w.Limits.ObjectTimeout, "PodTerminating", "waiting for pod %d to terminate", ordinals[0])
}

// startSurvivingMember starts the survivor and waits for it to serve. If the pod runs for a while without
// serving, it is restarted, because it may have started with a stale ConfigMap.
func (w *State) startSurvivor(ordinal int) *Decision {
	if w.StatefulSet == nil || w.StatefulSet.Replicas != ordinal+1 {
		return act(opRecover, ordinal, applyStatefulSetStep(ordinal+1), "SettingsWritten", "forcing a new cluster from member %d", ordinal)
	}
	p, ok := w.Pods[ordinal]
	_, responsive := w.Survivors[ordinal]
	switch {
	case !ok:
		return w.waitWithTimeout(opRecover, ordinal, w.Limits.ObjectTimeout, "PodMissing", "waiting for the StatefulSet controller to create pod %d", ordinal)
	case responsive && !p.Terminating && w.Now.After(p.ReadyChangedAt.Add(w.Limits.ConfigMapSyncDelay)):
		return act(opRecover, ordinal, step(DeletePod, ordinal), "NotForced", "restarting member %d, which is not serving because "+
			"it started with a stale configuration", ordinal)
	}
	return wait(opRecover, ordinal, p.CreatedAt.Add(w.Limits.StartTimeout), ReasonMemberStarting, "forcing a new cluster from member %d%s", ordinal, p.statusSuffix())
}

// repairGracePeriodOr returns the grace period from the spec, or fallback if the spec sets none.
func (w *State) gracePeriod(fallback time.Duration) time.Duration {
	if g := w.Spec.Repair.Grace; g > 0 {
		return g
	}
	return fallback
}
