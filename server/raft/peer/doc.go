// Package peer is the transport between the members of a cluster, for Raft messages, snapshots and forwarded
// requests. It owns the connections, and one sender goroutine per peer. Messages to a peer arrive in order
// and at most once, either within seconds or never. Sending a message never blocks. The package also detects
// when a peer's process has exited, which lets followers elect a new leader early. Package node creates the
// Transport, and package driver uses it.
//
// Members connect to each other's peer URLs. A stream connection for Raft messages starts as an HTTP/1.1
// upgrade request, and then carries frames in one direction and keepalives in the other:
//
//	POST /metastore/v1/raft   Upgrade: metastore-raft   X-Metastore-{Cluster,From,To}: hex
//
//	sender    frame      length 4 B BE | CRC32C of the rest 4 B BE | group 4 B BE | raftpb.Message
//	          keepalive  length 0
//	receiver  keepalive  one byte every half second
//
// The optional header X-Metastore-Election-Timeout holds the sender's, in milliseconds. Heartbeats and their responses
// use fields that Raft ignores there; see package raftgroup.
//
// Snapshots and forwarded requests are ordinary HTTP requests on separate connections.
package peer
