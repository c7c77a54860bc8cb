// Package sim is a deterministic simulator of a cluster, for tests only: all its code
// is in test files. A seed decides everything in a run: virtual time, a network, a disk
// and a clock for each member, clients, watchers, and the faults that they meet.
//
// The members run the production code of host, replica, raftlog, state, mvcc, lease,
// watch and the memory engine. In production, host's five goroutines take turns when
// there is work for them. Here the seed decides which of them has the next turn (see
// host.Manual). A turn runs as a coroutine that can be interrupted at each operation on
// the disk. So a crash, or anything that another goroutine or member does, can fall
// between any two operations.
//
// A member reaches only members whose addresses it knows, as in a real network. It
// knows them from its state, from members that connect to it, and from those that it
// asks.
//
// A member of a new cluster starts with an empty disk. It asks the others over the network until
// host.Newcomer lets it take part, also at the first start of all members.
//
// In some runs, administrators add groups to the first one while clients work. A process then
// has a host for each group. They share the log, the network and the disk, and the seed decides
// which of them has the next turn.
//
// Requests of administrators run the production code of host.Groups, which waits for commands,
// reads and timers. So each has a goroutine of its own. Package testing/synctest tells when that
// goroutine waits, and has it go by the world's time. The same holds for clients whose keyspace
// has moved, and for the calls between members.
//
// # Faults
//
// The network delays, drops, duplicates and reorders messages, and fails in one
// direction or both. Disks lose or tear what was not synced, flip bits, fill up, fail a
// sync, are slow, and stall. Processes are killed, lose power, and are stopped or
// paused at any moment, even during their start. Clocks run at different rates, stand
// still, and jump. Members are added as learners or voters, promoted, removed, and lost
// with their disk and replaced. Leadership is transferred. A group of a member falls behind its
// other groups. Each seed leaves out some of these.
//
// Some faults last for many election timeouts. A disk hangs, and then goes on. A peer takes
// whatever it is sent, and never answers. A member hears another one, and cannot connect to it.
// All connections of a member end, while all processes live. A member starts with an empty disk
// under its old identity, asks its peers, and may have to stay away. Some clients give up early.
//
// Meanwhile, administrators create, import, limit and delete keyspaces, which clients and
// watchers use like the default one. They use the names of deleted keyspaces again. In some runs they
// also move keyspaces between the groups, or restore them in place from an earlier state.
//
// In some runs, an archiver asks any member for changes again and again, with the production code of
// package changes. Answers are small, so that they end within revisions and copies take several calls. Now and
// then the archiver begins a new round with a copy of all keys.
//
// # Checks
//
//   - Histories of single keys and of transactions are linearizable. Porcupine checks that, and
//     so does a comparison with the revisions of all keys.
//   - Acknowledged writes are never lost. All members apply the same entries, publish the same
//     events, and have the same state at the same index.
//   - No member gives an older answer than it gave before, even before a restart.
//   - Watchers miss, repeat and reorder no events, never see half a revision, and get the right
//     previous values, even if they reconnect after any response.
//   - Leases do not expire early by the clock of the leader that revoked them. They do not
//     survive their revocation, and keep their keys.
//   - The applied index is in the same batch as its effects. Acknowledged appends and votes are
//     durable. No proposal's identity is used twice. The log is never shortened beyond what the
//     engine has made durable. A term has one leader.
//   - All of this holds in each keyspace, whose values and leases never show in another one. A
//     keyspace takes commands from the entry that opens it until the entry that deletes it, and
//     puts while it is not full. Its rows go after its deletion, and its ID never comes back.
//     Nobody can use it after its deletion was acknowledged. After Groups.Await, a member finds it.
//   - In the end, all groups have the members of the first one, also after changes that a crash
//     cut off. Each keyspace is in the group that the catalogue names. The groups' leaders are
//     spread over the members. No group removes a member that stays in the cluster.
//   - A keyspace that moves stays the same one to its clients: all checks go on at its new place.
//     In the end, nothing is left of any move.
//   - A restore that has returned success took effect, and one that failed has taken effect whole or
//     not at all. No acknowledged write after it is lost. In the end, no restore or import is
//     unfinished, and no keyspace is frozen.
//   - Clients of a name never see its revisions go back, also after a restore and when the
//     name of a deleted keyspace is used again. Watchers then learn that their next revision is
//     compacted.
//   - Each moment of the archive has the keyspaces that existed, and all writes that were acknowledged before the
//     call. Its keys are those of the history, and have their leases. So are the keys at a revision between two
//     moments. A round needs no earlier round. The archiver loses changes only to a compaction, a restore or a
//     deletion, and compactions wait for it on the member that it asks.
//   - Quiet groups do not keep the log from being shortened.
//   - A flipped bit does no harm, or stops the member with a message that names the file and the
//     offset. No member stops without a fault that explains it. The cluster recovers once all
//     faults are over.
//
// A failure prints its seed, which replays the run. The simulator then makes the run
// smaller: it leaves out operations and faults as long as the same check fails, and
// prints what is left. TestSoakPlanted builds in defects, and prints after how many seeds
// each was found. TestPlanted does so for a sample of them.
//
// # Trials
//
// Some runs end with a trial: one long fault in a cluster that is healthy otherwise, while clients
// write. So it is known what the cluster owes them:
//
//   - A leader whose disk or whose applying hangs steps down within two election timeouts, and the
//     others go on.
//   - A leader stays in office when connections end and all processes live.
//   - No write takes effect more than a few seconds after its client gave up.
//   - A member that was away catches up with few snapshots.
//   - Acknowledged writes survive a member that returns with an empty disk.
//
// The list of trials says which of these the server keeps. The others run only with a planted
// defect, or with -sim.trial=NAME.
//
// # Limits
//
// The simulator leaves out host's handling of clients' requests, the connections of peer,
// the data dir, the rpc layer, and RocksDB's files. It never duplicates a
// forwarded proposal (MsgProp): raft relies on that, and a connection of package peer
// delivers each message at most once. It flips no bit in the last append before a
// crash, since package raftlog cannot tell that from a torn write.
//
// The archiver keeps its answers in memory. So the simulator leaves out how package backup stores them and finds
// a moment by its time. Compactions wait for the archiver for two seconds instead of state.KeepTime.
//
// A member that began its cluster alone recognises the loss of its data only by the calls of
// others. So it gets an empty disk only in a trial, in which they can call it. A member that
// joined later does not start again on an empty disk.
//
// # Defects found
//
// Defects that the simulator has found in the server, and what prevents each:
//
//	defect                                                           prevented by
//	A process was killed in Engines.Adopt after it had renamed       replica.TestEnginesCutOffAdoptStays
//	  CURRENT and before that was durable. A power failure then
//	  brought back the old engine, but the log was already reset.
//	A leader stopped with an error when its own removal took         replica.TestAppendDoneAfterRemoval
//	  effect during a write.
//	Superseded proposals were proposed again in a random order.      replica.TestProposalsSupersededInOrder
//	A process was killed after it had renamed a new segment. A       raftlog.recover syncs the folder
//	  power failure then lost the name, and synced appends with it.
//	One of two voters was removed and left. The other forgot the     replica.delayMemberChange;
//	  committed removal in a crash, or had not known it yet, and       host.RemovedByPeers
//	  could never lead again.
//	CURRENT had no checksum. After a flipped bit it named another    replica.TestEnginesRefuseADamagedCurrent
//	  engine: the right one was removed, and an empty one opened.
//	A lease was renewed after its revocation was proposed, because   lease.TestReportedLeaseStaysExpired
//	  the clock had jumped back. The revocation still took effect.
//	A candidate became leader by the votes of others before its own  replica.holdVotes
//	  disk had stored the term. After a power failure it won the
//	  same term again, and replaced committed entries.
//	One of two voters led, was removed, and had more entries in its  replica.favorOnlyVoter
//	  log than the other. The other did not know the commit index,
//	  and never got the vote that it needed.
//	One of two voters was removed, and left because a learner said   replica.MustTellRemoved
//	  so. The other lost power before it knew the committed removal.
//	A member deleted a keyspace and created another one with its     state.TestNameOfDeletedKeyspace
//	  name in one batch. It did not find the new one by its name,
//	  and let a third one take the name, which others refused.
//	A member lost its disk soon after the cluster had begun, and     host.TestNewcomer
//	  all others had restarted. Empty members let it take part,
//	  although another one had entries that it may have acknowledged.
//	A member that lost its disk counted its starts from one again,   node.TestEmptyMemberIsANewIncarnation
//	  and took old proposals in the others' logs for its own.
//	A member that lagged deleted a keyspace without a note of its    host.TestDeleteNotesTheNewestRevision
//	  newest revision. The next one with the name began below it.
//	A keyspace moved again while a call for changes waited. The      changes.Read reports no deletion
//	  member took its last ID for its first one, and told the          while a source lacks its keyspace
//	  archiver that the keyspace was deleted.
//	The rows of a keyspace that had moved were removed while a call  changes.TestKeyspaceIsRemovedDuringACall
//	  for changes waited. The call failed with "row is missing".
//	A deletion was acknowledged before the keyspace's group had      host.TestDeleteFailsUnlessTheGroupCommitsIt
//	  committed it. A member that lagged in the first group then
//	  acknowledged a write in the deleted keyspace.
package sim
