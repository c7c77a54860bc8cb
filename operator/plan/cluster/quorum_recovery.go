package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

// SurvivorRaftState is the Raft state that a surviving member reports while the cluster has no quorum.
type SurvivorRaftState struct {
	MemberID MemberID
	// LastLogTerm and LastLogIndex identify the last entry in the member's Raft log. Every acknowledged entry
	// is in the logs of a majority, so the surviving member with the most up-to-date log has the most
	// acknowledged entries. The commit index is a weaker signal, because it lags behind.
	LastLogTerm, LastLogIndex uint64
	CommitIndex               uint64
	// LastEntryByGroupID holds the last log entry of each additional Raft group, by group ID; LastLogTerm and
	// LastLogIndex describe group 1. LastEntryByGroupID is nil if the member runs an older version that does
	// not report it.
	LastEntryByGroupID map[int]RaftLogPosition
}

// RaftLogPosition identifies the last entry of a Raft log.
type RaftLogPosition struct{ Term, Index uint64 }

// QuorumRecovery is a quorum recovery in progress. It is recorded on the PVC of the survivor, the member from
// whose data a new cluster is forced.
type QuorumRecovery struct {
	SurvivorOrdinal int
	// ID identifies the recovery. The surviving member stores it with its data, so that it forces a new
	// cluster only once.
	ID string
}

// RecoveryCandidate is a member that a quorum recovery could force a new cluster from, with its observed
// state.
type RecoveryCandidate struct {
	Ordinal    int
	Responsive bool
	SurvivorRaftState
	// MemberLostReason explains why the member is permanently lost or cannot restart. It is empty if the
	// member may come back.
	MemberLostReason string
}

// RecoveryCandidates returns one candidate for each member that the cluster had before it lost quorum, sorted
// by ordinal.
func RecoveryCandidates(w State) []RecoveryCandidate {
	var out []RecoveryCandidate
	for ordinal := range w.inferredReplicas() {
		s, ok := w.SurvivorsByOrdinal[ordinal]
		c := RecoveryCandidate{Ordinal: ordinal, Responsive: ok, SurvivorRaftState: s}
		switch {
		case !ok:
			c.MemberLostReason = dataFailureReason(w.PodsByOrdinal[ordinal], w.VolumesByOrdinal[ordinal])
		case w.pvcDeleted(ordinal):
			c.MemberLostReason = v1alpha1.ReasonVolumeDeleted
		}
		out = append(out, c)
	}
	return out
}

// DataLost reports whether quorum is permanently lost, because too many members are known to have lost their
// data.
func (w *State) DataLost() bool {
	all := RecoveryCandidates(*w)
	return !w.MembershipKnown && len(all)-countLostMembers(all) < quorumSize(len(all))
}

// QuorumLoss summarizes the state of the members of a cluster that has no quorum.
type QuorumLoss struct {
	// MemberCount is the total number of members. LostMemberCount counts the members known to have lost their
	// data. UnresponsiveMemberCount counts the members that do not respond but may still have their data.
	MemberCount, LostMemberCount, UnresponsiveMemberCount int
	// SurvivorOrdinal is the ordinal that a recovery would force a new cluster from, or -1 if no recovery is
	// possible.
	SurvivorOrdinal int
}

// AssessQuorumLoss counts the lost and the unresponsive members of a cluster without quorum, and determines
// which member a quorum recovery would start from.
func (w *State) AssessQuorumLoss() QuorumLoss {
	all := RecoveryCandidates(*w)
	r := QuorumLoss{MemberCount: len(all), LostMemberCount: countLostMembers(all), SurvivorOrdinal: -1}
	r.UnresponsiveMemberCount = r.MemberCount - r.LostMemberCount - countResponsiveMembers(all)
	if best, _, ok := bestRecoveryCandidate(all); ok && countResponsiveMembers(all) < quorumSize(len(all)) {
		r.SurvivorOrdinal = best.Ordinal
	}
	return r
}

func countResponsiveMembers(all []RecoveryCandidate) int {
	n := 0
	for _, c := range all {
		if c.Responsive {
			n++
		}
	}
	return n
}

// countLostMembers returns the number of members that cannot come back.
func countLostMembers(all []RecoveryCandidate) int {
	n := 0
	for _, c := range all {
		if !c.Responsive && c.MemberLostReason != "" {
			n++
		}
	}
	return n
}

