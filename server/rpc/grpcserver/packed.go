package grpcserver

const (
	// maxCachedBlockBytes limits the length of a cached header block, and maxCachedBlocks limits their
	// number.
	maxPackedBytes, maxPacked = 64, 64
)

// headerBlockCache maps HPACK-encoded header blocks to their parsed headers. Most clients send all fields of
// an RPC as indexes into the HPACK table (RFC 7541), so the same bytes mean the same fields until that table
// changes.
type packedHeads map[string]*head

func (p packedHeads) find(packed []byte) *head {
	if len(packed) > maxPackedBytes {
		return nil
	}
	return p[string(packed)]
}

// add must be called after every decoded header block. h is the block's parsed header, or nil if the reader
// has not cached that header.
func (p packedHeads) add(packed []byte, h *head, timeout string) {
	switch {
	case !allIndexed(packed):
		clear(p) // the HPACK table may have changed
	case h == nil || timeout != "" || len(packed) > maxPackedBytes || len(p) >= maxPacked:
	default:
		p[string(packed)] = h
	}
}

// allIndexed reports whether a header block consists only of indexed fields (RFC 7541, 6.1).
func allIndexed(packed []byte) bool {
	for i := 0; i < len(packed); i++ {
		if packed[i] < 0x80 {
			return false
		}
		if packed[i] == 0xff { // the index continues in the following bytes (RFC 7541, 5.1)
			for i++; i < len(packed) && packed[i] >= 0x80; i++ {
			}
		}
	}
	return true
}
