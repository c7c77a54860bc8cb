package state

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// The keyspace catalog in FirstGroup decides which Raft group stores a keyspace. The member that created the
// catalog entry then places the keyspace, by proposing KindKeyspacePlace to that group. If that member
// crashes first, the group's leader proposes it.
//
// A leader may act on a stale view of the catalog. Each placement command therefore carries FirstGroup's
// applied index at the time the catalog was read. A group rejects commands with an index below its
// Machine.MinPlacementIndex, so a removed keyspace cannot reappear.

// NewPlaceKeyspaceCommand returns the command that creates a keyspace in the Raft group that will store its
// data. i is the keyspace's catalog entry, and at is FirstGroup's applied index when that entry was read.
//
// The body is the index (8 bytes, big endian), the keyspace ID (4 bytes, big endian), the flags as in a
// catalog row, and the name.
func NewPlaceKeyspaceCommand(at uint64, i *KeyspaceInfo) Command {
	b := binary.BigEndian.AppendUint64(nil, at)
	b = appendUint32ID(b, i.ID)
	flags := byte(0)
	if i.Importing {
		flags = keyspaceFlagImporting
	}
	return Command{Kind: KindKeyspacePlace, Body: appendString(append(b, flags), i.Name)}
}

// NewRemovePlacementCommand returns the command that deletes a keyspace from the Raft group that stores it,
// after FirstGroup has deleted its catalog entry. The body is FirstGroup's applied index and the ID, as for
// NewPlaceKeyspaceCommand.
//
// The receiving group cannot verify that the catalog entry is gone, because it does not know FirstGroup's
// state. The proposer must check that Machine.IsPermanentlyDeleted is true in FirstGroup; once true, it stays
// true.
func NewRemovePlacementCommand(at uint64, id KeyspaceID) Command {
	return Command{Kind: KindPlacementRemove, Body: appendUint32ID(binary.BigEndian.AppendUint64(nil, at), id)}
}

// MinPlacementIndex returns the index below which this Raft group rejects commands that create or soft-delete
// a keyspace as stale. Each such command carries the applied index of FirstGroup at which its proposer read
// the keyspace catalog. The minimum rises whenever a keyspace of this group is removed, soft-deleted or
// undeleted.
func (m *Machine) MinPlacementIndex() uint64 { return m.minPlacementIndex.Load() }

func putMinPlacementIndex(b *engine.Batch, prefix engine.KeyPrefix, at uint64) {
	b.Put(engine.MetaSpace, rowKey(prefix, minPlacementIndexRowName), binary.BigEndian.AppendUint64([]byte{rowFormatVersion}, at))
}

func (a *applier) placeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	at := d.readUint64()
	i := KeyspaceInfo{ID: KeyspaceID(d.readUint32())}
	i.Importing = d.readByte()&keyspaceFlagImporting != 0
	i.Name = string(d.readBytes())
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if err := CheckKeyspaceName(i.Name); err != nil {
		return nil, err
	}
	switch {
	case a.machine.group == FirstGroup || i.ID < KeyspaceID(engine.FirstKeyspacePrefix) ||
		i.ID >= KeyspaceID(engine.UnreplicatedRowsPrefix):
		return nil, ErrMalformedCommand
	case a.machine.keyspacesByID[i.ID] != nil:
		return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
	case at < a.machine.minPlacementIndex.Load():
		return nil, ErrStalePlacement
	}
	if k := a.machine.softDeletedByID[i.ID]; k != nil {
		if err := a.markKeyspaceUndeleted(k, i.Name); err != nil {
			return nil, err
		}
		a.raiseMinPlacementIndex(at) // so that a delayed soft-delete command cannot undo the undeletion
		return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
	}
	k, err := a.machine.openKeyspaceFromCatalog(i)
	if err != nil {
		return nil, err
	}
	a.machine.keyspacesByID[i.ID] = k
	putKeyspaceInfo(a.engineBatch, a.keyPrefix, &i)
	a.createdKeyspaces = append(a.createdKeyspaces, k)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

func (a *applier) removePlacement(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	at := d.readUint64()
	id := KeyspaceID(d.readUint32())
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if a.machine.group == FirstGroup {
		return nil, ErrMalformedCommand
	}
	if k := a.machine.keyspacesByID[id]; k != nil {
		a.dropKeyspace(k)
	} else if k := a.machine.softDeletedByID[id]; k != nil {
		a.dropSoftDeletedKeyspace(k)
	}
	a.raiseMinPlacementIndex(at)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

func (a *applier) raiseMinPlacementIndex(at uint64) {
	if at > a.machine.minPlacementIndex.Load() {
		a.machine.minPlacementIndex.Store(at)
		putMinPlacementIndex(a.engineBatch, a.keyPrefix, at)
	}
}
