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

// groupEngine is the engine of one of this member's groups.
//
// Quota, alarms, Status and metrics need the size of everything that a member holds, but they ask
// only the default keyspace. So the engine of the first group reports the size of all groups.
type groupEngine struct {
	engine.Engine
	// further returns the hosts of the other groups. It is nil in the engines of these groups.
	further func() []*driver.Host
	// rowBytes is the argument of the last call of Size.
	rowBytes atomic.Int64
}

type groupOpener struct {
	engine.Opener
	further func() []*driver.Host
}

func (o groupOpener) Open(dir string) (engine.Engine, error) {
	e, err := o.Opener.Open(dir)
	if err != nil {
		return nil, err
	}
	return &groupEngine{Engine: e, further: o.further}, nil
}

func (e *groupEngine) Size(rowBytes int64) engine.Size {
	e.rowBytes.Store(rowBytes)
	size := e.Engine.Size(rowBytes)
	if e.further != nil {
		for _, h := range e.further() {
			size = together(size, h.Machine().Size(), e.InMemory())
		}
	}
	return size
}

// together adds up the sizes of two engines. Engines on disk share the free room of the volume, so
// their SpareBytes don't add up.
func together(a, b engine.Size, inMemory bool) engine.Size {
	sum := engine.Size{TotalBytes: a.TotalBytes + b.TotalBytes, UsedBytes: a.UsedBytes + b.UsedBytes, SpareBytes: a.SpareBytes + b.SpareBytes}
	if !inMemory && a != (engine.Size{}) && b != (engine.Size{}) { // an engine that is being closed has no size
		sum.SpareBytes = min(a.SpareBytes, b.SpareBytes)
	}
	return sum
}

// openerFor adds what a running member needs to what usually opens the engines of a group.
func (n *Node) openerFor(id state.GroupID, usual engine.Opener) engine.Opener {
	o := groupOpener{Opener: engine.Guard(usual, n.dataDamaged)}
	if id == state.FirstGroup {
		o.further = n.furtherGroups
	}
	return o
}

// dataDamaged stops a running member. During a start, the start itself gets the error.
func (n *Node) dataDamaged(err error) {
	if n.host != nil {
		n.host.Fail(err)
	}
}

// groupSize is what one group of this member holds.
type groupSize struct {
	engine.Size
	// rowBytes is the length of the rows of all keyspaces.
	rowBytes int64
	host     *driver.Host
}

// furtherGroups returns the hosts of all groups but the first one.
func (n *Node) furtherGroups() []*driver.Host {
	if n.groups == nil || len(n.groups.All()) == 0 {
		return nil // the start has not opened them yet
	}
	return n.groups.All()[1:]
}

// sizes returns the size of each group, the first one first.
func (n *Node) sizes() []groupSize {
	all := make([]groupSize, 0, 1)
	for _, h := range n.groups.All() {
		all = append(all, sizeOf(h))
	}
	return all
}

func rowBytesOf(all []groupSize) (n int64) {
	for _, s := range all {
		n += s.rowBytes
	}
	return n
}

func sizeOf(h *driver.Host) groupSize {
	m := h.Machine()
	e := m.Options().Engine.(*groupEngine)
	m.Size() // tells the engine the length of the rows
	rows := e.rowBytes.Load()
	return groupSize{e.Engine.Size(rows), rows, h}
}

// GroupStatus reports the size of each group. For the first one, its engine would report all groups
// together.
func (k keyspaces) GroupStatus() []replica.GroupStatus {
	all := k.Groups.GroupStatus()
	for i := range all {
		if all[i].Group == state.FirstGroup {
			all[i].SizeBytes = sizeOf(k.First()).UsedBytes
		}
	}
	return all
}

// byUnused sorts the groups with the most unused space to the front.
func byUnused(all []groupSize) {
	slices.SortStableFunc(all, func(a, b groupSize) int {
		return cmp.Compare(b.TotalBytes-b.UsedBytes, a.TotalBytes-a.UsedBytes)
	})
}
