package mvcc

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/encoding/protowire"

	"metastore.io/metastore/server/store/engine"
)

// Tags of mvccpb.KeyValue's fields: number << 3 | wire type.
const (
	protoTagKey            = 1<<3 | 2
	protoTagCreateRevision = 2<<3 | 0
	protoTagModRevision    = 3<<3 | 0
	protoTagVersion        = 4<<3 | 0
	protoTagValue          = 5<<3 | 2
	protoTagLease          = 6<<3 | 0
)

// maxRowOverheadBytes is the maximum length of a row, excluding its key and value.
const maxRowOverheadBytes = 6 * (1 + binary.MaxVarintLen64)

// appendRow appends kv in the same encoding as proto.Marshal. If dst has enough capacity, kv's Key and Value
// alias dst afterwards.
func appendRow(dst []byte, kv *mvccpb.KeyValue) []byte {
	dst = appendBytesField(dst, protoTagKey, kv.Key)
	kv.Key = lastNBytes(dst, len(kv.Key))
	dst = appendIntField(dst, protoTagCreateRevision, kv.CreateRevision)
	dst = appendIntField(dst, protoTagModRevision, kv.ModRevision)
	dst = appendIntField(dst, protoTagVersion, kv.Version)
	dst = appendBytesField(dst, protoTagValue, kv.Value)
	kv.Value = lastNBytes(dst, len(kv.Value))
	return appendIntField(dst, protoTagLease, kv.Lease)
}

// encodedRowLen returns the number of bytes that appendRow appends for kv.
func encodedRowLen(kv *mvccpb.KeyValue) (n int) {
	for _, b := range [...][]byte{kv.Key, kv.Value} {
		if len(b) > 0 {
			n += 1 + protowire.SizeBytes(len(b))
		}
	}
	for _, v := range [...]int64{kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease} {
		if v != 0 {
			n += 1 + protowire.SizeVarint(uint64(v))
		}
	}
	return n
}

func lastNBytes(b []byte, n int) []byte { return b[len(b)-n : len(b) : len(b)] }

func appendIntField(dst []byte, tag byte, v int64) []byte {
	if v == 0 {
		return dst
	}
	return binary.AppendUvarint(append(dst, tag), uint64(v))
}

func appendBytesField(dst []byte, tag byte, v []byte) []byte {
	if len(v) == 0 {
		return dst
	}
	dst = binary.AppendUvarint(append(dst, tag), uint64(len(v)))
	return append(dst, v...)
}

// DecodeRow decodes a row into an empty kv, whose Key and Value then alias the row. An unknown field is
// treated as corruption, not as an extension.
func DecodeRow(row []byte, kv *mvccpb.KeyValue) error {
	for rest := row; len(rest) > 0; {
		tag := rest[0]
		v, n := binary.Uvarint(rest[1:])
		if n <= 0 {
			return newRowDecodeError(row, tag)
		}
		rest = rest[1+n:]
		if tag == protoTagKey || tag == protoTagValue {
			if v > uint64(len(rest)) {
				return newRowDecodeError(row, tag)
			}
			part := rest[:v:v]
			rest = rest[v:]
			if tag == protoTagKey {
				kv.Key = part
			} else {
				kv.Value = part
			}
			continue
		}
		if !setIntField(kv, tag, int64(v)) {
			return newRowDecodeError(row, tag)
		}
	}
	return nil
}

func setIntField(kv *mvccpb.KeyValue, tag byte, v int64) bool {
	switch tag {
	case protoTagCreateRevision:
		kv.CreateRevision = v
	case protoTagModRevision:
		kv.ModRevision = v
	case protoTagVersion:
		kv.Version = v
	case protoTagLease:
		kv.Lease = v
	default:
		return false
	}
	return true
}

func newRowDecodeError(row []byte, tag byte) error {
	return fmt.Errorf("mvcc: cannot decode a row of %d bytes at tag %d: %w", len(row), tag, engine.ErrCorrupt)
}
