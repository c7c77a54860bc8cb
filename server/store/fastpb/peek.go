package fastpb

import (
	"encoding/binary"
)

const (
	// These are the protobuf tags of the fields TxnRequest.compare and Compare.key.
	tagTxnCompare = 1<<3 | 2
	tagCompareKey = 3<<3 | 2
)

// PeekPutKey returns the key of an encoded PutRequest without decoding the rest. The result is only a hint:
// it may be empty or truncated if body is malformed or unusually encoded.
func PeekPutKey(body []byte) []byte { return peekBytesField(body, tagPutKey) }

// PeekFirstCompareKey returns the key of the first compare in an encoded TxnRequest. As with PeekPutKey, the
// result is only a hint.
func PeekFirstCompareKey(body []byte) []byte {
	return peekBytesField(peekBytesField(body, tagTxnCompare), tagCompareKey)
}

// peekBytesField returns the length-delimited field with the given tag, provided that only varint fields precede
// it.
func peekBytesField(message []byte, tag byte) []byte {
	for len(message) > 1 {
		at := message[0]
		v, n := binary.Uvarint(message[1:])
		isOtherNonVarint := at&7 != 0 && at != tag
		if n <= 0 || isOtherNonVarint {
			return nil
		}
		if message = message[1+n:]; at == tag {
			return message[:min(v, uint64(len(message)))]
		}
	}
	return nil
}
