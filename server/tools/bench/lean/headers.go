package lean

import (
	"bytes"

	"golang.org/x/net/http2/hpack"
)

// requestHeaderCache caches the HPACK-encoded request headers of each gRPC method.
//
// The first request for a method changes HPACK's dynamic table, which invalidates all cached header blocks.
// Once the table contains all methods, the blocks no longer change. Callers must hold Conn.mu, because the
// blocks must be sent in the order in which they were encoded.
type requestHeaderCache struct {
	hpackEncoder        *hpack.Encoder
	buffer              bytes.Buffer
	commonFields        []hpack.HeaderField
	encodedMethods      map[string]bool
	headerBlockByMethod map[string][]byte
}

func (h *requestHeaderCache) init(authority, authToken string, secure bool) {
	scheme := "http"
	if secure {
		scheme = "https"
	}
	h.hpackEncoder = hpack.NewEncoder(&h.buffer)
	h.commonFields = []hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: scheme}, {Name: ":authority", Value: authority},
		{Name: "te", Value: "trailers"}, {Name: "content-type", Value: "application/grpc"},
		{Name: "user-agent", Value: "metastore-bench"},
	}
	if authToken != "" {
		h.commonFields = append(h.commonFields, hpack.HeaderField{Name: "token", Value: authToken})
	}
	h.reset()
}

func (h *requestHeaderCache) reset() {
	h.encodedMethods = map[string]bool{}
	h.headerBlockByMethod = map[string][]byte{}
}

// resizeDynamicTable applies the server's limit on the size of the HPACK dynamic table, and clears the cache.
func (h *requestHeaderCache) resizeDynamicTable(limit uint32) {
	h.hpackEncoder.SetMaxDynamicTableSizeLimit(limit)
	h.reset()
}

// headerBlockFor returns the header block for a request to method. The result is valid until the next call.
func (h *requestHeaderCache) headerBlockFor(method string) []byte {
	if b := h.headerBlockByMethod[method]; b != nil {
		return b
	}
	h.buffer.Reset()
	for i, f := range h.commonFields {
		if i == 1 { // Insert :path here, because pseudo-headers must precede regular headers.
			// Writing to a bytes.Buffer cannot fail.
			_ = h.hpackEncoder.WriteField(hpack.HeaderField{Name: ":path", Value: method})
		}
		_ = h.hpackEncoder.WriteField(f)
	}
	b := h.buffer.Bytes()
	switch {
	case h.hpackEncoder.MaxDynamicTableSize() < initialHPACKTableBytes:
		// Do not cache the header block. The HPACK dynamic table is so small that the entries it refers to
		// may be evicted.
	case h.encodedMethods[method]:
		h.headerBlockByMethod[method] = bytes.Clone(b)
	default:
		h.encodedMethods[method] = true
		clear(h.headerBlockByMethod)
	}
	return b
}
