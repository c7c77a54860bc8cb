// Package peer carries raft messages, snapshots and forwarded requests between the
// members of a cluster. It owns the connections, and one sending goroutine for each
// peer. Messages to a peer arrive in order and at most once, within seconds or never; some
// may be lost. Sending a message never blocks. The package also finds out when a peer's
// process has ended. node creates a Transport, and host uses it.
//
// Peers connect to a member's peer URLs. A connection for messages starts as an
// HTTP/1.1 request, and then carries frames one way and keepalives the other way:
//
//	POST /metastore/v1/raft   Upgrade: metastore-raft   X-Metastore-{Cluster,From,To}: hex
//
//	sender    frame      length 4 B BE | CRC32C of the rest 4 B BE | group 4 B BE | raftpb.Message
//	          keepalive  length 0
//	receiver  keepalive  one byte every half second
//
// Snapshots and forwarded requests are ordinary HTTP requests on other connections.
package peer
