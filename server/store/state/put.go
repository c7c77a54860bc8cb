package state

import (
	"encoding/binary"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/mvcc"
)

// Tags of etcdserverpb.PutRequest's fields: number << 3 | wire type.
const (
	tagPutKey         = 1<<3 | 2
	tagPutValue       = 2<<3 | 2
	tagPutLease       = 3<<3 | 0
	tagPutPrevKv      = 4<<3 | 0
	tagPutIgnoreValue = 5<<3 | 0
	tagPutIgnoreLease = 6<<3 | 0

	// Tags of TxnRequest and Compare.
	tagTxnCompare = 1<<3 | 2
	tagCompareKey = 3<<3 | 2
)

// DecodePut decodes a put, which most commands are. It is faster than protobuf, since key and value may alias
// body.
func DecodePut(body []byte, r *pb.PutRequest) error {
	*r = pb.PutRequest{} // faster than Reset
	if plainPut(body, r) {
		return nil
	}
	r.Reset()
	return decode(body, r)
}

// plainPut reads what marshalling a put gives: the known fields, each in its own
// wire type. Anything else is left to protobuf.
func plainPut(body []byte, r *pb.PutRequest) bool {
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

// putAnswer is a response in one piece of memory.
type putAnswer struct {
	resp   pb.PutResponse
	header pb.ResponseHeader
}

// answersAtOnce is how many answers are allocated at once. Whoever keeps one keeps all of them
// in memory.
const answersAtOnce = 32

func (a *applier) putResponse() *pb.PutResponse {
	if len(a.putAnswers) == 0 {
		a.putAnswers = make([]putAnswer, answersAtOnce)
	}
	answer := &a.putAnswers[0]
	a.putAnswers = a.putAnswers[1:]
	answer.resp.Header = &answer.header
	return &answer.resp
}

// leastWarm is the least number of keys for which warming pays.
const leastWarm = 4

// warm makes the next commands faster, see mvcc.Writer.Warm.
func (a *applier) warm(next []Command) {
	var keys [mvcc.WarmKeys][]byte
	n := 0
	for _, c := range next[:min(len(next), len(keys))] {
		if c.Keyspace != a.k.id {
			continue
		}
		if key := changedKey(c); key != nil {
			keys[n] = key
			n++
		}
	}
	if n >= leastWarm {
		a.w.Warm(keys[:n])
	}
}

// changedKey is the key that a command will probably change, nil if that is hard to tell. For a
// transaction it is the one that the first compare names.
func changedKey(c Command) []byte {
	switch c.Kind {
	case KindPut:
		return bytesField(c.Body, tagPutKey)
	case KindTxn:
		return bytesField(bytesField(c.Body, tagTxnCompare), tagCompareKey)
	}
	return nil
}

// bytesField returns a field with a length if only numbers come before it.
func bytesField(message []byte, tag byte) []byte {
	for len(message) > 1 {
		at := message[0]
		v, n := binary.Uvarint(message[1:])
		if n <= 0 || at&7 != 0 && at != tag {
			return nil
		}
		if message = message[1+n:]; at == tag {
			return message[:min(v, uint64(len(message)))]
		}
	}
	return nil
}
