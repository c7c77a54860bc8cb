package state

import (
	"encoding/binary"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
)

// The first group says in which group a keyspace is. That group then gets PlaceKeyspace, from
// whoever has created the keyspace or, after a crash, from its leader. Leaders may know an old
// state of the first group: so both commands name the applied index of that state, and a
// keyspace that was taken away does not come back.

// PlaceKeyspace is the command that makes a keyspace of the first group's catalogue in its
// group. at is the applied index of the first group where the keyspace was seen. Its body is
// at (8 bytes, big endian), the ID (4 bytes), flags as in the catalogue's rows, and the name.
func PlaceKeyspace(at uint64, i *KeyspaceInfo) Command {
	b := binary.BigEndian.AppendUint64(nil, at)
	b = appendID(b, i.ID)
	flags := byte(0)
	if i.Filling {
		flags = keyspaceFilling
	}
	return Command{Kind: KindKeyspacePlace, Body: appendString(append(b, flags), i.Name)}
}

// DisplaceKeyspace is the command that deletes a keyspace which, as the first group says, is
// no longer in this group. Its body is at and the ID, as for PlaceKeyspace.
//
// The group cannot check this, since it does not know the first group's state. So whoever proposes the
// command has to see that Machine.Deleted is true there, which never changes again.
func DisplaceKeyspace(at uint64, id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceDisplace, Body: appendID(binary.BigEndian.AppendUint64(nil, at), id)}
}

// DisplacedAt is the newest applied index of the first group at which a keyspace was taken
// away or brought back. Placements of an older state are refused.
func (m *Machine) DisplacedAt() uint64 { return m.displacedAt.Load() }

func putDisplacedAt(b *engine.Batch, prefix engine.Prefix, at uint64) {
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceDisplaced), binary.BigEndian.AppendUint64([]byte{rowVersion}, at))
}

func (a *applier) placeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	at := d.uint64()
	i := KeyspaceInfo{ID: KeyspaceID(d.uint32())}
	i.Filling = d.byte()&keyspaceFilling != 0
	i.Name = string(d.bytes())
	if err := d.ended(); err != nil {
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
	case at < a.m.displacedAt.Load():
		return nil, ErrOldPlacement
	}
	if k := a.m.retired[i.ID]; k != nil {
		if err := a.bringBack(k, i.Name); err != nil {
			return nil, err
		}
		a.noteDisplaced(at) // so that no old ShelveKeyspace follows
		return &pb.StatusResponse{Header: a.header()}, nil
	}
	k, err := a.m.openOther(i)
	if err != nil {
		return nil, err
	}
	a.m.byID[i.ID] = k
	putKeyspace(a.batch, a.prefix, &i)
	a.created = append(a.created, k)
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) displaceKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	at, id := d.uint64(), KeyspaceID(d.uint32())
	if err := d.ended(); err != nil {
		return nil, err
	}
	if a.m.group == FirstGroup {
		return nil, ErrMalformed
	}
	if k := a.m.byID[id]; k != nil {
		a.dropKeyspace(k)
	} else if k := a.m.retired[id]; k != nil {
		a.dropRetired(k)
	}
	a.noteDisplaced(at)
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) noteDisplaced(at uint64) {
	if at > a.m.displacedAt.Load() {
		a.m.displacedAt.Store(at)
		putDisplacedAt(a.batch, a.prefix, at)
	}
}
