package grpcserver

const (
	// maxPackedBytes limits the length of a remembered header block, and maxPacked limits how
	// many are remembered.
	maxPackedBytes, maxPacked = 64, 64
)

// packedHeads maps encoded header blocks to their heads. Most clients send all fields of a call as
// indexes into a table that both sides keep (HPACK, RFC 7541). The same bytes then mean the same
// fields until the table changes.
type packedHeads map[string]*head

func (p packedHeads) find(packed []byte) *head {
	if len(packed) > maxPackedBytes {
		return nil
	}
	return p[string(packed)]
}

// add is called after a header block was decoded. h is its head, or nil if the reader does not
// remember it.
func (p packedHeads) add(packed []byte, h *head, timeout string) {
	switch {
	case !allIndexed(packed):
		clear(p) // the table may have changed
	case h == nil || timeout != "" || len(packed) > maxPackedBytes || len(p) >= maxPacked:
	default:
		p[string(packed)] = h
	}
}

// allIndexed tells whether a header block consists only of indexes into the table (RFC 7541, 6.1).
func allIndexed(packed []byte) bool {
	for i := 0; i < len(packed); i++ {
		if packed[i] < 0x80 {
			return false
		}
		if packed[i] == 0xff { // the index continues in the next bytes (5.1)
			for i++; i < len(packed) && packed[i] >= 0x80; i++ {
			}
		}
	}
	return true
}
