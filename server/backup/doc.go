// Package backup takes backups of a running cluster, verifies them, makes data dirs from them,
// and loads them into running keyspaces. For point-in-time recovery, it also writes a change archive
// (follow.go, layout.go), and does the same with any point in that (moments.go, revisions.go).
//
// Backups are in a folder or in S3-compatible storage. Only cmd/metastore calls the package.
//
// A backup is visible only when it is complete. A backup whose bytes have changed is refused
// before a restore touches anything. A restore that is interrupted at any point leaves either the
// old data dir or the new one.
//
// A backup NAME consists of these objects at its destination:
//
//	NAME/snapshot.db[.zst][.age]     the file of etcdfile, compressed, then encrypted
//	NAME/keyspaces.tar[.zst][.age]   the keyspaces beside the default one, see archive.go;
//	                                 missing where there are none
//	NAME/taking-CLUSTER              a claim to the name, while the cluster with this ID takes
//	                                 the backup, see claim.go
//	NAME/completing                  says that the manifest may come at any time, see leftovers.go
//	NAME/manifest.json               a Manifest, written last: without it there is no backup
//
// A claim lists the names that it reserves, see ownership.go. Nothing is deleted that a claim or the
// manifest does not cover.
//
// If the directory was not empty, snapshot.db, keyspaces.tar and completing are
// followed by "-" and the Attempt of the manifest. Versions that know only formats 1 and 2 derive
// the names of the objects from the backup's, so other names need a new format.
//
// The memory that a backup needs does not depend on its size. Bytes are copied through fixed
// buffers. A snapshot goes from the member to the destination while the member sends it. Nothing
// of it is visible there before its SHA-256 was checked, which comes last. A database that has to
// be opened, as for a restore test, is first copied to a file in a scratch folder. So is a
// snapshot from etcd or an older version, see incoming.go.
//
// Keyspaces are saved one after the other: each is consistent in itself, but two of them can
// be of different times.
package backup
