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

// recordCallMetrics records the metrics of a finished unary RPC and reports whether it should be logged. Slow RPCs
// are logged as warnings, and all others at debug level.
func (s *Server) recordCallMetrics(method *callmetrics.MethodMetrics, took time.Duration, err error) (shouldLog bool) {
	method.MessagesSent.Inc()
	method.ObserveHandled(took, err)
	return s.opts.Logger.Enabled(context.Background(), s.logLevelForLatency(took))
}

func (s *Server) logLevelForLatency(took time.Duration) slog.Level {
	if took > s.opts.SlowRequestThreshold {
		return slog.LevelWarn
	}
	return slog.LevelDebug
}

// logRequestStats logs the RPC's method, keys, sizes and client address. It never logs values.
func (c *unaryCall) logRequestStats(resp any, took time.Duration) {
	remote := ""
	if p, ok := peer.FromContext(c.Context); ok {
		remote = p.Addr.String()
	}
	requests, requestBytes := messageKeyCountAndSize(c.request)
	responses, responseBytes := messageKeyCountAndSize(resp)
	c.server.opts.Logger.Log(c.Context, c.server.logLevelForLatency(took), "request stats",
		"start time", c.startTime, "time spent", took, "remote", remote,
		"response type", c.metadata.method.fullName, "request count", requests, "request size", requestBytes,
		"response count", responses, "response size", responseBytes+c.encodedResponseKVs.SizeBytes(),
		"request content", summarizeRequest(c.metadata.method.fullName, c.request))
}

// messageKeyCountAndSize returns the number of keys in a message and its encoded size.
func messageKeyCountAndSize(m any) (count int64, sizeBytes int) {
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
		return name + " key:" + quoteKeyForLog(t.GetKey()) + " range_end:" + quoteKeyForLog(t.GetRangeEnd())
	case *pb.PutRequest:
		return name + " key:" + quoteKeyForLog(t.GetKey())
	case *pb.DeleteRangeRequest:
		return name + " key:" + quoteKeyForLog(t.GetKey()) + " range_end:" + quoteKeyForLog(t.GetRangeEnd())
	}
	return name
}

// maxLoggedKeyBytes is the length at which keys are truncated in the log.
const maxLoggedKeyBytes = 256

func quoteKeyForLog(key []byte) string {
	if len(key) > maxLoggedKeyBytes {
		return strconv.Quote(string(key[:maxLoggedKeyBytes])) + "..."
	}
	return strconv.Quote(string(key))
}