// RecoveryID returns the ID for a quorum recovery from this member, derived from its last Raft log entry.
// Every recovery appends entries to the log, so no ID is used twice.
func (s SurvivorRaftState) RecoveryID() string {
	return fmt.Sprintf("term-%d-index-%d", s.LastLogTerm, s.LastLogIndex)
}

// bestRecoveryCandidate returns the member to force a new cluster from, and the Raft groups in which other
// members have newer entries. If every member is behind in some group, it picks the one with the most
// up-to-date log in group 1. ok is false if no member responds.
func bestRecoveryCandidate(all []RecoveryCandidate) (best RecoveryCandidate, behind []int, ok bool) {
	eligible := slices.DeleteFunc(slices.Clone(all), func(c RecoveryCandidate) bool { return !c.Responsive || c.MemberLostReason != "" })
	for _, c := range eligible {
		b := c.laggingGroupIDs(eligible)
		better := cmp.Or(-cmp.Compare(min(len(b), 1), min(len(behind), 1)),
			c.lastLogPosition(1).compare(best.lastLogPosition(1)), cmp.Compare(c.CommitIndex, best.CommitIndex)) > 0
		if !ok || better {
			best = c
			behind = b
			ok = true
		}
	}
	return best, behind, ok
}

// lastLogPosition returns the last entry of the member's log for a Raft group.
func (s SurvivorRaftState) lastLogPosition(group int) RaftLogPosition {
	if group == 1 {
		return RaftLogPosition{s.LastLogTerm, s.LastLogIndex}
	}
	return s.LastEntryByGroupID[group]
}

func (e RaftLogPosition) compare(o RaftLogPosition) int {
	return cmp.Or(cmp.Compare(e.Term, o.Term), cmp.Compare(e.Index, o.Index))
}

