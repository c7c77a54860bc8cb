// Package grpcserver is a gRPC server over HTTP/2 that needs little CPU time for each call.
// It takes the same service descriptions as grpc.Server and serves the same clients, so
// services work with either of them. Over TLS, it passes HTTP/2 requests that are not gRPC
// to an http.Handler (Server.HandleHTTP).
//
// One goroutine reads each connection. A unary call starts when its request is complete, on a
// goroutine from a pool. Small requests may begin on the reading
// goroutine itself, which must never wait (Options.AtOnce). All goroutines append their frames
// to the connection's buffer, and the first of them writes for all. So a call costs at most one
// wake-up and a share of two system calls, and an idle connection costs one goroutine.
//
// Limits on each connection protect the server from badly behaved clients; they are at the top
// of account.go. They count what the client has sent, not what it has announced, and they count
// a handler until it has returned. At a limit, new calls wait or are refused with an error that
// clients retry. Running calls still get their answers.
//
// gRPC's interoperability tests pass, and so does h2spec over TLS. Without TLS, h2spec fails
// six of its 146 cases and skips four, because they need a successful GET, which etcd refuses
// without TLS. Package systemtest lists these cases.
//
// The package has no stats handlers, no channelz, no limit on a connection's age, and no window
// sizes that adapt to the bandwidth, because etcd's API does not need them.
package grpcserver
