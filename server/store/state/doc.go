// Package state implements the deterministic state machine of one Raft group. It applies committed entries to
// keys, leases, users, members, alarms and the keyspace catalog, with the semantics of etcd v3.7.3.
//
// # Guarantees
//
// Members that apply the same entries store the same bytes, however the entries are batched: applying does
// not depend on the clock, on randomness or on map order. All effects of one Apply call are written in one
// engine batch together with the applied index, so no entry can be applied twice.
//
// A command that fails changes nothing and returns its error in a CommandResult. An error from Apply itself means
// that the engine failed and the member must stop.
//
// # Structure
//
// A Machine holds the group's membership, its default Keyspace, and a catalog of further keyspaces. Each
// Keyspace has its own key store (package mvcc), leases (package lease), users (package auth) and alarms. The
// catalog of the first Raft group lists all keyspaces of the cluster and the group that each is placed in. A
// keyspace can be imported, moved to another group, restored in place, soft-deleted and replicated; the file for each of
// these operations describes its sequence of commands. The table commandSpecs holds the feature level, the checks and
// the apply function of each kind of command.
//
// # Concurrency
//
// One goroutine, the apply goroutine, calls Apply and BackgroundStep. BackgroundStep does bounded background
// work between batches: compaction, large deletes and the purging of deleted keyspaces. Any goroutine may
// read the published state.
package state
