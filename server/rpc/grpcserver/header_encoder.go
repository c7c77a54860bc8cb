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

const contentType = "application/grpc"

// headerEncoder encodes response headers and trailers with HPACK. Only the fields that nearly all responses
// share are added to the dynamic table. Once they are in it, all successful RPCs have identical header
// blocks, which headerEncoder caches. The client decodes blocks in wire order, so the caller must hold
// conn.mu from encoding a block until it is appended.
type headerEncoder struct {
	encoder *hpack.Encoder
	buffer  bytes.Buffer
	// okHeaders and okTrailers are the cached blocks of a successful response. They are nil until the dynamic
	// table holds their fields.
	okHeaders, okTrailers []byte
	// maxHeaderListBytes is the largest header list that the client accepts, or 0 for no limit.
	// headerListBytes is the size of the block in buffer. Both are uncompressed sizes.
	limit, size int
}

func (f *headerEncoder) init() { f.encoder = hpack.NewEncoder(&f.buffer) }

// resize limits the HPACK dynamic table to the size that the client allows.
func (f *headerEncoder) resize(limit uint32) {
	f.encoder.SetMaxDynamicTableSizeLimit(limit)
	f.okHeaders, f.okTrailers = nil, nil
}

func (f *headerEncoder) write(name, value string, common bool) {
	field := hpack.HeaderField{Name: name, Value: value, Sensitive: !common}
	f.size += int(field.Size())
	_ = f.encoder.WriteField(field) // writing to a bytes.Buffer cannot fail
}

func (f *headerEncoder) reset() {
	f.buffer.Reset()
	f.size = 0
}

// isTooLarge reports whether the block exceeds the client's limit.
func (f *headerEncoder) isTooLarge() bool { return f.limit > 0 && f.size > f.limit }

// commonBlock encodes fields that nearly all responses share. Once each field encodes to a single byte, all
// of them are in the HPACK table, and the block is stored in cache.
func (f *headerEncoder) commonBlock(cache *[]byte, fields ...string) []byte {
	f.reset()
	for i := 0; i < len(fields); i += 2 {
		f.write(fields[i], fields[i+1], true)
	}
	b := f.buffer.Bytes()
	if len(b) == len(fields)/2 {
		*cache = bytes.Clone(b)
	} else { // the table has changed, so the indexes in the cached blocks are stale
		f.okHeaders, f.okTrailers = nil, nil
	}
	return b
}

// headers returns the header block of a response.
func (f *headerEncoder) headers(h *requestHeader, md metadata.MD) []byte {
	plain := h.contentType == contentType && h.compressor == nil && len(md) == 0
	if plain && f.okHeaders != nil {
		return f.okHeaders
	}
	if plain {
		return f.commonBlock(&f.okHeaders, ":status", "200", "content-type", contentType)
	}
	f.reset()
	f.write(":status", "200", false)
	f.write("content-type", h.contentType, false)
	if h.compressor != nil {
		f.write("grpc-encoding", h.compressor.Name(), false)
	}
	if f.writeMetadata(md); f.isTooLarge() && len(md) > 0 {
		return f.headers(h, nil)
	}
	return f.buffer.Bytes()
}

// trailers returns the trailer block of a response. For a trailers-only response, httpStatus is its HTTP
// status; otherwise it is 0. If the block is too large for the client, the status message and the metadata
// are omitted.
func (f *headerEncoder) trailers(httpStatus int, h *requestHeader, st *status.Status, md metadata.MD) []byte {
	if httpStatus == 0 && st.Code() == codes.OK && len(md) == 0 {
		if f.okTrailers != nil {
			return f.okTrailers
		}
		return f.commonBlock(&f.okTrailers, "grpc-status", "0")
	}
	f.reset()
	if httpStatus != 0 {
		f.write(":status", strconv.Itoa(httpStatus), false)
		f.write("content-type", h.contentType, false)
	}
	f.write("grpc-status", strconv.Itoa(int(st.Code())), false)
	if m := st.Message(); m != "" {
		f.write("grpc-message", encodeStatusMessage(m), false)
	}
	if p := st.Proto(); len(p.GetDetails()) > 0 {
		if b, err := proto.Marshal(p); err == nil {
			f.write("grpc-status-details-bin", base64.RawStdEncoding.EncodeToString(b), false)
		}
	}
	f.writeMetadata(md)
	if f.isTooLarge() && (len(md) > 0 || st.Message() != "") {
		return f.trailers(httpStatus, h, status.New(st.Code(), ""), nil)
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
			f.write(name, v, false)
		}
	}
}

// appendHeaders appends a block as a HEADERS frame, with CONTINUATION frames if it is large.
func appendHeaders(out, block []byte, maxFrame int, flags http2.Flags, id uint32) []byte {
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
		kind, flags = http2.FrameContinuation, 0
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
