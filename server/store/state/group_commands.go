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

// Prefix returns the engine key prefix of the Raft group's metadata, such as its members and applied index,
// and of the data of its default keyspace.
func (g GroupID) Prefix() engine.KeyPrefix { return engine.KeyPrefix(g) }

// FirstGroup is the Raft group that every cluster has. It also stores the members, the list of the other
// groups and the catalog of all keyspaces.
const FirstGroup GroupID = 1

// MaxGroups is the maximum number of Raft groups in a cluster.
const MaxGroups = 64

// GroupInfo describes an additional Raft group. It is stored in FirstGroup.
type GroupInfo struct {
	ID GroupID
	// InitialMembers are the members that the Raft group was bootstrapped with; only ID and Learner are set.
	// Members that join later receive the group's state from its leader.
	InitialMembers []Member
}

// NewAddGroupCommand returns the command that adds a Raft group. id must be one greater than the highest existing ID.
// The body is the ID (4 bytes, big endian).
func NewAddGroupCommand(id GroupID) Command {
	return Command{Kind: KindGroupAdd, Body: appendUint32ID(nil, id)}
}

// NewMemberLeaveCommand returns the command that marks a member as leaving, which starts its removal. The
// member is then removed from all additional Raft groups, and finally from FirstGroup. The body is the member
// ID (8 bytes, big endian).
func NewMemberLeaveCommand(id uint64) Command {
	return Command{Kind: KindMemberLeave, Body: binary.BigEndian.AppendUint64(nil, id)}
}

// AdditionalGroups returns all Raft groups except the first, sorted by ID. The caller must not modify the result.
func (m *Machine) AdditionalGroups() []GroupInfo { return m.published.Load().cluster.additionalGroups }

// LeavingMemberIDs returns the sorted IDs of the members whose removal is in progress. The caller must not modify the
// result.
func (m *Machine) LeavingMemberIDs() []uint64 { return m.published.Load().cluster.leavingMemberIDs }

func (c *cluster) hasGroup(id GroupID) bool {
	return slices.ContainsFunc(c.additionalGroups, func(g GroupInfo) bool { return g.ID == id })
}

func putGroup(b *engine.Batch, prefix engine.KeyPrefix, i *GroupInfo) {
	v := binary.AppendUvarint([]byte{rowFormatVersion}, uint64(len(i.InitialMembers)))
	for _, m := range i.InitialMembers {
		flags := byte(0)
		if m.Learner {
			flags = memberFlagLearner
		}
		v = append(binary.BigEndian.AppendUint64(v, m.ID), flags)
	}
	b.Put(engine.MetaSpace, rowKey(prefix, groupRowPrefix, uint64(i.ID)), v)
}

func (d *decoder) readGroupInfo(id uint64) GroupInfo {
	if id > math.MaxUint32 {
		d.setError("group ID %d is out of range", id)
	}
	g := GroupInfo{ID: GroupID(id)}
	for n := d.readListLen(9); n > 0 && d.err == nil; n-- {
		m := Member{ID: d.readUint64()}
		flags := d.readByte()
		if flags&^memberFlagLearner != 0 {
			d.setError("unknown member flags %#x", flags)
		}
		m.Learner = flags&memberFlagLearner != 0
		g.InitialMembers = append(g.InitialMembers, m)
	}
	return g
}

func (a *applier) applyAddGroup(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	i := GroupInfo{ID: GroupID(d.readUint32())}
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	next := FirstGroup + 1
	if n := len(a.cluster.additionalGroups); n > 0 {
		next = a.cluster.additionalGroups[n-1].ID + 1
	}
	switch {
	case a.machine.group != FirstGroup:
		return nil, ErrNotDefaultKeyspace
	case i.ID != next:
		return nil, ErrGroupExists
	case len(a.cluster.additionalGroups)+1 >= MaxGroups:
		return nil, ErrTooManyGroups
	}
	for _, m := range a.cluster.members {
		if !slices.Contains(a.cluster.leavingMemberIDs, m.ID) {
			i.InitialMembers = append(i.InitialMembers, Member{ID: m.ID, Learner: m.Learner})
		}
	}
	putGroup(a.engineBatch, a.keyPrefix, &i)
	c := *a.cluster
	c.additionalGroups = append(slices.Clone(c.additionalGroups), i)
	a.cluster = &c
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

func (a *applier) applyMemberLeave(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	id := d.readUint64()
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if err := a.cluster.checkMemberChange(MemberChange{Kind: RemoveMember, Member: Member{ID: id}}); err != nil {
		return nil, err
	}
	if i, found := slices.BinarySearch(a.cluster.leavingMemberIDs, id); !found {
		a.engineBatch.Put(engine.MetaSpace, rowKey(a.keyPrefix, leavingMemberRowPrefix, id), []byte{rowFormatVersion})
		c := *a.cluster
		c.leavingMemberIDs = slices.Insert(slices.Clone(c.leavingMemberIDs), i, id)
		a.cluster = &c
	}
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}
