package grpcserver

import (
	"context"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// requestHeader is the parsed and validated header block of a request. RPCs with identical fields on one
// connection share a requestHeader.
type requestHeader struct {
	fields []hpack.HeaderField // all header fields except grpc-timeout
	method *registeredMethod
	// inlineHandler serves RPCs with these header fields on the goroutine that reads the connection. It is
	// nil if the regular handler must serve them.
	inlineHandler InlineHandler
	ctx           context.Context // holds the gRPC peer and metadata; the parent context of all RPCs with this header
	// responseContentType is the content type of the response.
	responseContentType string
	// compressor is the compressor that the client chose, or nil. It is used for both the request and the response.
	compressor encoding.Compressor
	// rejectionStatus is the gRPC status with which the request is rejected, or nil if the request is served.
	rejectionStatus *status.Status
	// rejectionHTTPStatus is the HTTP status that is sent with rejectionStatus.
	rejectionHTTPStatus int
	// isMalformed is set if the fields violate HTTP/2.
	isMalformed bool
	// isPlainHTTP is set if the request is not gRPC and goes to the HTTP handler.
	isPlainHTTP bool
	// contentLength is the value of the content-length field, or -1 if the request has none.
	contentLength int64
	// expects100Continue is set if the client waits for "100 Continue" before it sends the body.
	expects100Continue bool
	// headerListBytes is the uncompressed size of all fields.
	headerListBytes int
}

// maxRejectionMessageBytes limits the error message for a rejected request, because the message may quote a
// large header value.
const maxRejectionMessageBytes = 1 << 10

func (h *requestHeader) setRejection(httpStatus int, code codes.Code, format string, args ...any) {
	if h.rejectionStatus == nil {
		text := fmt.Sprintf(format, args...)
		h.rejectionStatus = status.New(code, text[:min(len(text), maxRejectionMessageBytes)])
		h.rejectionHTTPStatus = httpStatus
	}
}

// parseRequestHeader validates the fields of a request in the same way as grpc.Server.
func parseRequestHeader(c *conn, fields []hpack.HeaderField) *requestHeader {
	s := c.server
	ctx := c.ctx
	h := &requestHeader{
		fields: slices.Clone(fields), responseContentType: grpcContentType, rejectionHTTPStatus: http.StatusOK,
		isMalformed: !areHeaderFieldsWellFormed(fields), contentLength: -1,
	}
	md := metadata.MD{}
	pseudo := map[string]string{}
	for _, f := range fields {
		switch f.Name {
		case ":method", ":path", ":scheme":
			pseudo[f.Name] = f.Value
		case "grpc-encoding":
			if h.compressor = encoding.GetCompressor(f.Value); h.compressor == nil && f.Value != encoding.Identity && f.Value != "" {
				h.setRejection(http.StatusOK, codes.Unimplemented, "grpc: Decompressor is not installed for grpc-encoding %q", f.Value)
			}
		case "content-length":
			n, err := strconv.ParseInt(f.Value, 10, 64)
			contradictsEarlier := h.contentLength >= 0 && h.contentLength != n
			h.isMalformed = h.isMalformed || err != nil || n < 0 || contradictsEarlier
			h.contentLength = n
			h.addMetadata(md, f)
		default:
			h.addMetadata(md, f)
		}
	}
	if s.httpHandler != nil && c.usesTLS && !isGRPCContentType(md["content-type"]) { // like etcd, serve only gRPC over plaintext HTTP/2
		h.isPlainHTTP = true
		h.rejectionStatus = nil
		h.ctx = ctx
		h.expects100Continue = slices.Contains(md["expect"], "100-continue")
		return h
	}
	h.checkContentType(md["content-type"])
	h.checkAuthority(md)
	if m := pseudo[":method"]; m != http.MethodPost {
		h.setRejection(http.StatusMethodNotAllowed, codes.Internal, "Received a HEADERS frame with :method %q which should be POST", m)
	}
	if h.method = s.methodByFullName[pseudo[":path"]]; h.method == nil {
		h.setRejection(http.StatusOK, codes.Unimplemented, "%s", s.unknownMethodMessage(pseudo[":path"]))
	}
	h.ctx = metadata.NewIncomingContext(ctx, md)
	if h.method != nil && h.method.InlineFactory != nil && h.rejectionStatus == nil && !h.isMalformed && h.compressor == nil {
		h.inlineHandler = h.method.InlineFactory(h.ctx)
	}
	return h
}

// areHeaderFieldsWellFormed reports whether fields conform to RFC 9113, 8.2 and 8.3: pseudo-headers come first and are
// unique, names are lowercase, and no field is connection-specific.
func areHeaderFieldsWellFormed(fields []hpack.HeaderField) bool {
	pseudo := map[string]bool{}
	regular := false
	for _, f := range fields {
		if !isValidFieldValue(f.Value) {
			return false
		}
		if f.IsPseudo() {
			known := slices.Contains([]string{":method", ":scheme", ":path", ":authority"}, f.Name)
			lacksValue := f.Value == "" && f.Name != ":authority"
			if regular || !known || pseudo[f.Name] || lacksValue {
				return false
			}
			pseudo[f.Name] = true
			continue
		}
		regular = true
		switch f.Name {
		case "connection", "proxy-connection", "keep-alive", "transfer-encoding", "upgrade":
			return false
		case "te":
			if f.Value != "trailers" {
				return false
			}
		}
		if !isValidFieldName(f.Name) {
			return false
		}
	}
	return pseudo[":method"] && pseudo[":scheme"] && pseudo[":path"]
}

func isValidFieldName(s string) bool {
	return httpguts.ValidHeaderFieldName(s) && strings.ToLower(s) == s
}

// isValidFieldValue reports whether a header value is free of NUL and line breaks.
func isValidFieldValue(s string) bool { return !strings.ContainsAny(s, "\x00\r\n") }

// areValidTrailers reports whether fields are allowed as the trailers of a request.
func areValidTrailers(fields []hpack.HeaderField) bool {
	return !slices.ContainsFunc(fields, func(f hpack.HeaderField) bool { return !isValidFieldName(f.Name) || !isValidFieldValue(f.Value) })
}

// addMetadata adds a field to the metadata, unless gRPC reserves the field.
func (h *requestHeader) addMetadata(md metadata.MD, f hpack.HeaderField) {
	if isReservedHeader(f.Name) && f.Name != "content-type" && f.Name != "user-agent" && f.Name != ":authority" {
		return
	}
	v := f.Value
	if strings.HasSuffix(f.Name, "-bin") {
		b, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(v, "="))
		if err != nil {
			h.setRejection(http.StatusBadRequest, codes.Internal, "malformed binary metadata %q in header %q: %v", v, f.Name, err)
		}
		v = string(b)
	}
	md[f.Name] = append(md[f.Name], v)
}

