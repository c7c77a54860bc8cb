// Package raftgroup implements one Raft group on one member, on top of go.etcd.io/raft. It proposes commands,
// turns each raft.Ready into work for the WAL, the state machine and the peers, applies committed entries,
// serves ReadIndex for linearizable reads, and encodes snapshots. It starts no goroutines and is driven by
// ticks, so that package driver in production and the simulator in tests run the same code.
//
// Two goroutines share a Group: the raft goroutine calls the methods of Group, and the apply goroutine
// those of Applier. ProposalTracker and ReadIndexTracker have their own locks and may be called from any
// goroutine.
//
// A put flows as follows. ProposalTracker.Add queues the command. Group.Ready batches all queued commands
// into one entry, and returns it for the WAL and the peers. Once a quorum has the entry, Ready returns it for
// the Applier. Applying it completes the ProposalWaiter that Add returned.
//
// Raft keeps a leader as long as it sends heartbeats, even if it makes no progress. A leader therefore
// transfers leadership by itself when its disk stalls (diskStallDetector) or apply does (applyStallDetector),
// but only to a member that has shown progress. If all members are slow, for example on the same huge range
// delete, a new leader would be no better, and every leader change delays writes.
package raftgroup
