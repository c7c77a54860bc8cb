// Package rpc serves the gRPC services of a member: etcd's, and those for keyspaces, groups and
// upgrades.
//
// Each service has a file of its own. A Server has the services of one keyspace. It finds out who
// makes a call and whether they may (authorize.go), proposes changes to the Backend (write.go), and
// answers with etcd's errors (errors.go), which clients recognize by their text. router finds the
// Server for the keyspace that a call names. The package holds no state of the store. Only rare and
// expensive calls, such as a hash or a snapshot, wait for each other.
//
// The rooms below have the rest, and need no Server: requests checks what clients send, access has
// the limits of keyspaces, budget bounds the memory, codec encodes messages, callmetrics counts
// calls, and httpapi answers HTTP.
//
// Each method has one handler, and each unary call goes through unaryCall.serve (call.go). Small requests
// for keys begin on the goroutine that reads their connection, and leave it only if they have to wait
// (inline.go).
//
// node creates a Server, and listen mounts it. No other room calls this package.
package rpc
