// Package groups decides how many Raft groups a cluster has, and which keyspace moves to another group.
//
// Every group has a leader of its own, and a leader does most of the work for the writes of its group.
// So with several groups, the writes of many keyspaces use more than one member.
//
// Measure turns two looks at the members into a load, and Next decides on one step from it. Both are
// pure. The controller of clusters looks, takes the step, and reports.
package groups

import (
	"time"

	"metastore.io/metastore/operator/member"
)

// World holds all facts for a decision.
type World struct {
	Now time.Time
	// Most is how many groups the cluster may have, and Voters how many members vote.
	Most, Voters int
	// MembersMissing says that a member is missing or not ready. Changing says that the members are being
	// upgraded, restored or changed otherwise, or that something is wrong with them.
	MembersMissing, Changing bool
	// RoomBytes is how much data every member can take beside its own.
	RoomBytes int64
	// Load is what was measured last; nil: nothing since the cluster was last steady.
	Load *Load
	// ChangedAt is when a group was last added, or a keyspace moved; zero: not since the operator's start.
	ChangedAt time.Time
}

// Load is how much the groups had to do while it was measured.
type Load struct {
	// At is when the measurement ended.
	At time.Time
	// Groups are sorted by their IDs.
	Groups    []Group
	Keyspaces []Keyspace
	// LeastUse is the part of all its processors that the member with the least to do used.
	LeastUse float64
	// Upgraded says that the upgrade of the cluster is finished.
	Upgraded bool
}

// Group is a Raft group.
type Group struct {
	ID uint32
	// LeaderProcessors is how many processors the leading member used. LeaderUse is the part of those that it has
	// and that one group can use: from 0 to 1.
	LeaderProcessors, LeaderUse float64
	// Fixed are the writes a second that cannot move: those to the keyspace default.
	Fixed float64
}

// Keyspace is a keyspace that can move.
type Keyspace struct {
	Name string
	// Group is where it is now.
	Group     uint32
	Writes    float64 // a second
	SizeBytes int64
	// Stays says that it could not be moved.
	Stays bool
}

// Action is the kind of a step.
type Action string

const (
	// Nothing: the decision is a wait, or nothing is left to do.
	Nothing      Action = ""
	AddGroup     Action = "AddGroup"
	MoveKeyspace Action = "MoveKeyspace"
)

// Decision is the outcome of Next.
type Decision struct {
	Action Action
	// Keyspace moves from one group to the other. From is also the group whose leader has too much to do.
	Keyspace string
	From, To uint32
	// Reason is one word for programs, Message one sentence for people.
	Reason, Message string
}

// Sample is what the members have done up to a time.
type Sample struct {
	At time.Time
	// Revision is the revision of the keyspace default.
	Revision int64
	member.Work
}

// Measure compares two looks. It returns nil if these say nothing, because a group has changed its leader
// or a member was restarted in between.
func Measure(before, after Sample) *Load {
	seconds := after.At.Sub(before.At).Seconds()
	if seconds <= 0 || len(after.Groups) == 0 || len(after.Processors) == 0 {
		return nil
	}
	l := &Load{At: after.At, LeastUse: 1, Upgraded: after.Upgraded}
	used := map[member.ID]float64{}
	for id, now := range after.Processors {
		then, known := before.Processors[id]
		if !known || now.Seconds < then.Seconds || now.Count <= 0 {
			return nil
		}
		used[id] = (now.Seconds - then.Seconds) / seconds
		l.LeastUse = min(l.LeastUse, used[id]/now.Count)
	}
	leaders := map[uint32]member.ID{}
	for _, g := range before.Groups {
		leaders[g.ID] = g.Leader
	}
	for _, g := range after.Groups {
		processors, known := used[g.Leader]
		if !known || leaders[g.ID] != g.Leader {
			return nil
		}
		next := Group{ID: g.ID, LeaderProcessors: processors, LeaderUse: min(1, processors/min(after.Processors[g.Leader].Count, groupProcessors))}
		if g.ID == member.FirstGroup {
			next.Fixed = max(0, float64(after.Revision-before.Revision)/seconds)
		}
		l.Groups = append(l.Groups, next)
	}
	earlier := map[string]member.PlacedKeyspace{}
	for _, k := range before.Keyspaces {
		earlier[k.Name] = k
	}
	for _, k := range after.Keyspaces {
		next := Keyspace{Name: k.Name, Group: k.Group, SizeBytes: k.SizeBytes}
		if then, known := earlier[k.Name]; known && then.ID == k.ID { // a new or restored keyspace skips many revisions
			next.Writes = max(0, float64(k.Revision-then.Revision)/seconds)
		}
		l.Keyspaces = append(l.Keyspaces, next)
	}
	return l
}
