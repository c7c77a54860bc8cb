package groups

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	// loadSettleDelay is how long to wait after adding a group or moving a keyspace before making another
	// change.
	loadSettleDelay = 10 * time.Second
	// maxCPUsPerGroup is roughly how many CPUs the leader of one Raft group can use, because it applies
	// writes sequentially. A leader's CPU utilization is measured against this limit, even if it has more
	// CPUs.
	maxCPUsPerGroup = 2
	// addGroupCPUThreshold is the CPU utilization of a leader at which the cluster gets another Raft group.
	addGroupCPUThreshold = 0.75
	// rebalanceCPUThreshold is the utilization below which no keyspaces are moved away from a leader's group.
	rebalanceCPUThreshold = 0.4
	// minCPUUtilizationDifference is how much less CPU the least loaded member must use than the overloaded
	// leader before a Raft group is added. If all members are equally busy, another leader would not help.
	minCPUUtilizationDifference = 0.2
	// These thresholds, in writes per second, decide whether a leader's CPU load is caused by writes. Another
	// Raft group does not help a leader that is busy with reads. A small write takes up to 60 µs of CPU
	// time, so writeHeavyRatePerCPU corresponds to at most a quarter of a CPU. minWriteHeavyRate is the lower
	// bound for members with very little CPU.
	writeHeavyRatePerCPU = 4000
	minWriteHeavyRate    = 500
	// minVotersToAddGroup is the number of voters that a cluster needs before it gets another Raft group.
	minVotersToAddGroup = 3
	// Rebalancing starts when the write rates of two groups differ by more than rebalanceStartImbalanceRatio
	// of the average, and continues until they differ by at most rebalanceStopImbalanceRatio. This hysteresis
	// keeps a fluctuating load from moving keyspaces back and forth.
	rebalanceStartImbalanceRatio, rebalanceStopImbalanceRatio = 0.4, 0.1
	// maxMovedWriteRateFraction limits the write rate of a keyspace that is moved, as a fraction of the
	// difference between the write rates of the source and target groups. Moving a busier keyspace would only
	// make the target group the busier one.
	maxMovedWriteRateFraction = 0.75
)

// Values of Decision.Reason that callers check for.
const (
	ReasonMeasuringLoad     = "Measuring"
	ReasonLoadSettling      = "Settling"
	reasonLoadBalanced      = "Even"
	reasonEnoughGroups      = "Enough"
	reasonNoMovableKeyspace = "NothingToMove"
	reasonUpgradeUnfinished = "UpgradeUnfinished"
	reasonLoadUnbalanced    = "LoadUneven"
	reasonLeaderOverloaded  = "LeaderBusy"
)

// IsNoChangeReason reports whether reason is a Decision.Reason that means that the load was measured, and
// that no Raft group is added and no keyspace is moved.
func IsNoChangeReason(reason string) bool {
	return slices.Contains([]string{reasonLoadBalanced, reasonEnoughGroups, reasonNoMovableKeyspace, reasonUpgradeUnfinished}, reason)
}

// IsGroupChangeReason reports whether reason says that a keyspace is being moved, that a Raft group is being
// added, or that the load is settling after such a change.
func IsGroupChangeReason(reason string) bool {
	return slices.Contains([]string{reasonLoadUnbalanced, reasonLeaderOverloaded, ReasonLoadSettling}, reason)
}

// Next returns the next step, or the reason why there is none.
func Next(w State) Decision {
	switch {
	case w.HasUnreadyMembers:
		return Decision{Reason: "MembersMissing", Message: "waiting for all members to be ready before changing the Raft groups"}
	case w.ClusterChanging:
		return Decision{
			Reason: "ClusterChanging", Message: "waiting for other cluster operations to finish before changing the Raft groups",
		}
	case w.Load == nil:
		return Decision{Reason: ReasonMeasuringLoad, Message: "measuring the load on the Raft group leaders"}
	case w.Now.Before(w.GroupsChangedAt.Add(loadSettleDelay)):
		return Decision{Reason: ReasonLoadSettling, Message: "waiting for the load to settle after the last change"}
	}
	all := w.groupsSortedByWriteRate()
	if d, ok := w.planKeyspaceMove(all); ok {
		return d
	}
	if d, ok := w.planAddGroup(all); ok {
		return d
	}
	if len(all) == 1 {
		return Decision{Reason: reasonEnoughGroups, Message: "one Raft group is sufficient, or more would not help"}
	}
	return Decision{Reason: reasonLoadBalanced, Message: "the load is balanced across the Raft groups as evenly as their keyspaces allow"}
}

// groupWithWriteRate is a Raft group with the total write rate of its keyspaces.
type groupWithWriteRate struct {
	GroupLoad
	writesPerSecond float64
}