// laggingGroupIDs returns the sorted IDs of the Raft groups in which another candidate has newer entries.
// Members that run an older version are compared only in group 1; see membersWithoutPerGroupLogInfo.
func (s SurvivorRaftState) laggingGroupIDs(all []RecoveryCandidate) []int {
	behind := map[int]bool{}
	for _, o := range all {
		for _, group := range append(slices.Collect(maps.Keys(o.LastEntryByGroupID)), 1) {
			if group != 1 && s.LastEntryByGroupID == nil {
				continue
			}
			if s.lastLogPosition(group).compare(o.lastLogPosition(group)) < 0 {
				behind[group] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(behind))
}

// membersWithoutPerGroupLogInfo returns the ordinals of the surviving members that run an older version and
// report their log position only for Raft group 1. It returns nil if the cluster has only one group.
func membersWithoutPerGroupLogInfo(all []RecoveryCandidate) (unreported []int) {
	hasOtherGroups := false
	for _, c := range all {
		hasOtherGroups = hasOtherGroups || len(c.LastEntryByGroupID) > 0
		if c.Responsive && c.MemberLostReason == "" && c.LastEntryByGroupID == nil {
			unreported = append(unreported, c.Ordinal)
		}
	}
	if !hasOtherGroups {
		return nil
	}
	return unreported
}

// beginQuorumRecovery decides whether to force a new cluster from a surviving member. Doing so loses the
// writes that only the lost members had, so the user must approve it. An annotation approves one recovery.
// The spec can approve recoveries in advance, but only for the case that too many members are known to have
// lost their data. Members that are only unresponsive may still be running where the operator cannot reach
// them, so forcing a new cluster could cause a split brain.
func (w *State) beginQuorumRecovery() *Decision {
	all := RecoveryCandidates(*w)
	members := len(all)
	responsive := countResponsiveMembers(all)
	lost := countLostMembers(all)
	switch {
	case responsive >= quorumSize(members), !w.QuorumRecoveryApproved && !w.DataLost():
		return nil
	case members == 1:
		return nil
	}
	survivor, behind, ok := bestRecoveryCandidate(all)
	if !ok {
		return w.waitWithTimeout(opAwaitQuorum, -1, 0, v1alpha1.ReasonQuorumLost,
			"%d of %d members are lost and none of the others responds, so there is no member to recover from; restore a backup",
			lost, members)
	}
	summary := fmt.Sprintf(
		"member %d is the most up-to-date of the %d responding members (%d in total), with its log ending at term %d, index %d",
		survivor.Ordinal, responsive, members, survivor.LastLogTerm, survivor.LastLogIndex)
	if len(behind) > 0 {
		summary += fmt.Sprintf("; however, other members have newer writes in Raft groups %v, which would be lost", behind)
	}
	unreported := membersWithoutPerGroupLogInfo(all)
	if len(unreported) > 0 {
		summary += fmt.Sprintf("; however, members %v run an older version and do not report their logs for other Raft groups", unreported)
	}
	// Even with automatic quorum recovery enabled, require the user's approval unless one surviving member is
	// known to have the newest writes of every Raft group.
	needsApproval := !w.Spec.Repair.AutoRecoverQuorum || len(behind)+len(unreported) > 0
	if needsApproval && !w.QuorumRecoveryApproved {
		return w.waitWithTimeout(opAwaitQuorum, -1, 0, v1alpha1.ReasonQuorumLost,
			"quorum is permanently lost because %d of %d members have lost their data; %s; to force a new cluster from it, set the "+
				"cluster's annotation %s to %s, or restore a backup",
			lost, members, summary, v1alpha1.AnnotationRecoverQuorum, w.NextRecoveryApprovalValue)
	}
	grace := w.Limits.NodeOrQuorumLossGracePeriod
	if w.QuorumRecoveryApproved {
		grace = w.Limits.RepairGracePeriod
	}
	if until := w.waitStartTime(opRecoverQuorum, -1, v1alpha1.ReasonQuorumLost).
		Add(w.repairGracePeriodOrDefault(grace)); w.Now.Before(until) {
		return waitDecision(opRecoverQuorum, -1, until, v1alpha1.ReasonQuorumLost,
			"%s; a new cluster will be forced from it unless quorum returns", summary)
	}
	s := newStep(StartQuorumRecovery, survivor.Ordinal)
	s.MemberID = survivor.MemberID
	return stepDecision(opRecoverQuorum, survivor.Ordinal, s, v1alpha1.ReasonQuorumLost, "%s; forcing a new cluster from it", summary)
}

// staleRecoveryApprovalHint returns a suffix for a status message if the value of the recover-quorum
// annotation was already used for an earlier recovery, and "" otherwise. The suffix tells the user which
// value to set instead.
func (w *State) staleRecoveryApprovalHint() string {
	if !w.QuorumRecoveryApprovalUsed {
		return ""
	}
	return fmt.Sprintf(
		"; the value of the annotation %s was already used: to force a new cluster from the responding members, set it to %s",
		v1alpha1.AnnotationRecoverQuorum, w.NextRecoveryApprovalValue)
}

// planQuorumRecovery continues a quorum recovery that has started. It first stops all pods, so that no member
// of the old cluster runs while the new one is formed. It then configures the chosen surviving member to
// force a new cluster, and starts its pod. That member permanently removes the others from the membership.
// Once it serves, new members with empty volumes are added at the other ordinals.
//
// The recovery ends early if the old quorum returns and is stable.
func planQuorumRecovery(w *State) *Decision {
	if w.ActiveRecovery == nil {
		return w.removeRecoveryApproval()
	}
	ordinal := w.ActiveRecovery.SurvivorOrdinal
	end := newStep(EndQuorumRecovery, ordinal)
	switch {
	case w.MembershipKnown && w.quorumIsStable():
		return stepDecision(opRecoverQuorum, ordinal, end, v1alpha1.ReasonQuorumAvailable, "quorum is available; the recovery is complete")
	case w.VolumesByOrdinal[ordinal].Terminating || dataFailureReason(w.PodsByOrdinal[ordinal], w.VolumesByOrdinal[ordinal]) != "":
		return stepDecision(opRecoverQuorum, ordinal, end, v1alpha1.ReasonSurvivorLost,
			"member %d has also lost its data; choosing another member to recover from", ordinal)
	case w.SpecError != "":
		return haltIfSpecInvalid(w)
	case w.RecoveryIDInConfigMap == w.ActiveRecovery.ID:
		return w.startSurvivingMember(ordinal)
	}
	if d := w.stopAllPods(opRecoverQuorum, v1alpha1.ReasonQuorumLost, "before forcing a new cluster"); d != nil {
		return d
	}
	return stepDecision(opRecoverQuorum, ordinal, newStep(ApplyMemberConfigMap, -1), v1alpha1.ReasonPodsStopped,
		"all pods have stopped; configuring member %d to force a new cluster", ordinal)
}

// quorumIsStable reports whether a majority of the voters is responding. A voter is not counted if its PVC is
// deleted and its pod is terminating, because it is about to lose its data.
func (w *State) quorumIsStable() bool {
	voters, stable := 0, 0
	for _, m := range w.Members {
		if m.IsLearner {
			continue
		}
		voters++
		if m.Responsive && !(w.pvcDeleted(m.Ordinal) && w.PodsByOrdinal[m.Ordinal].Terminating) {
			stable++
		}
	}
	return stable >= quorumSize(voters)
}

// removeRecoveryApproval removes the annotation with which the user approved a quorum recovery, once the
// cluster has quorum again.
func (w *State) removeRecoveryApproval() *Decision {
	if !w.QuorumRecoveryApproved || !w.MembershipKnown {
		return nil
	}
	return stepDecision(opRecoverQuorum, -1, newStep(RemoveRecoveryApproval, -1), v1alpha1.ReasonQuorumAvailable,
		"quorum is available; removing the annotation that "+
			"approves forcing a new cluster")
}

// stopAllPods returns the next step in stopping all pods, or nil once they are gone. A pod on an unreachable
// node is force-deleted, because its termination cannot be confirmed. That is acceptable here: either the
// cluster's data is certainly lost, or the user has requested the recovery or restore.
func (w *State) stopAllPods(op v1alpha1.OperationType, reason, purpose string) *Decision {
	if w.StatefulSet != nil && w.StatefulSet.Replicas > 0 {
		return stepDecision(op, -1, w.applyStatefulSetStep(0), reason, "stopping all pods %s", purpose)
	}
	ordinals := sortedOrdinals(w.PodsByOrdinal)
	for _, ordinal := range ordinals {
		p := w.PodsByOrdinal[ordinal]
		stuckTerminating := p.Terminating && p.NodeUnreachable
		switch {
		case p.NodeDeleted || stuckTerminating:
			return stepDecision(op, ordinal, newStep(ForceDeletePod, ordinal), v1alpha1.ReasonNodeLost,
				"force-deleting pod %d because its node is lost", ordinal)
		case !p.Terminating && w.StatefulSet == nil:
			return stepDecision(op, ordinal, newStep(DeletePod, ordinal), reason, "stopping pod %d %s", ordinal, purpose)
		}
	}
	if len(ordinals) == 0 {
		return nil
	}
	return w.waitWithTimeout(op, ordinals[0], w.Limits.ObjectCreateDeleteTimeout, v1alpha1.ReasonPodTerminating,
		"waiting for pod %d to terminate", ordinals[0])
}

// startSurvivingMember starts the member that forces the new cluster, and waits for it to serve. If its pod
// runs for a while without serving, the pod is restarted, because it may have started with a stale ConfigMap.
func (w *State) startSurvivingMember(ordinal int) *Decision {
	if w.StatefulSet == nil || w.StatefulSet.Replicas != ordinal+1 {
		return stepDecision(opRecoverQuorum, ordinal, w.applyStatefulSetStep(ordinal+1),
			v1alpha1.ReasonForcingNewCluster, "forcing a new cluster from member %d", ordinal)
	}
	p, ok := w.PodsByOrdinal[ordinal]
	_, responsive := w.SurvivorsByOrdinal[ordinal]
	switch {
	case !ok:
		return w.waitWithTimeout(opRecoverQuorum, ordinal, w.Limits.ObjectCreateDeleteTimeout,
			v1alpha1.ReasonPodMissing, "waiting for the StatefulSet controller to create pod %d", ordinal)
	case responsive && !p.Terminating && w.Now.After(p.ReadyChangedAt.Add(w.Limits.ConfigMapSyncDelay)):
		return stepDecision(opRecoverQuorum, ordinal, newStep(DeletePod, ordinal), v1alpha1.ReasonSurvivorConfigStale,
			"restarting member %d, which is not serving because "+
				"it started with a stale configuration", ordinal)
	}
	return waitDecision(opRecoverQuorum, ordinal, p.CreatedAt.Add(w.Limits.MemberStartTimeout),
		v1alpha1.ReasonMemberStarting, "forcing a new cluster from member %d%s", ordinal, p.statusMessageSuffix())
}

// repairGracePeriodOrDefault returns the repair grace period from the spec, or fallback if the spec sets none.
func (w *State) repairGracePeriodOrDefault(fallback time.Duration) time.Duration {
	if g := w.Spec.Repair.GracePeriod; g > 0 {
		return g
	}
	return fallback
}
