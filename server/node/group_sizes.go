package node

import (
	"cmp"
	"slices"
	"sync/atomic"

	"metastore.io/metastore/server/raft/driver"
	"metastore.io/metastore/server/raft/replica"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/state"
)

// groupEngine wraps the engine of one Raft group.
//
// The quota, alarms, Status and metrics need the size of all of a member's data, but they query only the
// default keyspace. The first group's engine therefore reports the combined size of all groups.
type groupEngine struct {
	engine.Engine
	// listAdditionalGroups returns the drivers of the other Raft groups. It is nil except in the first
	// group's engine.
	listAdditionalGroups func() []*driver.Driver
	// rowBytes is the argument of the latest call to Size.
	rowBytes atomic.Int64
}

type groupEngineOpener struct {
	engine.Opener
	listAdditionalGroups func() []*driver.Driver
}

func (o groupEngineOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &groupEngine{Engine: e, listAdditionalGroups: o.listAdditionalGroups}, nil
}

func (e *groupEngine) Size(rowBytes int64) engine.SpaceUsage {
	e.rowBytes.Store(rowBytes)
	size := e.Engine.Size(rowBytes)
	if e.listAdditionalGroups != nil {
		for _, h := range e.listAdditionalGroups() {
			size = addEngineSizes(size, h.Machine().Size(), e.InMemory())
		}
	}
	return size
}

// addEngineSizes returns the combined size of two engines. On-disk engines share the volume's free space, so their
// SpareBytes are not summed.
func addEngineSizes(a, b engine.SpaceUsage, inMemory bool) engine.SpaceUsage {
	sum := engine.SpaceUsage{TotalBytes: a.TotalBytes + b.TotalBytes, UsedBytes: a.UsedBytes + b.UsedBytes, AllowedUnusedBytes: a.AllowedUnusedBytes + b.AllowedUnusedBytes}
	if !inMemory && a != (engine.SpaceUsage{}) && b != (engine.SpaceUsage{}) { // a closing engine reports a zero size
		sum.AllowedUnusedBytes = min(a.AllowedUnusedBytes, b.AllowedUnusedBytes)
	}
	return sum
}

// wrapEngineOpener wraps a group's engine opener with corruption handling and combined size reporting.
func (n *Node) wrapEngineOpener(id state.GroupID, base engine.Opener) engine.Opener {
	o := groupEngineOpener{Opener: engine.WithCorruptionReporting(base, n.onDataCorruption)}
	if id == state.FirstGroup {
		o.listAdditionalGroups = n.additionalGroupDrivers
	}
	return o
}

// onDataCorruption stops a running member. During startup, Start receives the error directly.
func (n *Node) onDataCorruption(err error) {
	if n.firstGroupDriver != nil {
		n.firstGroupDriver.Fail(err)
	}
}

// groupSize is the size of one group's data on this member.
type groupSize struct {
	engine.SpaceUsage
	// rowBytes is the total size of the rows of all keyspaces in the group.
	rowBytes int64
	driver   *driver.Driver
}

// additionalGroupDrivers returns the drivers of all Raft groups except the first.
func (n *Node) additionalGroupDrivers() []*driver.Driver {
	if n.raftGroups == nil || len(n.raftGroups.Drivers()) == 0 {
		return nil // the groups have not been opened yet
	}
	return n.raftGroups.Drivers()[1:]
}

// groupSizes returns the size of each group, starting with the first group.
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
	e := m.Options().Engine.(*groupEngine)
	m.Size() // updates e.rowBytes as a side effect
	rows := e.rowBytes.Load()
	return groupSize{e.Engine.Size(rows), rows, h}
}

// GroupStatus reports the size of each group. It corrects the size of the first group, whose engine reports
// the combined size of all groups.
func (k keyspaceRegistry) GroupStatus() []replica.GroupStatus {
	all := k.Groups.GroupStatus()
	for i := range all {
		if all[i].GroupID == state.FirstGroup {
			all[i].SizeBytes = measureGroupSize(k.FirstDriver()).UsedBytes
		}
	}
	return all
}

// sortByUnusedBytes sorts groups by unused space, in descending order.
func sortByUnusedBytes(all []groupSize) {
	slices.SortStableFunc(all, func(a, b groupSize) int {
		return cmp.Compare(b.TotalBytes-b.UsedBytes, a.TotalBytes-a.UsedBytes)
	})
}
