// Package node runs one member of a cluster. It wires the other packages together, owns the order in which
// they start and stop, and runs the member's background tasks. cmd/metastore builds its configuration from
// flags.
//
// Start opens the listeners, locks the data directory and checks its marker file. It then recovers the WAL
// and the storage engine or, if the directory is empty, bootstraps or joins a cluster. Finally it starts Raft
// and serves peers first, then clients. Stop transfers leadership and then undoes these steps in reverse
// order.
package node
