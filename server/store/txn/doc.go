// Package txn implements the read side of etcd's Range and Txn requests on top of package mvcc: limits,
// revision filters, sorting, compares and the choice of a transaction's branch.
//
// The package holds no state and writes nothing. Its functions read through a Reader, so the same code
// serves reads of the published store and reads inside a write batch. Package state executes the writes.
package txn
