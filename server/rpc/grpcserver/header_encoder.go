package grpcserver

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"strings"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const grpcContentType = "application/grpc"

// headerEncoder encodes response headers and trailers with HPACK. Only the fields that nearly all responses
// share are added to the dynamic table. Once they are in it, all successful RPCs have identical header
// blocks, which headerEncoder caches. The client decodes blocks in wire order, so the caller must hold
// conn.mu from encoding a block until it is appended.
type headerEncoder struct {
	hpackEncoder *hpack.Encoder
	buffer       bytes.Buffer
	// cachedOKHeaderBlock and cachedOKTrailerBlock are the encoded headers and trailers of a successful
	// response. They are nil until their fields are in the HPACK dynamic table.
	cachedOKHeaderBlock, cachedOKTrailerBlock []byte
	// maxHeaderListBytes is the largest header list that the client accepts, or 0 for no limit.
	// headerListBytes is the size of the header list that is being encoded. Both are sizes before HPACK
	// compression.
	maxHeaderListBytes, headerListBytes int
}

func (f *headerEncoder) init() { f.hpackEncoder = hpack.NewEncoder(&f.buffer) }

// resizeDynamicTable limits the HPACK dynamic table to the size that the client allows.
func (f *headerEncoder) resizeDynamicTable(limit uint32) {
	f.hpackEncoder.SetMaxDynamicTableSizeLimit(limit)
	f.cachedOKHeaderBlock = nil
	f.cachedOKTrailerBlock = nil
}

func (f *headerEncoder) writeField(name, value string, common bool) {
	field := hpack.HeaderField{Name: name, Value: value, Sensitive: !common}
	f.headerListBytes += int(field.Size())
	_ = f.hpackEncoder.WriteField(field) // writing to a bytes.Buffer cannot fail
}

func (f *headerEncoder) reset() {
	f.buffer.Reset()
	f.headerListBytes = 0
}

// exceedsHeaderListLimit reports whether the header block that is being encoded exceeds the client's
// SETTINGS_MAX_HEADER_LIST_SIZE.
func (f *headerEncoder) exceedsHeaderListLimit() bool {
	return f.maxHeaderListBytes > 0 && f.headerListBytes > f.maxHeaderListBytes
}

// encodeAndCacheFields encodes the name-value pairs of header fields that nearly all responses share. Once all
// of them are in the HPACK table, each encodes to a single byte, and the encoded block is saved in *cache for
// reuse.
func (f *headerEncoder) encodeAndCacheFields(cache *[]byte, fields ...string) []byte {
	f.reset()
	for i := 0; i < len(fields); i += 2 {
		f.writeField(fields[i], fields[i+1], true)
	}
	b := f.buffer.Bytes()
	if len(b) == len(fields)/2 {
		*cache = bytes.Clone(b)
	} else { // a field was added to the HPACK table, so the indexes in the cached blocks are stale
		f.cachedOKHeaderBlock = nil
		f.cachedOKTrailerBlock = nil
	}
	return b
}

// encodeHeaders returns the header block of a response.
func (f *headerEncoder) encodeHeaders(h *requestHeader, md metadata.MD) []byte {
	plain := h.responseContentType == grpcContentType && h.compressor == nil && len(md) == 0
	if plain && f.cachedOKHeaderBlock != nil {
		return f.cachedOKHeaderBlock
	}
	if plain {
		return f.encodeAndCacheFields(&f.cachedOKHeaderBlock, ":status", "200", "content-type", grpcContentType)
	}
	f.reset()
	f.writeField(":status", "200", false)
	f.writeField("content-type", h.responseContentType, false)
	if h.compressor != nil {
		f.writeField("grpc-encoding", h.compressor.Name(), false)
	}
	if f.writeMetadata(md); f.exceedsHeaderListLimit() && len(md) > 0 {
		return f.encodeHeaders(h, nil)
	}
	return f.buffer.Bytes()
}

// encodeTrailers returns the trailer block of a response. For a trailers-only response, httpStatus is its HTTP
// status; otherwise it is 0. If the block is too large for the client, the status message and the metadata
// are omitted.
func (f *headerEncoder) encodeTrailers(httpStatus int, h *requestHeader, st *status.Status, md metadata.MD) []byte {
	if httpStatus == 0 && st.Code() == codes.OK && len(md) == 0 {
		if f.cachedOKTrailerBlock != nil {
			return f.cachedOKTrailerBlock
		}
		return f.encodeAndCacheFields(&f.cachedOKTrailerBlock, "grpc-status", "0")
	}
	f.reset()
	if httpStatus != 0 {
		f.writeField(":status", strconv.Itoa(httpStatus), false)
		f.writeField("content-type", h.responseContentType, false)
	}
	f.writeField("grpc-status", strconv.Itoa(int(st.Code())), false)
	if m := st.Message(); m != "" {
		f.writeField("grpc-message", encodeStatusMessage(m), false)
	}
	if p := st.Proto(); len(p.GetDetails()) > 0 {
		if b, err := proto.Marshal(p); err == nil {
			f.writeField("grpc-status-details-bin", base64.RawStdEncoding.EncodeToString(b), false)
		}
	}
	f.writeMetadata(md)
	canShrink := len(md) > 0 || st.Message() != ""
	if f.exceedsHeaderListLimit() && canShrink {
		return f.encodeTrailers(httpStatus, h, status.New(st.Code(), ""), nil)
	}
	return f.buffer.Bytes()
}

func (f *headerEncoder) writeMetadata(md metadata.MD) {
	for name, values := range md {
		if isReservedHeader(name) {
			continue
		}
		for _, v := range values {
			if strings.HasSuffix(name, "-bin") {
				v = base64.RawStdEncoding.EncodeToString([]byte(v))
			}
			f.writeField(name, v, false)
		}
	}
}

// appendHeadersFrames appends a block as a HEADERS frame, with CONTINUATION frames if it is large.
func appendHeadersFrames(out, block []byte, maxFrame int, flags http2.Flags, id uint32) []byte {
	kind := http2.FrameHeaders
	for {
		n := min(len(block), maxFrame)
		if n == len(block) {
			flags |= http2.FlagHeadersEndHeaders
		}
		out = append(appendFrameHeader(out, n, kind, flags, id), block[:n]...)
		if block = block[n:]; len(block) == 0 {
			return out
		}
		kind = http2.FrameContinuation
		flags = 0
	}
}

// encodeStatusMessage percent-encodes a status message as gRPC does: the percent sign and all bytes other
// than printable ASCII become %XX. Invalid UTF-8 becomes U+FFFD.
func encodeStatusMessage(s string) string {
	const digits = "0123456789ABCDEF"
	var b strings.Builder
	for _, r := range s {
		if r >= ' ' && r <= '~' && r != '%' {
			b.WriteRune(r)
			continue
		}
		for _, c := range []byte(string(r)) {
			b.Write([]byte{'%', digits[c>>4], digits[c&15]})
		}
	}
	return b.String()
}
