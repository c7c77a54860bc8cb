// Package groups decides when a cluster gets another Raft group, and which keyspaces move between groups.
//
// Each group has its own leader, which does most of the work for the group's writes. Multiple groups
// therefore spread the write load of many keyspaces over several members.
//
// MeasureLoad computes the load from two samples of the members' counters, and Next decides on one step from
// that load. Both are pure functions. The cluster controller takes the samples, executes the step, and
// updates the status.
package groups

import (
	"time"

	"metastore.io/metastore/operator/member"
)

// State is the observed state that Next uses to decide whether to add a Raft group or move a keyspace.
type State struct {
	Now time.Time
	// MaxGroups is the maximum number of Raft groups. VoterCount is the number of voting members.
	MaxGroups, VoterCount int
	// HasUnreadyMembers is true if a member is missing or not ready. ClusterChanging is true if an upgrade,
	// restore or other operation is in progress, or the cluster has a problem.
	HasUnreadyMembers, ClusterChanging bool
	// FreeBytes is the space available for new data on the member with the least free space.
	FreeBytes int64
	// Load is the latest load measurement. It is nil if none has been taken since the last cluster operation
	// finished.
	Load *LoadMeasurement
	// GroupsChangedAt is when a group was last added or a keyspace moved, or zero if that has not happened
	// since the operator started.
	GroupsChangedAt time.Time
}

// LoadMeasurement is the load on the Raft groups during one measurement window.
type LoadMeasurement struct {
	// MeasuredAt is when the measurement ended.
	MeasuredAt time.Time
	// Groups is sorted by ID.
	Groups    []GroupLoad
	Keyspaces []KeyspaceLoad
	// MinCPUUtilization is the CPU utilization of the least loaded member, from 0 to 1.
	MinCPUUtilization float64
	// UpgradeFinished is true if the cluster runs at the newest feature level of its version, which is
	// required for adding a Raft group.
	UpgradeFinished bool
}

// GroupLoad is the measured load of one Raft group.
type GroupLoad struct {
	ID uint32
	// LeaderCPUsUsed is the average number of CPUs that the group's leader used. LeaderCPUUtilization, from 0
	// to 1, is that number divided by the leader's available CPUs or by maxCPUsPerGroup, whichever is
	// smaller.
	LeaderCPUsUsed, LeaderCPUUtilization float64
	// DefaultKeyspaceWriteRate is the writes per second to the default keyspace, which cannot be moved.
	DefaultKeyspaceWriteRate float64
}

// KeyspaceLoad is the measured load of a keyspace other than the default one.
type KeyspaceLoad struct {
	Name string
	// GroupID is the ID of the Raft group that currently holds the keyspace.
	GroupID         uint32
	WritesPerSecond float64
	SizeBytes       int64
	// MoveFailed is true if an earlier attempt to move the keyspace failed.
	MoveFailed bool
}

// Action is the change that a Decision requests: adding a Raft group, moving a keyspace, or none.
type Action string

const (
	// NoAction means that the decision is to wait, or that there is nothing to do.
	NoAction     Action = ""
	AddGroup     Action = "AddGroup"
	MoveKeyspace Action = "MoveKeyspace"
)

// Decision is what Next returns: a keyspace to move, a Raft group to add, or the reason for doing neither.
type Decision struct {
	Action Action
	// For MoveKeyspace, KeyspaceName is moved from group SourceGroupID to group TargetGroupID. For AddGroup,
	// SourceGroupID is the group whose leader is overloaded.
	KeyspaceName                 string
	SourceGroupID, TargetGroupID uint32
	// Reason is a machine-readable CamelCase word, and Message is its human-readable explanation.
	Reason, Message string
}

// CounterSample holds the members' cumulative counters at one point in time.
type CounterSample struct {
	SampledAt time.Time
	// DefaultKeyspaceRevision is the revision of the default keyspace.
	DefaultKeyspaceRevision int64
	member.ClusterLoad
}

// MeasureLoad computes the load between two samples. It returns nil if the samples are not comparable,
// because a group changed its leader or a member restarted in between.
func MeasureLoad(before, after CounterSample) *LoadMeasurement {
	seconds := after.SampledAt.Sub(before.SampledAt).Seconds()
	if seconds <= 0 || len(after.Groups) == 0 || len(after.CPUUsageByMember) == 0 {
		return nil
	}
	l := &LoadMeasurement{MeasuredAt: after.SampledAt, MinCPUUtilization: 1, UpgradeFinished: after.AtNewestFeatureLevel}
	used := map[member.ID]float64{}
	for id, cur := range after.CPUUsageByMember {
		prev, known := before.CPUUsageByMember[id]
		if !known || cur.TotalSeconds < prev.TotalSeconds || cur.AvailableCPUs <= 0 {
			return nil
		}
		used[id] = (cur.TotalSeconds - prev.TotalSeconds) / seconds
		l.MinCPUUtilization = min(l.MinCPUUtilization, used[id]/cur.AvailableCPUs)
	}
	leaders := map[uint32]member.ID{}
	for _, g := range before.Groups {
		leaders[g.ID] = g.LeaderID
	}
	for _, g := range after.Groups {
		cpus, known := used[g.LeaderID]
		if !known || leaders[g.ID] != g.LeaderID {
			return nil
		}
		next := GroupLoad{
			ID: g.ID, LeaderCPUsUsed: cpus,
			LeaderCPUUtilization: min(1, cpus/min(after.CPUUsageByMember[g.LeaderID].AvailableCPUs, maxCPUsPerGroup)),
		}
		if g.ID == member.FirstGroupID {
			next.DefaultKeyspaceWriteRate = max(0, float64(after.DefaultKeyspaceRevision-before.DefaultKeyspaceRevision)/seconds)
		}
		l.Groups = append(l.Groups, next)
	}
	earlier := map[string]member.KeyspacePlacement{}
	for _, k := range before.Keyspaces {
		earlier[k.Name] = k
	}
	for _, k := range after.Keyspaces {
		next := KeyspaceLoad{Name: k.Name, GroupID: k.GroupID, SizeBytes: k.SizeBytes}
		if prev, known := earlier[k.Name]; known && prev.ID == k.ID { // skip a recreated or restored keyspace, whose revision jumps
			next.WritesPerSecond = max(0, float64(k.Revision-prev.Revision)/seconds)
		}
		l.Keyspaces = append(l.Keyspaces, next)
	}
	return l
}
