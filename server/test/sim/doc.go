// Package sim is a deterministic cluster simulator. It is used only by tests, and all its code is in test
// files. One seed determines everything in a run: virtual time, the network, each member's disk and clock,
// the clients and watchers, and the injected faults.
//
// The members run the production code of the packages driver, raftgroup, wal, state, mvcc, lease and watch, and
// of the memory engine. In production, the driver's five goroutines run whenever they have work. Here the
// seed decides which of them takes the next step (see driver.ManualDriver). A step runs as a coroutine that can be
// preempted at every disk operation, so a crash, or any action of another goroutine or member, can fall
// between any two operations.
//
// As in a real network, a member can reach only the members whose addresses it knows. It learns them from its
// state machine, from members that connect to it, and from member list requests.
//
// A member of a new cluster starts with an empty data directory. It queries the others over the network until
// admission.Decider admits it, even when all members start for the first time.
//
// In some runs, administrators add Raft groups while clients are active. A process then has one driver per
// group. The drivers share the WAL, the network and the disk, and the seed decides which of them takes the
// next step.
//
// Administrative requests run the production code of driver.Groups, which blocks on proposals, reads and
// timers, so each has its own goroutine. Package testing/synctest detects when that goroutine is blocked, and
// runs it on simulated time. The same applies to clients whose keyspace has moved, and to requests between
// members.
//
// # Faults
//
// The network delays, drops, duplicates and reorders messages, and partitions in one or both directions.
// Disks lose or tear unsynced writes, flip bits, fill up, fail syncs, slow down, and stall. Processes are
// killed, lose power, and are stopped or suspended at any moment, even during startup. Clocks drift, freeze,
// and jump. Members are added as learners or voters, promoted, removed, and replaced after losing their disk.
// Leadership is transferred. One group of a member lags behind its other groups. Each seed disables some of
// these faults.
//
// A WAL alone can be slow, so that the engine becomes durable ahead of it, before a leader change or a power cut.
//
// Some faults last for many election timeouts. A disk stalls and then resumes. A peer accepts everything and
// never responds. A member receives from a peer but cannot connect to it. All connections of a member close
// while all processes are alive. A member restarts with an empty data directory under its old identity,
// queries its peers, and may be denied admission. Some clients time out early.
//
// Concurrently, administrators create, import, limit and delete keyspaces, which clients and watchers use
// like the default one, and reuse the names of deleted keyspaces. In some runs they also move keyspaces
// between groups, or restore them in place from an earlier state.
//
// In some runs, an archiver repeatedly reads the change feed of a random member, using the production code of
// package changefeed. Responses are small, so that they end in the middle of a revision and a base snapshot
// takes several requests. Occasionally the archiver starts over with a new base snapshot.
//
// # Checks
//
//   - Histories of single keys and of transactions are linearizable. This is checked with Porcupine, and by
//     comparison with the revisions of all keys.
//   - Acknowledged writes are never lost. All members apply the same entries, publish the same events, and
//     have the same state at the same index.
//   - An entry that is applied ahead of the local WAL is durable on a quorum, and its term is durable locally.
//   - No member returns an older state than it returned before, even across a restart.
//   - Watchers never miss, repeat or reorder events, never see part of a revision, and get the correct
//     previous values, even if they reconnect after any response.
//   - Leases do not expire early according to the clock of the leader that revokes them. They keep their
//     keys, and do not survive their revocation.
//   - The applied index is in the same batch as its effects. Acknowledged appends and votes are durable. No
//     proposal ID is used twice. The Raft log is never truncated beyond what is durable in the engine. Each
//     term has at most one leader.
//   - All of this holds in every keyspace, and no keyspace's values or leases appear in another. A keyspace
//     accepts commands from the entry that opens it to the entry that deletes it, and accepts puts while it
//     is below its quota. Its rows are removed after its deletion, and its ID is never reused. No client can
//     use it after its deletion was acknowledged. A member finds it after Catalog.AwaitKeyspace.
//   - Eventually, all groups have the members of the first group, even after changes that a crash
//     interrupted. Each keyspace is in the group that the catalog names. Leaders are balanced across the
//     members. No group removes a member that is still in the cluster.
//   - A move is transparent to a keyspace's clients, and all checks continue in the target group. Eventually,
//     no move leaves anything behind.
//   - A successful restore has taken effect, and a failed one has taken effect completely or not at all. No
//     write that is acknowledged after it is lost. Eventually, no restore or import is unfinished, and no
//     keyspace is frozen.
//   - Revisions under a keyspace name never decrease, even after a restore or when the name of a deleted
//     keyspace is reused. Watchers are then told that their next revision is compacted.
//   - Each recovery point in the change archive has the keyspaces that existed, and all writes that were
//     acknowledged before the request. Its keys and their leases match the history, as do the keys at any
//     revision between two recovery points. A base snapshot does not depend on anything archived earlier. The
//     archiver loses changes only to a compaction, a restore or a deletion, and compactions wait for it on
//     the member that it reads from.
//   - Idle groups do not prevent WAL segments from being reclaimed.
//   - A flipped bit either is harmless, or stops the member with a message that names the file and the
//     offset. No member stops without a fault that explains it. The cluster recovers once all faults have
//     ended.
//
// A failure prints its seed, which reproduces the run. The simulator then shrinks the run: it removes
// operations and faults as long as the same check fails, and prints what remains. TestSoakInjectedBugs injects
// known bugs, and prints how many seeds it took to find each. TestInjectedBugs does so for a sample of them.
//
// # Trials
//
// Some runs end with a trial: a single long fault in an otherwise healthy cluster, while clients write. That
// allows stronger guarantees to be checked:
//
//   - A leader whose disk or apply stalls steps down within two election timeouts, and the other members
//     continue.
//   - The clients of a member with a slow WAL do not wait for it.
//   - A leader keeps its leadership when connections close but all processes are alive.
//   - No write takes effect more than a few seconds after its client timed out.
//   - A member that was down catches up with few snapshots.
//   - Acknowledged writes survive a member that returns with an empty data directory.
//
// The list of trials records which of these guarantees the server provides. The other trials run only with an
// injected bug, or with -sim.trial=NAME.
//
// # Limitations
//
// The simulator does not cover the driver's handling of client requests, the connections of package peer, the
// data directory, the RPC layer, or RocksDB's files. It never duplicates a forwarded proposal (MsgProp): Raft
// relies on that, and package peer delivers each message at most once. It flips no bit in the last append
// before a crash, because package wal cannot distinguish that from a torn write.
//
// The archiver keeps the responses in memory, so the simulator does not cover how backups store them or find
// the recovery point for a target time. Compactions wait for the archiver for two seconds instead of
// state.MaxCompactionDelay.
//
// A member that bootstrapped its cluster alone detects the loss of its data only when other members contact
// it. It therefore loses its disk only in a trial in which they can reach it. A member that joined later is
// never restarted with an empty data directory.
//
// # Bugs found
//
// The simulator has found these bugs in the server. The test or code that now prevents each is in
// parentheses.
//
//   - A process was killed in Import.Activate after renaming CURRENT, but before the rename was durable. A
//     power failure then brought back the old engine, although the log had already been reset
//     (raftgroup.TestInterruptedActivateIsDurable).
//   - A leader stopped with an error when its own removal took effect during a write
//     (raftgroup.TestAppendDoneAfterRemoval).
//   - Superseded proposals were proposed again in random order (raftgroup.TestProposalsSupersededInOrder).
//   - A process was killed after renaming a new WAL segment. A power failure then lost the name, and synced
//     appends with it (wal.Log.recover syncs the directory).
//   - One of two voters was removed and stopped. The other lost the committed removal in a crash, or had not
//     learned of it yet, and could never be elected again (raftgroup.Group.delayConfChangeUntilDurable,
//     driver.Driver.HandleOwnRemoval).
//   - CURRENT had no checksum. After a bit flip it named another engine, so the real engine was removed and
//     an empty one opened (raftgroup.TestEnginesRejectCorruptCurrent).
//   - A lease was renewed after its revocation had been proposed, because the clock had jumped back. The
//     revocation still took effect (lease.TestReportedLeaseStaysExpired).
//   - A candidate was elected by the other members' votes before its own term was durable. After a power
//     failure it won the same term again, and overwrote committed entries
//     (raftgroup.Group.delayVoteRequestsUntilDurable).
//   - The leader of two voters was removed while it had a longer log than the other voter. The other did not
//     know the commit index, and never got the vote that it needed (raftgroup.Group.forceVoteForLastVoter).
//   - One of two voters was removed, and stopped because a learner told it so. The other lost power before it
//     learned that the removal was committed (raftgroup.ShouldNotifyRemovedMember).
//   - A member deleted a keyspace and created another with the same name in one batch. It could not find the
//     new keyspace by name, and let a third take the name, which the other members rejected
//     (state.TestNameOfDeletedKeyspace).
//   - A member lost its disk soon after the cluster was bootstrapped, and all others had restarted. Empty
//     members admitted it, although another member had entries that it may have acknowledged
//     (admission.TestDecide).
//   - A member that lost its disk restarted its incarnation count at one, and mistook old proposals in the
//     other members' logs for its own (node.TestEmptyMemberIsANewIncarnation).
//   - A lagging member deleted a keyspace without recording its latest revision. The next keyspace with that
//     name started at a lower revision (driver.TestDeleteRecordsLatestRevision).
//   - A keyspace moved again while a change feed request was waiting. The member mistook the keyspace's last
//     ID for its original one, and told the archiver that it was deleted (changefeed.ReadChanges reports no deletion
//     while a source lacks its keyspace).
//   - The rows of a moved keyspace were removed while a change feed request was waiting, which then failed on
//     a missing row (changefeed.TestKeyspaceIsRemovedDuringACall).
//   - A deletion was acknowledged before the keyspace's group had committed it. A member that lagged in the
//     first group then acknowledged a write to the deleted keyspace
//     (driver.TestDeleteFailsUnlessTheGroupCommitsIt).
package sim
