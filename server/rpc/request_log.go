package rpc

import (
	"context"
	"log/slog"
	"path"
	"strconv"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/callmetrics"
)

// recordCall records the metrics of a finished unary RPC and reports whether it should be logged. Slow RPCs
// are logged as warnings, and all others at debug level.
func (s *Server) recordCall(method *callmetrics.Method, took time.Duration, err error) (shouldLog bool) {
	method.Sent.Inc()
	method.ObserveHandled(took, err)
	return s.opts.Logger.Enabled(context.Background(), s.logLevelFor(took))
}

func (s *Server) logLevelFor(took time.Duration) slog.Level {
	if took > s.opts.WarnRequestAfter {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

// log logs the RPC's method, keys, sizes and client address. It never logs values.
func (c *unaryCall) log(resp any, took time.Duration) {
	remote := ""
	if p, ok := peer.FromContext(c.Context); ok {
		remote = p.Addr.String()
	}
	requests, requestBytes := messageStats(c.request)
	responses, responseBytes := messageStats(resp)
	c.s.opts.Logger.Log(c.Context, c.s.logLevelFor(took), "request stats",
		"start time", c.startTime, "time spent", took, "remote", remote,
		"response type", c.header.method.Name, "request count", requests, "request size", requestBytes,
		"response count", responses, "response size", responseBytes+c.extraKVs.SizeBytes(), "request content", summarizeRequest(c.header.method.Name, c.request))
}

// messageStats returns the number of keys in a message and its encoded size.
func messageStats(m any) (count int64, sizeBytes int) {
	msg, ok := m.(proto.Message)
	if !ok || !msg.ProtoReflect().IsValid() {
		return 0, 0
	}
	switch t := m.(type) {
	case *pb.RangeResponse:
		count = t.GetCount()
	case *pb.PutRequest, *pb.DeleteRangeRequest:
		count = 1
	case *pb.DeleteRangeResponse:
		count = t.GetDeleted()
	case *pb.TxnRequest:
		count = int64(len(t.GetSuccess()) + len(t.GetFailure()))
	}
	return count, proto.Size(msg)
}

// summarizeRequest formats the method and keys of a request for the log.
func summarizeRequest(method string, req any) string {
	name := path.Base(method)
	switch t := req.(type) {
	case *pb.RangeRequest:
		return name + " key:" + quoteKey(t.GetKey()) + " range_end:" + quoteKey(t.GetRangeEnd())
	case *pb.PutRequest:
		return name + " key:" + quoteKey(t.GetKey())
	case *pb.DeleteRangeRequest:
		return name + " key:" + quoteKey(t.GetKey()) + " range_end:" + quoteKey(t.GetRangeEnd())
	}
	return name
}

// maxLoggedKeyBytes is the length at which keys are truncated in the log.
const maxLoggedKeyBytes = 256

func quoteKey(key []byte) string {
	if len(key) > maxLoggedKeyBytes {
		return strconv.Quote(string(key[:maxLoggedKeyBytes])) + "..."
	}
	return strconv.Quote(string(key))
}
