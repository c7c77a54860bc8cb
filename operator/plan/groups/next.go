package groups

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

const (
	// pause is the time after each change in which members settle.
	pause = 10 * time.Second
	// groupProcessors is about how many processors one group can use, since it applies its writes one after the
	// other. A leader with more of them is busy when it uses most of these.
	groupProcessors = 2
	// busyLeader is the part of its processors that a leader uses before its cluster gets another group.
	// With less than movingLeader, nobody begins to move keyspaces.
	busyLeader   = 0.75
	movingLeader = 0.4
	// idleMember is how much less another member has to use. Otherwise all have much to do, and
	// another leader would not help.
	idleMember = 0.2
	// A group counts as busy only if its writes explain a good part of what its leader does. A leader that is busy
	// with reads gains nothing from another group. A small write takes up to 60 µs of processor time, so
	// writesPerProcessor fill up to a quarter of each processor in use. leastWrites is for members that have
	// hardly any processor. Both are writes a second.
	writesPerProcessor = 4000
	leastWrites        = 500
	// leastVoters is how many members vote at least in a cluster that gets another group.
	leastVoters = 3
	// The loads of two groups may differ by beginUneven of the average. Once keyspaces move, they do so
	// until the difference is endUneven. The gap between the two keeps a load that varies from moving
	// keyspaces to and fro.
	beginUneven, endUneven = 0.4, 0.1
	// mostOfGap is the largest part of the difference between two groups that one keyspace may have. A
	// larger one would only make the other group the busier one.
	mostOfGap = 0.75
)

// The reasons of decisions that callers branch on.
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

// IsResult says that a reason tells what a measurement has found.
func IsResult(reason string) bool {
	return slices.Contains([]string{reasonEven, reasonEnough, reasonStuck, reasonUpgrade}, reason)
}

// IsStep says that a reason stands for a step, or for the pause after it.
func IsStep(reason string) bool {
	return slices.Contains([]string{reasonUneven, reasonBusy, ReasonSettling}, reason)
}

// Next decides on one step, or says why there is none.
func Next(w World) Decision {
	switch {
	case w.MembersMissing:
		return Decision{Reason: "MembersMissing", Message: "the Raft groups stay as they are until all members are ready"}
	case w.Changing:
		return Decision{Reason: "ClusterChanging", Message: "the Raft groups stay as they are until nothing else is to be done in the cluster"}
	case w.Load == nil:
		return Decision{Reason: ReasonMeasuring, Message: "the operator measures how much the leaders have to do"}
	case w.Now.Before(w.ChangedAt.Add(pause)):
		return Decision{Reason: ReasonSettling, Message: "the members settle after the last change"}
	}
	all := w.byWrites()
	if d, ok := w.move(all); ok {
		return d
	}
	if d, ok := w.add(all); ok {
		return d
	}
	if len(all) == 1 {
		return Decision{Reason: reasonEnough, Message: "one Raft group is enough, or more would not help"}
	}
	return Decision{Reason: reasonEven, Message: "the Raft groups share the load as evenly as their keyspaces allow"}
}

// work is a group with the writes of all its keyspaces.
type work struct {
	Group
	writes float64
}

// hasWrites says that the writes are a good part of what the leader does.
func (g *work) hasWrites() bool {
	return g.writes >= max(leastWrites, writesPerProcessor*g.LeaderProcessors)
}

// byWrites returns the groups, the one with the fewest writes first.
func (w *World) byWrites() []work {
	writes := map[uint32]float64{}
	for _, k := range w.Load.Keyspaces {
		writes[k.Group] += k.Writes
	}
	all := make([]work, 0, len(w.Load.Groups))
	for _, g := range w.Load.Groups {
		all = append(all, work{g, g.Fixed + writes[g.ID]})
	}
	slices.SortStableFunc(all, func(a, b work) int { return cmp.Compare(a.writes, b.writes) })
	return all
}

// moving says that keyspaces have moved because of the present measurement, or that a group was added.
// What it says of the leaders is then too old.
func (w *World) moving() bool { return !w.ChangedAt.Before(w.Load.At) }

// move finds a keyspace that moves from the group with the most writes to the one with the fewest.
func (w *World) move(all []work) (d Decision, ok bool) {
	least, most := all[0], all[len(all)-1]
	gap, average := most.writes-least.writes, 0.0
	for _, g := range all {
		average += g.writes / float64(len(all))
	}
	uneven := endUneven
	if !w.moving() {
		if uneven = beginUneven; most.LeaderUse < movingLeader || !most.hasWrites() {
			return d, false
		}
	}
	if gap <= uneven*average {
		return d, false
	}
	k := w.choose(most.ID, gap)
	if k == nil {
		return d, false
	}
	return Decision{
		Action: MoveKeyspace, Keyspace: k.Name, From: most.ID, To: least.ID, Reason: reasonUneven,
		Message: fmt.Sprintf("keyspace %s moves from Raft group %d to group %d, which has less to do", k.Name, most.ID, least.ID),
	}, true
}

// choose returns the keyspace of a group that leaves the least of a difference in writes when it moves;
// nil: none can move, or moving would not help.
func (w *World) choose(group uint32, gap float64) (best *Keyspace) {
	left := func(k *Keyspace) float64 { return math.Abs(gap - 2*k.Writes) }
	for i := range w.Load.Keyspaces {
		k := &w.Load.Keyspaces[i]
		if k.Group != group || k.Stays || k.Writes == 0 || k.Writes > mostOfGap*gap || k.SizeBytes > w.RoomBytes {
			continue
		}
		if best == nil || left(k) < left(best) {
			best = k
		}
	}
	return best
}

// add adds a group if a leader has too much to do, and another member has time for a part of it.
func (w *World) add(all []work) (d Decision, ok bool) {
	most := all[len(all)-1]
	switch {
	case w.moving(), len(all) >= min(w.Most, w.Voters), w.Voters < leastVoters:
		return d, false
	case most.LeaderUse < busyLeader, w.Load.LeastUse > most.LeaderUse-idleMember, !most.hasWrites():
		return d, false
	case w.choose(most.ID, most.writes) == nil:
		return Decision{Reason: reasonStuck, Message: fmt.Sprintf("the leader of Raft group %d has much to do, but no keyspace of the group can move", most.ID)}, true
	case !w.Load.Upgraded:
		return Decision{Reason: reasonUpgrade, Message: "another Raft group would help, and can be added once the upgrade is finished: set spec.update.finishUpgrade"}, true
	}
	return Decision{
		Action: AddGroup, From: most.ID, Reason: reasonBusy,
		Message: fmt.Sprintf("the leader of Raft group %d has too much to do; the cluster gets another group", most.ID),
	}, true
}
