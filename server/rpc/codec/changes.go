package codec

import (
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/budget"
	"metastore.io/metastore/server/rpc/metastorepb"
)

var (
	keyspacesFieldNumber = (*metastorepb.ChangesResponse)(nil).ProtoReflect().Descriptor().Fields().ByName("keyspaces").Number()
	rowsFieldNumber      = (*metastorepb.KeyspaceChanges)(nil).ProtoReflect().Descriptor().Fields().ByName("rows").Number()
)

// canSendRowsInPlace reports whether a keyspace's rows are sent without copying. Rows that use only a small
// part of their buffer are copied, because the budget accounts only for their length.
func canSendRowsInPlace(k *metastorepb.KeyspaceChanges) bool {
	return len(k.Rows) > budget.MaxUnreservedMessageBytes && cap(k.Rows) <= 4*len(k.Rows)
}

// marshalChanges encodes a response in which canSendRowsInPlace holds for some keyspace. Those rows are sent
// in place, and their buffers are recycled afterwards. Copying them would double the cost of an archiver to a
// busy member (make bench WORKLOAD=changes).
func (r *largeResponse) marshalChanges(m *metastorepb.ChangesResponse) (out mem.BufferSlice, err error) {
	keyspaces := m.Keyspaces
	r.message, r.hasPreEncodedBuffers, m.Keyspaces = nil, true, nil
	b, err := proto.Marshal(m)
	for _, k := range keyspaces {
		if err != nil {
			break
		}
		b = protowire.AppendVarint(protowire.AppendTag(b, keyspacesFieldNumber, protowire.BytesType), uint64(proto.Size(k)))
		var rows []byte
		if canSendRowsInPlace(k) {
			rows, k.Rows = k.Rows, nil
		}
		if b, err = (proto.MarshalOptions{}).MarshalAppend(b, k); rows != nil {
			b = protowire.AppendVarint(protowire.AppendTag(b, rowsFieldNumber, protowire.BytesType), uint64(len(rows)))
			r.unsentBufferCount.Add(1)
			out, b = append(out, mem.SliceBuffer(b), mem.NewBuffer(&rows, r)), nil
		}
	}
	if err != nil {
		r.reservation.Release()
		return nil, err
	}
	if !mem.IsBelowBufferPoolingThreshold(cap(b)) { // hold the reservation until a large remainder has been sent too
		r.unsentBufferCount.Add(1)
	}
	return append(out, mem.NewBuffer(&b, r)), nil
}
