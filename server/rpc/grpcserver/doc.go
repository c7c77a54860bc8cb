// Package grpcserver is a gRPC server over HTTP/2 that minimizes CPU time per RPC. It accepts the same
// service descriptors as grpc.Server and serves the same clients, so services work with either. Over TLS, it
// passes HTTP/2 requests that are not gRPC to an http.Handler (Server.HandleHTTP).
//
// One goroutine reads each connection. A unary RPC starts on a pooled goroutine once its request is complete.
// Small requests can instead be served inline on the reading goroutine, which must never block
// (MethodOptions.InlineFactory). All goroutines append their frames to the connection's write buffer, and the
// first of them writes it for all. An RPC thus costs at most one goroutine wake-up and a share of two system
// calls, and an idle connection costs one goroutine.
//
// Per-connection limits, defined in conn_limits.go, protect the server from misbehaving clients. They count
// the bytes that a client has sent rather than announced, and they count a handler until it returns. At a
// limit, new RPCs wait or are refused with a retryable error. A proxy may carry many clients over one
// connection, so the streams that keep others waiting are reset (stalled_streams.go).
//
// The server passes gRPC's interoperability tests, and h2spec over TLS. Without TLS, h2spec fails six of its
// 146 cases and skips four, because they need a successful GET, which etcd also rejects without TLS. The
// tests in server/test/system list these cases.
//
// Stats handlers, channelz, a maximum connection age and adaptive flow control windows are not implemented,
// because etcd's API does not need them.
package grpcserver
