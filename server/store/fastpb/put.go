package fastpb

import (
	"encoding/binary"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

// Tags of etcdserverpb.PutRequest's fields: number << 3 | wire type.
const (
	tagPutKey         = 1<<3 | 2
	tagPutValue       = 2<<3 | 2
	tagPutLease       = 3<<3 | 0
	tagPutPrevKv      = 4<<3 | 0
	tagPutIgnoreValue = 5<<3 | 0
	tagPutIgnoreLease = 6<<3 | 0
)

// DecodePut decodes a PutRequest into r. The key and value may alias body, which makes it faster than
// proto.Unmarshal.
func DecodePut(body []byte, r *pb.PutRequest) error {
	*r = pb.PutRequest{} // assigning the zero value is faster than r.Reset
	if tryDecodePut(body, r) {
		return nil
	}
	r.Reset()
	return proto.Unmarshal(body, r)
}

// tryDecodePut decodes a put that has only known fields with their expected wire types. It returns false for
// anything else.
func tryDecodePut(body []byte, r *pb.PutRequest) bool {
	for len(body) > 0 {
		tag := body[0]
		v, n := binary.Uvarint(body[1:])
		if n <= 0 {
			return false
		}
		body = body[1+n:]
		switch tag {
		case tagPutKey, tagPutValue:
			if v == 0 || v > uint64(len(body)) {
				return false
			}
			if tag == tagPutKey {
				r.Key = body[:v:v]
			} else {
				r.Value = body[:v:v]
			}
			body = body[v:]
		case tagPutLease:
			r.Lease = int64(v)
		case tagPutPrevKv:
			r.PrevKv = v != 0
		case tagPutIgnoreValue:
			r.IgnoreValue = v != 0
		case tagPutIgnoreLease:
			r.IgnoreLease = v != 0
		default:
			return false
		}
	}
	return true
}
