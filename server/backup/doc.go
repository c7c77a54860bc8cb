// Package backup takes backups of a running cluster, verifies them, restores data directories from them, and
// loads them into running keyspaces. Verify, restore and load also accept a point in a change archive; see
// package pitr. Objects are stored through package destination. Only cmd/metastore uses this package.
//
// # Guarantees
//
// A backup is visible only once it is complete. A corrupt backup is rejected before a restore modifies
// anything. A restore that is interrupted at any point leaves either the old or the new data directory.
//
// Keyspaces are backed up sequentially. Each keyspace is consistent, but different keyspaces can be from
// different points in time.
//
// # Layout
//
// A backup NAME consists of these objects at its destination:
//
//	NAME/snapshot.db[.zst][.age]     the default keyspace as an etcd snapshot, compressed, then encrypted
//	NAME/keyspaces.tar[.zst][.age]   the other keyspaces, if any; see keyspace_tar.go
//	NAME/taking-CLUSTER              the name lock, held while that cluster takes the backup; see name_lock.go
//	NAME/completing                  the commit marker: the manifest may arrive at any time; see cleanup.go
//	NAME/manifest.json               the Manifest, written last; without it, the backup does not exist
//
// A name lock lists the file names that it reserves; see ownership.go. Only files covered by a name lock or
// the manifest are ever deleted.
//
// If the directory was not empty when the backup started, "-" and Manifest.AttemptID are appended to
// snapshot.db, keyspaces.tar and completing. Versions that support only formats 1 and 2 derive the object
// names from the backup's name, so these names require format 3.
//
// # Resource use
//
// Memory use does not depend on the size of the backup, because all data is copied through fixed buffers. A
// snapshot is streamed from the member to the destination, and becomes visible there only after its trailing
// SHA-256 has been verified. A database that must be opened, for example for a restore test, is first copied
// to a scratch directory. So is a snapshot from etcd or from an older version; see snapshot_stream.go.
package backup
