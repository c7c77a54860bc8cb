// Package pitr implements point-in-time recovery (PITR): it writes a change archive, and reconstructs the
// keyspaces at any point in it.
//
// # Writing
//
// The Archiver polls a member's change feed (see package changefeed). Each response is a record, stamped with
// the time of its arrival. Every few seconds, the buffered records are uploaded as a segment, which names its
// parent segment. Small segments are later merged into packs, to reduce the number of objects.
//
// Periodically, the feed also delivers a base snapshot: a copy of all keys, interleaved with the ongoing
// changes. A base snapshot and the changes that follow it form a generation. Generations are pruned as a
// whole once they have left the recovery window. layout.go describes the object names, and segment.go their
// contents.
//
// # Reading
//
// A RecoveryQuery selects a RecoveryPoint by time, by revision, or as the latest point. The search uses the
// object names to pick a generation, and checkpoints to skip most of it. A revision can occur more than once
// if the cluster was restored; such a query fails and lists the choices. Archive.Replay then applies the
// generation's records up to the point.
package pitr
