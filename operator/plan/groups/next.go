package groups

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	// loadSettleDelay is how long to wait after each change before making the next one.
	settleTime = 10 * time.Second
	// maxCPUsPerGroup is roughly how many CPUs one Raft group can use, because it applies writes
	// sequentially. A leader with more CPUs is busy when it uses most of this number.
	maxCPUsPerGroup = 2
	// addGroupCPUThreshold is the CPU utilization of a leader at which the cluster gets another group. Below
	// rebalanceCPUThreshold, no keyspace moves are started.
	addGroupUtilization  = 0.75
	rebalanceUtilization = 0.4
	// minCPUUtilizationGap is how much lower another member's CPU utilization must be than the leader's.
	// Otherwise all members are busy, and another leader would not help.
	minUtilizationGap = 0.2
	// A group is considered busy only if writes account for a significant share of its leader's CPU usage,
	// because a leader that is busy with reads gains nothing from another group. A small write takes up to 60
	// µs of CPU time, so writeHeavyRatePerCPU accounts for up to a quarter of each CPU in use.
	// minWriteHeavyRate is the floor for members with very little CPU. Both are in writes per second.
	writesPerCPU = 4000
	minWrites    = 500
	// minVotersToAddGroup is the minimum number of voters for adding a group.
	minVoters = 3
	// Rebalancing starts when the write rates of two groups differ by more than rebalanceStartImbalanceRatio
	// of the average, and continues until they differ by at most rebalanceStopImbalanceRatio. This hysteresis
	// keeps a fluctuating load from moving keyspaces back and forth.
	startImbalance, stopImbalance = 0.4, 0.1
	// maxMovedFractionOfRateGap limits the write rate of a moved keyspace, as a fraction of the difference
	// between the two groups. Moving a busier keyspace would only make the target group the busier one.
	maxGapFraction = 0.75
)

// Decision reasons that callers branch on.
const (
	ReasonMeasuring = "Measuring"
	ReasonSettling  = "Settling"
	reasonEven      = "Even"
	reasonEnough    = "Enough"
	reasonStuck     = "NothingToMove"
	reasonUpgrade   = "UpgradeUnfinished"
	reasonUneven    = "LoadUneven"
	reasonBusy      = "LeaderBusy"
)

// IsMeasurementResultReason reports whether reason is the outcome of a load measurement.
func IsResult(reason string) bool {
	return slices.Contains([]string{reasonEven, reasonEnough, reasonStuck, reasonUpgrade}, reason)
}

// IsGroupChangeReason reports whether reason belongs to a step or to the settle time after it.
func IsStep(reason string) bool {
	return slices.Contains([]string{reasonUneven, reasonBusy, ReasonSettling}, reason)
}

// Next returns the next step, or the reason why there is none.
func Next(w State) Decision {
	switch {
	case w.MembersMissing:
		return Decision{Reason: "MembersMissing", Message: "waiting for all members to be ready before changing the Raft groups"}
	case w.Changing:
		return Decision{Reason: "ClusterChanging", Message: "waiting for other cluster operations to finish before changing the Raft groups"}
	case w.Load == nil:
		return Decision{Reason: ReasonMeasuring, Message: "measuring the load on the Raft group leaders"}
	case w.Now.Before(w.ChangedAt.Add(settleTime)):
		return Decision{Reason: ReasonSettling, Message: "waiting for the load to settle after the last change"}
	}
	all := w.groupsByWrites()
	if d, ok := w.planMove(all); ok {
		return d
	}
	if d, ok := w.planAddGroup(all); ok {
		return d
	}
	if len(all) == 1 {
		return Decision{Reason: reasonEnough, Message: "one Raft group is sufficient, or more would not help"}
	}
	return Decision{Reason: reasonEven, Message: "the load is balanced across the Raft groups as evenly as their keyspaces allow"}
}

// groupWithWriteRate is a Raft group with the total write rate of its keyspaces.
type groupLoad struct {
	Group
	writes float64
}

