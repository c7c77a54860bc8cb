// Package lean is a gRPC client that needs little CPU time, so that a load generator
// measures the server and not itself.
//
// One goroutine reads a connection and one writes it. Requests that come during a write
// are sent together, with the next write. So are the requests that follow from the
// replies of one read. A unary call allocates nothing but its reply. Headers are
// encoded once for each method.
//
// It speaks as much HTTP/2 over TCP or TLS as a gRPC server expects: flow control in
// both directions, SETTINGS, PING, GOAWAY and RST_STREAM. It does not reconnect,
// compress or retry, since a load generator has to see what breaks. It has no
// deadlines: the caller closes the connection instead.
package lean
