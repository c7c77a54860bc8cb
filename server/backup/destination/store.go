package destination

import (
	"context"
	"io"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"metastore.io/metastore/server/backup/failure"
)

// These are the names of the files in a backup. Store implementations use them to find backups and
// interrupted uploads, and to avoid overwriting an existing manifest.
const (
	ManifestFile  = "manifest.json"
	SnapshotFile  = "snapshot.db"
	KeyspacesFile = "keyspaces.tar"
)

// Store is a destination for backups and change archives. Object names are slash-separated paths. All methods
// are safe for concurrent use, and all errors carry a failure.Reason.
type Store interface {
	// CheckAccess returns an error if the destination does not exist. If write is true, it also checks that
	// the destination is writable, as far as possible without writing. CheckAccess must be called first,
	// because a bucket detects its region and server type here.
	CheckAccess(ctx context.Context, write bool) error
	// Put stores the contents of r, which must not exceed maxBytes. The object becomes visible atomically,
	// and is durable when Put returns nil. An error from reading r is not classified as a fault of the
	// destination. An object store that supports conditional writes does not overwrite a manifest; Put then
	// fails with AlreadyExists.
	Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error
	// Open returns a reader for an object and the object's size in bytes. It fails with NotFound if the
	// object does not exist.
	Open(ctx context.Context, name string) (r io.ReadCloser, size int64, err error)
	// ListBackupFiles returns the sorted names of the objects in a backup's directory, which need not exist.
	ListBackupFiles(ctx context.Context, name string) ([]string, error)
	// List calls visit for each object and subdirectory of dir whose name sorts after the given name. dir
	// need not exist. The order is unspecified, and memory use does not grow with the size of the directory.
	List(ctx context.Context, dir, after string, visit func(name string, isDir bool) error) error
	// Delete deletes one object. Deleting a missing object is not an error.
	Delete(ctx context.Context, name string) error
	// AbortUploads removes the remains of interrupted uploads, such as incomplete multipart uploads, which
	// ListBackupFiles does not return. It affects only the objects of the named backup for which match
	// returns true.
	AbortUploads(ctx context.Context, name string, match func(file string) bool) error
	// ListBackups calls visit, in name order, for each backup under dir that has a manifest. dir need not
	// exist; an empty dir means the whole destination.
	ListBackups(ctx context.Context, dir string, visit func(name string) error) error
	// LocalPath returns the file path of an object if the destination is a local directory.
	LocalPath(name string) (path string, ok bool)
	String() string
}

// ListFiles implements Store.ListBackupFiles on top of Store.List.
func ListFiles(ctx context.Context, s Store, dir string) (files []string, err error) {
	err = s.List(ctx, dir, "", func(name string, isDir bool) error {
		if !isDir {
			files = append(files, name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(files)
	return files, nil
}

// Location is the address of a destination, as given on the command line.
type Location struct {
	// URL is a directory path or s3://BUCKET/PREFIX.
	URL string
	S3  S3Options
}

// Open validates the location and returns its Store. It does not access the destination; see
// Store.CheckAccess.
func (l Location) Open() (Store, error) {
	if l.URL == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "no destination specified: use a directory or s3://BUCKET/PREFIX")
	}
	if !strings.Contains(l.URL, "://") {
		if l.S3.SSE != "" || l.S3.SSEKMSKeyID != "" {
			return nil, failure.Errorf(failure.InvalidArgument, "--s3-sse and --s3-sse-kms-key-id do not apply to directory %s: they "+
				"require an s3://BUCKET/PREFIX destination", l.URL)
		}
		dir, err := filepath.Abs(l.URL)
		if err != nil {
			return nil, failure.Errorf(failure.InvalidArgument, "resolve directory %s: %w", l.URL, err)
		}
		return &directoryStore{rootDir: dir}, nil
	}
	u, err := url.Parse(l.URL)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.RawQuery != "" || u.User != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "invalid destination %s: must be a directory or s3://BUCKET/PREFIX", l.URL)
	}
	return newBucketStore(u.Host, strings.Trim(u.Path, "/"), l.S3)
}

// UploadsInSingleRequest reports whether s uploads a whole object in one HTTP request, as for Google Cloud
// Storage. Such a request cannot be retried, so the reader that supplies its data should not stall.
func UploadsInSingleRequest(s Store) bool {
	b, ok := s.(*bucketStore)
	return ok && b.isGCS()
}
