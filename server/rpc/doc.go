// Package rpc assembles a member's client API. Server holds what all keyspaces share: memory budgets, metrics, the
// HTTP endpoints and the set of keyspaces. Package node creates it, and package listen attaches it to the listeners.
//
// An RPC passes through these subpackages, in order:
//
//   - grpcserver is the HTTP/2 transport, and httpapi the JSON gateway.
//   - dispatch routes the RPC to a keyspace and admits it, by its row in package policy. It asks limits for the
//     keyspace's rate limit and client CAs, and authz for the caller's permissions.
//   - service has the handlers of one keyspace. Those of admin and replication manage the cluster.
//   - recorder records the finished RPC, for audit, top and the log.
//
// They share the RPC's state through package call. The other subpackages are libraries:
//
//   - access holds the rate limiters and client CAs of a keyspace.
//   - budget bounds the memory of requests and responses.
//   - callmetrics holds the per-RPC metrics.
//   - codec encodes and decodes messages.
//   - intake spools, verifies and admits the snapshots of imports, restores and replicas.
//   - protection keeps a store writable near its quota.
//   - requests validates requests.
//   - rpcerr translates internal errors into gRPC status errors.
package rpc
