package node

import (
	"cmp"
	"slices"
	"sync/atomic"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/raftgroup"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// sizeAggregatingEngine wraps the storage engine of one Raft group. For the first group, its Size method
// returns the combined size of all groups.
//
// The quota, alarms, the Status RPC and metrics need the size of all of a member's data, but they query only
// the first group's engine.
type sizeAggregatingEngine struct {
	engine.Engine
	// listAdditionalGroups returns the drivers of the other Raft groups. It is nil except in the first
	// group's engine.
	listAdditionalGroups func() []*driver.Driver
	// rowBytes is the total size of this group's stored rows, as passed to the latest call to Size.
	rowBytes atomic.Int64
}

type sizeAggregatingEngineOpener struct {
	engine.Opener
	listAdditionalGroups func() []*driver.Driver
}

func (o sizeAggregatingEngineOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &sizeAggregatingEngine{Engine: e, listAdditionalGroups: o.listAdditionalGroups}, nil
}

func (e *sizeAggregatingEngine) Size(rowBytes int64) engine.SpaceUsage {
	e.rowBytes.Store(rowBytes)
	size := e.Engine.Size(rowBytes)
	if e.listAdditionalGroups != nil {
		for _, h := range e.listAdditionalGroups() {
			size = addEngineSizes(size, h.Machine().Size(), e.InMemory())
		}
	}
	return size
}

// addEngineSizes returns the combined space usage of two storage engines. For on-disk engines, the limit on
// unused space is the smaller of the two limits rather than their sum, because the engines share one volume.
func addEngineSizes(a, b engine.SpaceUsage, inMemory bool) engine.SpaceUsage {
	sum := engine.SpaceUsage{
		TotalBytes: a.TotalBytes + b.TotalBytes, UsedBytes: a.UsedBytes + b.UsedBytes,
		OverstatedBytes:        a.OverstatedBytes + b.OverstatedBytes,
		UnderstatedBytes:       a.UnderstatedBytes + b.UnderstatedBytes,
		QuotaExemptUnusedBytes: a.QuotaExemptUnusedBytes + b.QuotaExemptUnusedBytes,
	}
	if !inMemory && a != (engine.SpaceUsage{}) && b != (engine.SpaceUsage{}) {
		// Both sizes are nonzero here. An engine that is closing reports zeros, which would wrongly become
		// the minimum.
		sum.QuotaExemptUnusedBytes = min(a.QuotaExemptUnusedBytes, b.QuotaExemptUnusedBytes)
	}
	return sum
}

// wrapEngineOpener wraps the opener of a Raft group's storage engine, so that detected corruption stops the
// member and the first group's engine reports the combined size of all groups.
func (n *Node) wrapEngineOpener(id state.GroupID, base engine.Opener) engine.Opener {
	o := sizeAggregatingEngineOpener{Opener: engine.WithCorruptionReporting(base, n.onDataCorruption, n.onLatentCorruption)}
	if id == state.FirstGroup {
		o.listAdditionalGroups = n.additionalGroupDrivers
	}
	return o
}

// groupSize is the size of one Raft group's data on this member.
type groupSize struct {
	engine.SpaceUsage
	// rowBytes is the total size of the rows of all keyspaces in the group.
	rowBytes int64
	driver   *driver.Driver
}

// additionalGroupDrivers returns the drivers of all Raft groups except the first.
func (n *Node) additionalGroupDrivers() []*driver.Driver {
	if n.raftGroups == nil || len(n.raftGroups.Drivers()) == 0 {
		return nil // The Raft groups have not been opened yet.
	}
	return n.raftGroups.Drivers()[1:]
}

// groupSizes returns the size of each Raft group's data, in the order of the groups.
func (n *Node) groupSizes() []groupSize {
	all := make([]groupSize, 0, 1)
	for _, h := range n.raftGroups.Drivers() {
		all = append(all, measureGroupSize(h))
	}
	return all
}

func totalRowBytes(all []groupSize) (n int64) {
	for _, s := range all {
		n += s.rowBytes
	}
	return n
}

func measureGroupSize(h *driver.Driver) groupSize {
	m := h.Machine()
	e := m.Options().Engine.(*sizeAggregatingEngine)
	m.Size() // This call is made only for its side effect of updating e.rowBytes.
	rows := e.rowBytes.Load()
	return groupSize{e.Engine.Size(rows), rows, h}
}

// GroupStatus returns the status of each Raft group. It corrects the size of the first group, whose engine
// reports the combined size of all groups.
func (k keyspaceRegistry) GroupStatus() []raftgroup.GroupStatus {
	all := k.Groups.GroupStatus()
	for i := range all {
		if all[i].GroupID == state.FirstGroup {
			all[i].SizeBytes = measureGroupSize(k.FirstDriver()).UsedBytes
		}
	}
	return all
}

// sortByUnusedBytes sorts groups by the space that may be unused, in descending order.
func sortByUnusedBytes(all []groupSize) {
	slices.SortStableFunc(all, func(a, b groupSize) int {
		return cmp.Compare(b.TotalBytes-b.UsedBytes+b.OverstatedBytes, a.TotalBytes-a.UsedBytes+a.OverstatedBytes)
	})
}
