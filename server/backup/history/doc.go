// Package history reads how selected keys have changed, from a live store, a backup or a change archive.
//
// A Source reads its rows once, in order, and passes those of the selected keys to a tracker. The tracker keeps only
// the newest version of each, so memory follows the selected keys and not the store. It reports the keys that exist
// at the start of the query, and then each change. Where the source has lost changes, it reports a Gap, followed by
// the differences between the states on both sides.
//
// Changes and Diff summarize this stream for the commands history and diff. Package keyrecovery chooses the values to
// write back from it.
package history
