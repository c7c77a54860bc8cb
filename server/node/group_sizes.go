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
	additionalGroups func() []*driver.Driver
	// rowBytes is the argument of the latest call to Size.
	rowBytes atomic.Int64
}

type groupOpener struct {
	engine.Opener
	additionalGroups func() []*driver.Driver
}

func (o groupOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &groupEngine{Engine: e, additionalGroups: o.additionalGroups}, nil
}

func (e *groupEngine) Size(rowBytes int64) engine.Size {
	e.rowBytes.Store(rowBytes)
	size := e.Engine.Size(rowBytes)
	if e.additionalGroups != nil {
		for _, h := range e.additionalGroups() {
			size = addSizes(size, h.Machine().Size(), e.InMemory())
		}
	}
	return size
}

// addSizes returns the combined size of two engines. On-disk engines share the volume's free space, so their
// SpareBytes are not summed.
func addSizes(a, b engine.Size, inMemory bool) engine.Size {
	sum := engine.Size{TotalBytes: a.TotalBytes + b.TotalBytes, UsedBytes: a.UsedBytes + b.UsedBytes, SpareBytes: a.SpareBytes + b.SpareBytes}
	if !inMemory && a != (engine.Size{}) && b != (engine.Size{}) { // a closing engine reports a zero size
		sum.SpareBytes = min(a.SpareBytes, b.SpareBytes)
	}
	return sum
}

// wrapOpener wraps a group's engine opener with corruption handling and combined size reporting.
func (n *Node) wrapOpener(id state.GroupID, base engine.Opener) engine.Opener {
	o := groupOpener{Opener: engine.ReportCorruption(base, n.onDataCorruption)}
	if id == state.FirstGroup {
		o.additionalGroups = n.additionalGroups
	}
	return o
}

// onDataCorruption stops a running member. During startup, Start receives the error directly.
func (n *Node) onDataCorruption(err error) {
	if n.host != nil {
		n.host.Fail(err)
	}
}

// groupSize is the size of one group's data on this member.
type groupSize struct {
	engine.Size
	// rowBytes is the total size of the rows of all keyspaces in the group.
	rowBytes int64
	host     *driver.Driver
}

// additionalGroupDrivers returns the drivers of all Raft groups except the first.
func (n *Node) additionalGroups() []*driver.Driver {
	if n.groups == nil || len(n.groups.All()) == 0 {
		return nil // the groups have not been opened yet
	}
	return n.groups.All()[1:]
}

// groupSizes returns the size of each group, starting with the first group.
func (n *Node) groupSizes() []groupSize {
	all := make([]groupSize, 0, 1)
	for _, h := range n.groups.All() {
		all = append(all, measureGroup(h))
	}
	return all
}

func totalRowBytes(all []groupSize) (n int64) {
	for _, s := range all {
		n += s.rowBytes
	}
	return n
}

func measureGroup(h *driver.Driver) groupSize {
	m := h.Machine()
	e := m.Options().Engine.(*groupEngine)
	m.Size() // updates e.rowBytes as a side effect
	rows := e.rowBytes.Load()
	return groupSize{e.Engine.Size(rows), rows, h}
}

// GroupStatus reports the size of each group. It corrects the size of the first group, whose engine reports
// the combined size of all groups.
func (k keyspaces) GroupStatus() []replica.GroupStatus {
	all := k.Groups.GroupStatus()
	for i := range all {
		if all[i].Group == state.FirstGroup {
			all[i].SizeBytes = measureGroup(k.First()).UsedBytes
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
