// Package destination stores the objects of backups and change archives in a local directory, an S3-compatible
// bucket, Azure Blob Storage or Google Cloud Storage.
//
// All implement Store, which offers only what every object store can do: an atomic put of a whole object,
// get, list and delete. Callers must not depend on locks, renames or conditional writes. A directory gets an
// atomic put by writing a temporary file and renaming it.
//
// The object stores share their names, listings and resumed downloads (objectStore), and the detection of stalled
// requests (stallGuard). Below that, bucketStore uses minio for S3, with workarounds for specific servers. restStore
// has the retries, paging and uploads for the other two, whose requests azureAPI and gcsAPI build. Tokens come from
// the vendors' authentication libraries. Their storage clients are not used: every member would pay for Google's in
// binary size and memory, and Microsoft's would be a second implementation of restStore's rules.
package destination
