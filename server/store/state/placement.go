package state

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// The first group's catalog decides which Raft group a keyspace is placed in. The creator of the keyspace
// then proposes KindKeyspacePlace to that group; after a crash, the group's leader does. A leader may act on
// a stale view of the first group, so placement commands carry the first group's applied index at which they
// were decided. The group rejects placements decided before its Machine.MinPlacementIndex, so a removed
// keyspace cannot reappear.

// PlaceKeyspace returns the command that creates a keyspace of the first group's catalog in the Raft group
// that stores it. at is the first group's applied index at which the entry was read. The body is at (8
// bytes), the ID (4 bytes), both big endian, the flags as in a catalog row, and the name.
func PlaceKeyspace(at uint64, i *KeyspaceInfo) Command {
	b := binary.BigEndian.AppendUint64(nil, at)
	b = appendID(b, i.ID)
	flags := byte(0)
	if i.Importing {
		flags = flagImporting
	}
	return Command{Kind: KindKeyspacePlace, Body: appendString(append(b, flags), i.Name)}
}

// RemovePlacement returns the command that deletes a keyspace from its Raft group after the first group has
// deleted it. The body is at and the ID, as for PlaceKeyspace.
//
// The group cannot verify this, because it does not know the first group's state. The proposer must check
// that Machine.IsPermanentlyDeleted is true in the first group; once true, it stays true.
func RemovePlacement(at uint64, id KeyspaceID) Command {
	return Command{Kind: KindPlacementRemove, Body: appendID(binary.BigEndian.AppendUint64(nil, at), id)}
}

// PlacementFence returns the highest applied index of the first group at which a keyspace of this group was
// removed, soft-deleted or undeleted. Placements based on an older index are rejected.
func (m *Machine) PlacementFence() uint64 { return m.placementFence.Load() }

func putPlacementFence(b *engine.Batch, prefix engine.Prefix, at uint64) {
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceDisplaced), binary.BigEndian.AppendUint64([]byte{rowVersion}, at))
}

func (a *applier) placeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	at := d.uint64()
	i := KeyspaceInfo{ID: KeyspaceID(d.uint32())}
	i.Importing = d.byte()&flagImporting != 0
	i.Name = string(d.bytes())
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if err := CheckKeyspaceName(i.Name); err != nil {
		return nil, err
	}
	switch {
	case a.m.group == FirstGroup || i.ID < KeyspaceID(engine.FirstKeyspace) || i.ID >= KeyspaceID(engine.LocalRows):
		return nil, ErrMalformed
	case a.m.byID[i.ID] != nil:
		return &pb.StatusResponse{Header: a.header()}, nil
	case at < a.m.placementFence.Load():
		return nil, ErrStalePlacement
	}
	if k := a.m.softDeleted[i.ID]; k != nil {
		if err := a.undelete(k, i.Name); err != nil {
			return nil, err
		}
		a.raisePlacementFence(at) // rejects any stale SoftDeletePlacement
		return &pb.StatusResponse{Header: a.header()}, nil
	}
	k, err := a.m.openFromCatalog(i)
	if err != nil {
		return nil, err
	}
	a.m.byID[i.ID] = k
	putKeyspace(a.batch, a.prefix, &i)
	a.created = append(a.created, k)
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) removePlacement(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	at, id := d.uint64(), KeyspaceID(d.uint32())
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if a.m.group == FirstGroup {
		return nil, ErrMalformed
	}
	if k := a.m.byID[id]; k != nil {
		a.dropKeyspace(k)
	} else if k := a.m.softDeleted[id]; k != nil {
		a.dropSoftDeleted(k)
	}
	a.raisePlacementFence(at)
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) raisePlacementFence(at uint64) {
	if at > a.m.placementFence.Load() {
		a.m.placementFence.Store(at)
		putPlacementFence(a.batch, a.prefix, at)
	}
}
