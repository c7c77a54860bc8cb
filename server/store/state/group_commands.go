package state

import (
	"encoding/binary"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// GroupID identifies a Raft group. IDs are consecutive, starting at FirstGroup.
type GroupID uint32

// Prefix returns the key prefix of the group's own rows and of its default keyspace.
func (g GroupID) Prefix() engine.Prefix { return engine.Prefix(g) }

// FirstGroup is the Raft group that every cluster has. It also stores the members, the list of the other
// groups and the catalog of all keyspaces.
const FirstGroup GroupID = 1

// MaxGroups is the maximum number of Raft groups in a cluster.
const MaxGroups = 64

// GroupInfo is the first group's record of another Raft group.
type GroupInfo struct {
	ID GroupID
	// InitialMembers are the members that the group was bootstrapped with; only ID and Learner are set. Any
	// other member gets the group's state from its leader.
	InitialMembers []Member
}

// AddGroup returns the command that adds a Raft group. id must be one greater than the highest existing ID.
// The body is the ID (4 bytes, big endian).
func AddGroup(id GroupID) Command {
	return Command{Kind: KindGroupAdd, Body: appendID(nil, id)}
}

// LeaveMember returns the command that marks a member as leaving. The member is then removed from the other
// Raft groups, and from the first group last. The body is the member ID (8 bytes, big endian).
func LeaveMember(id uint64) Command {
	return Command{Kind: KindMemberLeave, Body: binary.BigEndian.AppendUint64(nil, id)}
}

// Groups returns all Raft groups except the first, sorted by ID. The caller must not modify the result.
func (m *Machine) Groups() []GroupInfo { return m.published.Load().cluster.groups }

// Leaving returns the sorted IDs of the members whose removal is in progress. The caller must not modify the
// result.
func (m *Machine) Leaving() []uint64 { return m.published.Load().cluster.leaving }

func (c *cluster) hasGroup(id GroupID) bool {
	return slices.ContainsFunc(c.groups, func(g GroupInfo) bool { return g.ID == id })
}

func putGroup(b *engine.Batch, prefix engine.Prefix, i *GroupInfo) {
	v := binary.AppendUvarint([]byte{rowVersion}, uint64(len(i.InitialMembers)))
	for _, m := range i.InitialMembers {
		flags := byte(0)
		if m.Learner {
			flags = memberLearner
		}
		v = append(binary.BigEndian.AppendUint64(v, m.ID), flags)
	}
	b.Put(engine.Meta, rowKey(prefix, rowGroup, uint64(i.ID)), v)
}

func (d *decoder) group(id uint64) GroupInfo {
	if id > math.MaxUint32 {
		d.fail("group ID %d is out of range", id)
	}
	g := GroupInfo{ID: GroupID(id)}
	for n := d.count(9); n > 0 && d.err == nil; n-- {
		m := Member{ID: d.uint64()}
		flags := d.byte()
		if flags&^memberLearner != 0 {
			d.fail("unknown member flags %#x", flags)
		}
		m.Learner = flags&memberLearner != 0
		g.InitialMembers = append(g.InitialMembers, m)
	}
	return g
}

func (a *applier) addGroup(body []byte) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.caller); err != nil {
		return nil, err
	}
	d := decoder{b: body}
	i := GroupInfo{ID: GroupID(d.uint32())}
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	next := FirstGroup + 1
	if n := len(a.cluster.groups); n > 0 {
		next = a.cluster.groups[n-1].ID + 1
	}
	switch {
	case a.m.group != FirstGroup:
		return nil, ErrNotDefault
	case i.ID != next:
		return nil, ErrGroupExists
	case len(a.cluster.groups)+1 >= MaxGroups:
		return nil, ErrTooManyGroups
	}
	for _, m := range a.cluster.members {
		if !slices.Contains(a.cluster.leaving, m.ID) {
			i.InitialMembers = append(i.InitialMembers, Member{ID: m.ID, Learner: m.Learner})
		}
	}
	putGroup(a.batch, a.prefix, &i)
	c := *a.cluster
	c.groups = append(slices.Clone(c.groups), i)
	a.cluster = &c
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) memberLeave(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	id := d.uint64()
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if err := a.cluster.check(MemberChange{Kind: Remove, Member: Member{ID: id}}); err != nil {
		return nil, err
	}
	if i, found := slices.BinarySearch(a.cluster.leaving, id); !found {
		a.batch.Put(engine.Meta, rowKey(a.prefix, rowLeaving, id), []byte{rowVersion})
		c := *a.cluster
		c.leaving = slices.Insert(slices.Clone(c.leaving), i, id)
		a.cluster = &c
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}
