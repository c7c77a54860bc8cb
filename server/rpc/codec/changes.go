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

// canSendRowsWithoutCopy reports whether the encoded changes of a keyspace can be passed to gRPC without
// copying them. They must be large and fill at least a quarter of their buffer, because the memory budget
// counts only their length, while the whole buffer stays allocated until they are sent.
func canSendRowsWithoutCopy(k *metastorepb.KeyspaceChanges) bool {
	return len(k.Rows) > budget.MaxBudgetExemptBytes && cap(k.Rows) <= 4*len(k.Rows)
}

// marshalChanges encodes a change feed response without copying its large row buffers (see
// canSendRowsWithoutCopy). The buffers are recycled after they are sent. Copying them would double the load that
// a change archiver puts on a busy member (make bench WORKLOAD=changes).
func (r *largeResponse) marshalChanges(m *metastorepb.ChangesResponse) (out mem.BufferSlice, err error) {
	keyspaces := m.Keyspaces
	r.message = nil
	r.hasPreEncodedBuffers = true
	m.Keyspaces = nil
	b, err := proto.Marshal(m)
	for _, k := range keyspaces {
		if err != nil {
			break
		}
		b = protowire.AppendVarint(protowire.AppendTag(b, keyspacesFieldNumber, protowire.BytesType), uint64(proto.Size(k)))
		var rows []byte
		if canSendRowsWithoutCopy(k) {
			rows = k.Rows
			k.Rows = nil
		}
		if b, err = (proto.MarshalOptions{}).MarshalAppend(b, k); rows != nil {
			b = protowire.AppendVarint(protowire.AppendTag(b, rowsFieldNumber, protowire.BytesType), uint64(len(rows)))
			r.unsentBufferCount.Add(1)
			out = append(out, mem.SliceBuffer(b), mem.NewBuffer(&rows, r))
			b = nil
		}
	}
	if err != nil {
		r.reservation.Release()
		return nil, err
	}
	// gRPC calls Put only for large buffers. Count this buffer as unsent only if it is large, or the count
	// would never reach zero.
	if !mem.IsBelowBufferPoolingThreshold(cap(b)) {
		r.unsentBufferCount.Add(1)
	}
	return append(out, mem.NewBuffer(&b, r)), nil
}
