package fastpb

import (
	"encoding/binary"
)

const (
	// Tags of TxnRequest and Compare.
	tagTxnCompare = 1<<3 | 2
	tagCompareKey = 3<<3 | 2
)

// PutKey returns the key of an encoded PutRequest without decoding the rest. The result is only a hint:
// it may be empty or truncated if body is malformed or unusually encoded.
func PutKey(body []byte) []byte { return bytesField(body, tagPutKey) }

// FirstCompareKey is like PutKey for the first compare of an encoded TxnRequest.
func FirstCompareKey(body []byte) []byte {
	return bytesField(bytesField(body, tagTxnCompare), tagCompareKey)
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