// isWriteHeavy reports whether writes account for a significant share of the leader's CPU usage.
func (g *groupWithWriteRate) isWriteHeavy() bool {
	return g.writesPerSecond >= max(minWriteHeavyRate, writeHeavyRatePerCPU*g.LeaderCPUsUsed)
}

// groupsSortedByWriteRate returns the groups in ascending order of write rate.
func (w *State) groupsSortedByWriteRate() []groupWithWriteRate {
	writes := map[uint32]float64{}
	for _, k := range w.Load.Keyspaces {
		writes[k.GroupID] += k.WritesPerSecond
	}
	all := make([]groupWithWriteRate, 0, len(w.Load.Groups))
	for _, g := range w.Load.Groups {
		all = append(all, groupWithWriteRate{g, g.DefaultKeyspaceWriteRate + writes[g.ID]})
	}
	slices.SortStableFunc(all, func(a, b groupWithWriteRate) int { return cmp.Compare(a.writesPerSecond, b.writesPerSecond) })
	return all
}

// changedSinceMeasurement reports whether a keyspace was moved or a group was added since the current
// measurement. The measured CPU usage of the leaders is then stale.
func (w *State) changedSinceMeasurement() bool { return !w.GroupsChangedAt.Before(w.Load.MeasuredAt) }

// planKeyspaceMove picks a keyspace to move from the group with the highest write rate to the one with the
// lowest.
func (w *State) planKeyspaceMove(all []groupWithWriteRate) (d Decision, ok bool) {
	idlest, busiest := all[0], all[len(all)-1]
	gap := busiest.writesPerSecond - idlest.writesPerSecond
	average := 0.0
	for _, g := range all {
		average += g.writesPerSecond / float64(len(all))
	}
	threshold := rebalanceStopImbalanceRatio
	if !w.changedSinceMeasurement() {
		if threshold = rebalanceStartImbalanceRatio; busiest.LeaderCPUUtilization < rebalanceCPUThreshold || !busiest.isWriteHeavy() {
			return d, false
		}
	}
	if gap <= threshold*average {
		return d, false
	}
	k := w.pickKeyspaceToMove(busiest.ID, gap)
	if k == nil {
		return d, false
	}
	return Decision{
		Action: MoveKeyspace, KeyspaceName: k.Name, SourceGroupID: busiest.ID, TargetGroupID: idlest.ID, Reason: reasonLoadUnbalanced,
		Message: fmt.Sprintf("moving keyspace %s from Raft group %d to the less loaded group %d", k.Name, busiest.ID, idlest.ID),
	}, true
}

// pickKeyspaceToMove returns the keyspace in the given Raft group that is best to move to balance the load,
// or nil if no move would help. gap is the source group's write rate minus the target group's.
func (w *State) pickKeyspaceToMove(group uint32, gap float64) (best *KeyspaceLoad) {
	remainingGap := func(k *KeyspaceLoad) float64 { return math.Abs(gap - 2*k.WritesPerSecond) }
	for i := range w.Load.Keyspaces {
		k := &w.Load.Keyspaces[i]
		if k.GroupID != group || k.MoveFailed || k.WritesPerSecond == 0 ||
			k.WritesPerSecond > maxMovedWriteRateFraction*gap || k.SizeBytes > w.FreeBytes {
			continue
		}
		if best == nil || remainingGap(k) < remainingGap(best) {
			best = k
		}
	}
	return best
}

// planAddGroup adds a group if a leader is overloaded and another member has spare CPU.
func (w *State) planAddGroup(all []groupWithWriteRate) (d Decision, ok bool) {
	busiest := all[len(all)-1]
	switch {
	case w.changedSinceMeasurement(), len(all) >= min(w.MaxGroups, w.VoterCount), w.VoterCount < minVotersToAddGroup:
		return d, false
	case busiest.LeaderCPUUtilization < addGroupCPUThreshold,
		w.Load.MinCPUUtilization > busiest.LeaderCPUUtilization-minCPUUtilizationDifference, !busiest.isWriteHeavy():
		return d, false
	case w.pickKeyspaceToMove(busiest.ID, busiest.writesPerSecond) == nil:
		return Decision{Reason: reasonNoMovableKeyspace, Message: fmt.Sprintf("the leader of Raft group %d is overloaded, but none of the "+
			"group's keyspaces can be moved", busiest.ID)}, true
	case !w.Load.UpgradeFinished:
		return Decision{Reason: reasonUpgradeUnfinished,
			Message: "another Raft group would help, but cannot be added until the upgrade is " +
				"finished; set spec.update.finishUpgrade"}, true
	}
	return Decision{
		Action: AddGroup, SourceGroupID: busiest.ID, Reason: reasonLeaderOverloaded,
		Message: fmt.Sprintf("adding a Raft group because the leader of group %d is overloaded", busiest.ID),
	}, true
}
