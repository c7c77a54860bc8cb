// Package lean is a gRPC client with minimal CPU overhead, so that a load generator measures the server
// rather than itself.
//
// Each connection has one reader and one writer goroutine. Requests that are started during a write are
// batched into the next write, as are the requests triggered by the responses of a single read. A unary call
// allocates nothing but its response. Headers are encoded once per method.
//
// The package implements as much of HTTP/2, over TCP or TLS, as a gRPC server expects: flow control in both
// directions, SETTINGS, PING, GOAWAY and RST_STREAM. It does not compress. It does not reconnect or retry,
// because a load generator must see failures. It has no deadlines; the caller closes the connection instead.
package lean
