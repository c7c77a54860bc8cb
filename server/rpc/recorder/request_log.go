package recorder

import (
	"fmt"
	"log/slog"
	"path"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// maxLoggedKeyBytes is the length at which keys and names are truncated in the log.
	maxLoggedKeyBytes = 256
	// maxLoggedKeys is how many keys of a transaction are in the log.
	maxLoggedKeys = 8
)

// logRequestStats logs a unary RPC's method, keys, sizes and client, but never values. Slow RPCs are logged as
// warnings, and all others at debug level.
func (rec *Recorder) logRequestStats(r Request) {
	level := slog.LevelDebug
	// Anyone can cause failed logins, and enough of them are slow. logSecurityEvent limits their lines.
	isFailedLogin := r.Err != nil && r.Metadata.Method.Audit.IsLogin
	if r.Took > r.Metadata.Method.SlowThreshold && !isFailedLogin {
		level = slog.LevelWarn
	}
	if !rec.opts.Logger.Enabled(r.Ctx, level) {
		return
	}
	client := r.client()
	rec.opts.Logger.Log(r.Ctx, level, "request stats",
		"start time", r.StartTime, "time spent", r.Took, "remote", client.Address,
		"keyspace", truncateForLog(r.keyspace()), "user", truncateForLog(client.Name()),
		"response type", r.Metadata.Method.FullName,
		"request count", messageKeyCount(r.Request), "request size", messageBytes(r.Request),
		"response count", messageKeyCount(r.Response), "response size", r.responseBytes(),
		"request content", summarizeRequest(r))
}

// messageKeyCount returns the number of keys in a message.
func messageKeyCount(m any) int64 {
	switch t := m.(type) {
	case *pb.RangeResponse:
		return t.GetCount()
	case *pb.PutRequest, *pb.DeleteRangeRequest:
		return 1
	case *pb.DeleteRangeResponse:
		return t.GetDeleted()
	case *pb.TxnRequest:
		return int64(len(t.GetSuccess()) + len(t.GetFailure()))
	}
	return 0
}

// summarizeRequest formats the method and keys of a request for the log.
func summarizeRequest(r Request) string {
	words := []string{path.Base(r.Metadata.Method.FullName)}
	count := 0
	_, isTxn := r.Request.(*pb.TxnRequest)
	visitKeys(r.Request, r.Response, func(k keyAccess) bool {
		if count++; count > maxLoggedKeys {
			words = append(words, "...")
			return false
		}
		if isTxn {
			words = append(words, k.op)
		}
		words = append(words, "key:"+quoteKeyForLog(k.key))
		isRangeRequest := !isTxn && k.op != "put"
		if len(k.rangeEnd) > 0 || isRangeRequest {
			words = append(words, "range_end:"+quoteKeyForLog(k.rangeEnd))
		}
		if k.limit != 0 {
			words = append(words, fmt.Sprint("limit:", k.limit))
		}
		return true
	})
	return strings.Join(words, " ")
}

func quoteKeyForLog(key []byte) string {
	if len(key) > maxLoggedKeyBytes {
		return strconv.Quote(string(key[:maxLoggedKeyBytes])) + "..."
	}
	return strconv.Quote(string(key))
}

// truncateForLog is escapeForLog for names.
func truncateForLog(text string) string { return escapeForLog(text, maxLoggedKeyBytes) }

// escapeForLog returns a bounded copy of untrusted text, with the escapes of a Go string literal for backslashes,
// quotes, and everything that is not printable.
func escapeForLog[T string | []byte](text T, maxBytes int) string {
	if len(text) == 0 {
		return ""
	}
	quoted := strconv.Quote(string(text[:min(len(text), maxBytes)]))
	if quoted = quoted[1 : len(quoted)-1]; len(text) > maxBytes {
		return quoted + "..."
	}
	return quoted
}
