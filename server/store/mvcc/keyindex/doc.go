// Package keyindex is the in-memory key index of package mvcc, the counterpart of etcd's treeIndex. It keeps
// the keys in order, with the revisions, row sizes and lease of each, but no values. It is rebuilt at every start,
// from the stored rows or from an index checkpoint.
//
// # Layout
//
// Each key has a fixed-size record (records.go) with its latest revision. Its bytes and its older revisions
// are stored in an arena. A hash table finds the record of a key. A B+ tree orders the records by key and
// counts the live keys, meaning those that are not deleted. Records, nodes and arena blocks refer to each
// other by index instead of by pointer, so the garbage collector has almost nothing to trace, even with
// millions of keys.
//
// # Checkpoints
//
// An index checkpoint is the whole index serialized to a file (checkpoint.go). Loading it takes a fraction of
// the time needed to scan all rows. A RevisionSorter can write the checkpoint for rows that are being
// bulk-loaded without building an index.
//
// # Concurrency
//
// An Index does no locking: it allows either one writer or any number of readers. The package does not read
// the clock or access the engine, and starts no goroutine that outlives a call.
package keyindex
