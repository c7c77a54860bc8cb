package lean

import (
	"bytes"

	"golang.org/x/net/http2/hpack"
)

// headerCache caches the HPACK-encoded request headers of each method. Encoding a new method changes the
// dynamic table, which invalidates all cached blocks. Once the table contains all methods, the blocks are
// stable. A block is valid only at its position in the frame sequence, so callers must hold Conn.mu.
type headerCache struct {
	encoder *hpack.Encoder
	buffer  bytes.Buffer
	common  []hpack.HeaderField
	seen    map[string]bool
	blocks  map[string][]byte
}

func (h *headerCache) init(authority string, secure bool) {
	scheme := "http"
	if secure {
		scheme = "https"
	}
	h.encoder = hpack.NewEncoder(&h.buffer)
	h.common = []hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: scheme}, {Name: ":authority", Value: authority},
		{Name: "te", Value: "trailers"}, {Name: "content-type", Value: "application/grpc"},
		{Name: "user-agent", Value: "metastore-bench"},
	}
	h.reset()
}

func (h *headerCache) reset() { h.seen, h.blocks = map[string]bool{}, map[string][]byte{} }

// resize applies the server's limit on the size of the dynamic table.
func (h *headerCache) resize(limit uint32) {
	h.encoder.SetMaxDynamicTableSizeLimit(limit)
	h.reset()
}

// block returns the header block for a request to method. The result is valid until the next call.
func (h *headerCache) block(method string) []byte {
	if b := h.blocks[method]; b != nil {
		return b
	}
	h.buffer.Reset()
	for i, f := range h.common {
		if i == 1 { // pseudo-headers must precede regular headers
			_ = h.encoder.WriteField(hpack.HeaderField{Name: ":path", Value: method}) // writing to a bytes.Buffer cannot fail
		}
		_ = h.encoder.WriteField(f)
	}
	b := h.buffer.Bytes()
	switch {
	case h.encoder.MaxDynamicTableSize() < initialTableSize:
		// Entries may be evicted from a table this small, so blocks cannot be cached.
	case h.seen[method]:
		h.blocks[method] = bytes.Clone(b)
	default:
		h.seen[method] = true
		clear(h.blocks)
	}
	return b
}
