// Package replica is one Raft group on one member. It proposes commands, turns raft's
// Ready into work for the log, the state machine and the peers, applies committed
// entries, answers linearizable reads, and reads and writes snapshots. It starts no
// goroutine and reads no clock: package host drives it in production, and the simulator
// drives the same code.
//
// Two goroutines own a replica. The raft goroutine calls the methods of Replica, and the apply
// goroutine calls the methods of Applier. Any goroutine may call Proposals and Reads, which
// have locks of their own.
//
// How a put flows: Proposals.Add queues the command. Replica.Ready makes one entry of
// all waiting commands, and hands it to the log and the peers. Once a quorum has it,
// Ready hands it to the Applier. Applying it resolves the Waiter that Add returned.
//
// Raft keeps a leader that answers heartbeats, whatever else it does. So a leader hands over by
// itself when its log hangs (hang) or its applying does (applyHang). It does so only if another
// member has shown that it makes progress. If all are slow, for example at the same huge
// deletion, a new leader would be no better, and each change of the leader holds up writes.
package replica
