// Package destination stores the objects of backups and change archives in a local directory or in an
// S3-compatible bucket.
//
// Both implement Store, which offers only what every object store can do: an atomic put of a whole object,
// get, list and delete. Callers must not depend on locks, renames or conditional writes. A directory gets an
// atomic put by writing a temporary file and renaming it. The bucket implementation contains the workarounds
// for specific object stores (Amazon S3, Google Cloud Storage, SeaweedFS), and maps their error codes to a
// failure.Reason.
package destination
