package grpcserver

const (
	// maxCachedHeaderBlockBytes limits the length of a cached header block, and maxCachedHeaderBlocks limits their
	// number.
	maxCachedHeaderBlockBytes, maxCachedHeaderBlocks = 64, 64
)

// headerBlockCache maps HPACK-encoded header blocks to their parsed headers. Most clients send all fields of
// an RPC as indexes into the HPACK table (RFC 7541), so the same bytes mean the same fields until that table
// changes.
type headerBlockCache map[string]*requestHeader

func (p headerBlockCache) findHeader(block []byte) *requestHeader {
	if len(block) > maxCachedHeaderBlockBytes {
		return nil
	}
	return p[string(block)]
}

// recordDecodedBlock must be called after every header block that the HPACK decoder processes. It caches h,
// the parsed form of the block, or clears the cache if the block may have changed the HPACK table. h is nil
// if the header should not be cached.
func (p headerBlockCache) recordDecodedBlock(block []byte, h *requestHeader, timeout string) {
	switch {
	case !hasOnlyIndexedFields(block):
		clear(p) // a literal field may have changed the HPACK table, and with it the meaning of the cached blocks
	case h == nil || timeout != "" || len(block) > maxCachedHeaderBlockBytes || len(p) >= maxCachedHeaderBlocks:
	default:
		p[string(block)] = h
	}
}

// hasOnlyIndexedFields reports whether a header block consists only of indexed fields (RFC 7541, 6.1).
func hasOnlyIndexedFields(block []byte) bool {
	for i := 0; i < len(block); i++ {
		if block[i] < 0x80 {
			return false
		}
		if block[i] == 0xff { // the index continues in the following bytes (RFC 7541, 5.1)
			for i++; i < len(block) && block[i] >= 0x80; i++ {
			}
		}
	}
	return true
}
