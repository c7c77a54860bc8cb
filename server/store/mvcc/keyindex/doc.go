// Package keyindex is the index of package mvcc: it knows of each key its
// revisions and its lease, but not its values, and keeps the keys in order. It
// is rebuilt at each start, from the stored rows or from an image.
//
// Only mvcc uses it. An Index takes no lock: either one goroutine changes it, or
// any number of goroutines read it. It reads no clock, starts no goroutine that
// outlives a call, and does not know the engine.
//
// A key has a record (records.go) with its newest revision. The rest of its
// history and its bytes lie in an arena. A hash table finds the record of a key;
// a B+ tree has the records in the order of their keys, and counts the keys that
// are not deleted. Records, nodes and arena refer to each other by number, not by
// pointer, so that the garbage collector has next to nothing to follow, even with
// millions of keys.
//
// An image is the whole index in a file (image.go). ReadImage takes a fraction of
// the time that reading all rows does. A Sorter writes the image of rows that are
// being loaded, without building an index.
package keyindex
