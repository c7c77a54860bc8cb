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
func (s *Server) ended(method *callmetrics.Method, took time.Duration, err error) (logged bool) {
	method.Sent.Inc()
	method.Ended(took, err)
	return s.o.Logger.Enabled(context.Background(), s.levelOf(took))
}

func (s *Server) levelOf(took time.Duration) slog.Level {
	if took > s.o.WarnRequestAfter {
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
	requests, requestBytes := measure(c.request)
	responses, responseBytes := measure(resp)
	c.s.o.Logger.Log(c.Context, c.s.levelOf(took), "request stats",
		"start time", c.begin, "time spent", took, "remote", remote,
		"response type", c.header.method.Name, "request count", requests, "request size", requestBytes,
		"response count", responses, "response size", responseBytes+c.more.SizeBytes(), "request content", summary(c.header.method.Name, c.request))
}

// messageStats returns the number of keys in a message and its encoded size.
func measure(m any) (count int64, sizeBytes int) {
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
func summary(method string, req any) string {
	name := path.Base(method)
	switch t := req.(type) {
	case *pb.RangeRequest:
		return name + " key:" + quote(t.GetKey()) + " range_end:" + quote(t.GetRangeEnd())
	case *pb.PutRequest:
		return name + " key:" + quote(t.GetKey())
	case *pb.DeleteRangeRequest:
		return name + " key:" + quote(t.GetKey()) + " range_end:" + quote(t.GetRangeEnd())
	}
	return name
}

// maxLoggedKeyBytes is the length at which keys are truncated in the log.
const maxLoggedKeyBytes = 256

func quote(key []byte) string {
	if len(key) > maxLoggedKeyBytes {
		return strconv.Quote(string(key[:maxLoggedKeyBytes])) + "..."
	}
	return strconv.Quote(string(key))
}
