// Package retention does the bookkeeping that decides how much of a group's Raft log is kept.
//
// The Raft log is the only WAL, so an entry must be retained until the engine has flushed its
// effects. A Tracker counts the applied but unflushed entries, signals when a flush is due, and
// blocks apply if flushes fall too far behind. On a leader it also tracks snapshot transfers: the
// entries that follow a snapshot are retained until the follower has caught up, and failed
// snapshots are retried with exponential backoff.
//
// The package performs no I/O and reads no clock. Package driver flushes and truncates.
package retention