// isWriteHeavy reports whether writes account for a significant share of the leader's CPU usage.
func (g *groupLoad) isWriteHeavy() bool {
	return g.writes >= max(minWrites, writesPerCPU*g.LeaderCPUs)
}

// groupsSortedByWriteRate returns the groups in ascending order of write rate.
func (w *State) groupsByWrites() []groupLoad {
	writes := map[uint32]float64{}
	for _, k := range w.Load.Keyspaces {
		writes[k.Group] += k.Writes
	}
	all := make([]groupLoad, 0, len(w.Load.Groups))
	for _, g := range w.Load.Groups {
		all = append(all, groupLoad{g, g.PinnedWrites + writes[g.ID]})
	}
	slices.SortStableFunc(all, func(a, b groupLoad) int { return cmp.Compare(a.writes, b.writes) })
	return all
}

// changedSinceMeasurement reports whether a keyspace was moved or a group was added since the current
// measurement. The measured CPU usage of the leaders is then stale.
func (w *State) rebalancing() bool { return !w.ChangedAt.Before(w.Load.At) }

// planKeyspaceMove picks a keyspace to move from the group with the highest write rate to the one with the
// lowest.
func (w *State) planMove(all []groupLoad) (d Decision, ok bool) {
	idlest, busiest := all[0], all[len(all)-1]
	gap, average := busiest.writes-idlest.writes, 0.0
	for _, g := range all {
		average += g.writes / float64(len(all))
	}
	threshold := stopImbalance
	if !w.rebalancing() {
		if threshold = startImbalance; busiest.LeaderUtilization < rebalanceUtilization || !busiest.isWriteHeavy() {
			return d, false
		}
	}
	if gap <= threshold*average {
		return d, false
	}
	k := w.pickKeyspace(busiest.ID, gap)
	if k == nil {
		return d, false
	}
	return Decision{
		Action: MoveKeyspace, Keyspace: k.Name, From: busiest.ID, To: idlest.ID, Reason: reasonUneven,
		Message: fmt.Sprintf("moving keyspace %s from Raft group %d to the less loaded group %d", k.Name, busiest.ID, idlest.ID),
	}, true
}

// pickKeyspaceToMove returns the keyspace of a group whose move would best close a gap in write rates. It
// returns nil if no keyspace can be moved or no move would help.
func (w *State) pickKeyspace(group uint32, gap float64) (best *Keyspace) {
	remainingGap := func(k *Keyspace) float64 { return math.Abs(gap - 2*k.Writes) }
	for i := range w.Load.Keyspaces {
		k := &w.Load.Keyspaces[i]
		if k.Group != group || k.MoveFailed || k.Writes == 0 || k.Writes > maxGapFraction*gap || k.SizeBytes > w.FreeBytes {
			continue
		}
		if best == nil || remainingGap(k) < remainingGap(best) {
			best = k
		}
	}
	return best
}

// planAddGroup adds a group if a leader is overloaded and another member has spare CPU.
func (w *State) planAddGroup(all []groupLoad) (d Decision, ok bool) {
	busiest := all[len(all)-1]
	switch {
	case w.rebalancing(), len(all) >= min(w.MaxGroups, w.Voters), w.Voters < minVoters:
		return d, false
	case busiest.LeaderUtilization < addGroupUtilization, w.Load.MinUtilization > busiest.LeaderUtilization-minUtilizationGap, !busiest.isWriteHeavy():
		return d, false
	case w.pickKeyspace(busiest.ID, busiest.writes) == nil:
		return Decision{Reason: reasonStuck, Message: fmt.Sprintf("the leader of Raft group %d is overloaded, but none of the "+
			"group's keyspaces can be moved", busiest.ID)}, true
	case !w.Load.Upgraded:
		return Decision{Reason: reasonUpgrade, Message: "another Raft group would help, but cannot be added until the upgrade is " +
			"finished; set spec.update.finishUpgrade"}, true
	}
	return Decision{
		Action: AddGroup, From: busiest.ID, Reason: reasonBusy,
		Message: fmt.Sprintf("adding a Raft group because the leader of group %d is overloaded", busiest.ID),
	}, true
}