// contentSubtype returns the part of a content type after "application/grpc". ok is false if the content type
// is not gRPC.
func contentSubtype(types []string) (rest string, ok bool) {
	rest, ok = strings.CutPrefix(strings.ToLower(strings.Join(types, ", ")), grpcContentType)
	endsAtDelimiter := rest == "" || rest[0] == '+' || rest[0] == ';'
	return rest, ok && endsAtDelimiter
}

func isGRPCContentType(types []string) bool {
	_, ok := contentSubtype(types)
	return ok
}

func (h *requestHeader) checkContentType(types []string) {
	t := strings.Join(types, ", ")
	if rest, ok := contentSubtype(types); !ok {
		h.setRejection(http.StatusUnsupportedMediaType, codes.InvalidArgument, "invalid gRPC request content-type %q", t)
	} else if len(rest) > 1 {
		h.responseContentType = grpcContentType + "+" + rest[1:]
	}
}

// checkAuthority rejects a request unless it has exactly one :authority. A host field can stand in for it.
func (h *requestHeader) checkAuthority(md metadata.MD) {
	switch a, host := md[":authority"], md["host"]; {
	case len(a) > 1 || len(host) > 1:
		h.setRejection(http.StatusBadRequest, codes.Internal,
			"num values of :authority: %v, num values of host: %v, both must only have 1 value as per HTTP/2 spec", len(a), len(host))
	case len(a)+len(host) == 0:
		h.setRejection(http.StatusBadRequest, codes.Internal, "no host or :authority header present")
	case len(a) == 0:
		md[":authority"] = host
	}
	delete(md, "host")
}

// unknownMethodMessage returns gRPC's error message for a path that matches no registered method.
func (s *Server) unknownMethodMessage(path string) string {
	name, ok := strings.CutPrefix(path, "/")
	slash := strings.LastIndexByte(name, '/')
	if !ok || slash < 0 {
		return fmt.Sprintf("malformed method name: %q", path)
	}
	if service := name[:slash]; s.serviceInfoByName[service].Methods != nil {
		return fmt.Sprintf("unknown method %v for service %v", name[slash+1:], service)
	}
	return fmt.Sprintf("unknown service %v", name[:slash])
}

// isReservedHeader reports whether a header name is reserved by HTTP/2 or gRPC.
func isReservedHeader(name string) bool {
	if name == "" || name[0] == ':' {
		return true
	}
	switch name {
	case "content-type", "user-agent", "grpc-message-type", "grpc-encoding", "grpc-message", "grpc-status", "grpc-timeout", "te":
		return true
	}
	return false
}

// durationByTimeoutUnit holds the units of the grpc-timeout field.
var durationByTimeoutUnit = map[byte]time.Duration{
	'H': time.Hour, 'M': time.Minute, 'S': time.Second, 'm': time.Millisecond, 'u': time.Microsecond, 'n': time.Nanosecond,
}

// parseGRPCTimeout parses a grpc-timeout value: up to eight digits and a unit. Its error texts match
// grpc.Server's.
func parseGRPCTimeout(s string) (time.Duration, error) {
	switch {
	case len(s) < 2:
		return 0, fmt.Errorf("transport: timeout string is too short: %q", s)
	case len(s) > 9:
		return 0, fmt.Errorf("transport: timeout string is too long: %q", s)
	}
	unit, ok := durationByTimeoutUnit[s[len(s)-1]]
	if !ok {
		return 0, fmt.Errorf("transport: timeout unit is not recognized: %q", s)
	}
	n, err := strconv.ParseUint(s[:len(s)-1], 10, 64)
	if err != nil {
		return 0, err
	}
	if limit := uint64(1<<63-1) / uint64(unit); n > limit { // 99,999,999 hours overflow a Duration
		return 1<<63 - 1, nil
	}
	return time.Duration(n) * unit, nil
}
