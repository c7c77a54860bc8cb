// Package rpc implements etcd's gRPC services and the change feed on top of a Backend.
//
// A Server serves one keyspace, with one file per service. It authenticates and authorizes the caller
// (authorize.go), proposes writes to the Backend (propose.go), and returns etcd's errors. The router selects
// the Server for an RPC by its host name. The package holds no store state. Only rare and expensive RPCs,
// such as Hash and Snapshot, queue behind each other.
//
// Each method has one handler and one row of policy (policy_table.go), which every call must pass
// (admission.go). Small KV requests start inline on the goroutine that reads the connection, and leave it only
// if they have to block (inline.go).
//
// The subpackages do not depend on Server:
//
//   - admin implements the Keyspaces, Groups and Upgrades services.
//   - access enforces the rate limits and client CAs of keyspaces.
//   - budget bounds the memory of requests and responses.
//   - callmetrics records per-RPC metrics.
//   - codec encodes and decodes messages.
//   - grpcserver is the HTTP/2 transport.
//   - httpapi serves the HTTP endpoints and the JSON gateway.
//   - intake spools, verifies and admits the snapshots of imports, restores and replicas.
//   - replication makes a keyspace a replica of another store.
//   - requests validates requests.
//   - rpcerr translates internal errors into gRPC status errors.
//
// Package node creates the Server, and package listen attaches it to the listeners.
package rpc
