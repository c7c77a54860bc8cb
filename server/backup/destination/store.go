package destination

import (
	"context"
	"io"
	"net/url"
	"path"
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

// URLForms lists the forms of Location.URL, for help texts and errors.
const URLForms = "a directory, s3://BUCKET/PREFIX, azblob://CONTAINER/PREFIX or gs://BUCKET/PREFIX"

// Location is the address of a destination, as given on the command line.
type Location struct {
	// URL has one of URLForms. Its scheme selects the options that apply.
	URL   string
	S3    S3Options
	Azure AzureOptions
	GCS   GCSOptions
}

// Open validates the location and returns its Store. It does not access the destination; see
// Store.CheckAccess.
func (l Location) Open() (Store, error) {
	if l.URL == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "no destination specified: use %s", URLForms)
	}
	if !strings.Contains(l.URL, "://") {
		if err := l.refuseS3Encryption("directory " + l.URL); err != nil {
			return nil, err
		}
		dir, err := filepath.Abs(l.URL)
		if err != nil {
			return nil, failure.Errorf(failure.InvalidArgument, "resolve directory %s: %w", l.URL, err)
		}
		return &directoryStore{rootDir: dir}, nil
	}
	if strings.Contains(l.URL, "?") { // the error omits the URL, whose query may be a SAS token
		return nil, failure.Errorf(failure.InvalidArgument,
			"invalid destination: must be %s, without a query", URLForms)
	}
	u, err := url.Parse(l.URL)
	if err != nil || !slices.Contains([]string{"s3", "azblob", "gs"}, u.Scheme) || u.Host == "" || u.User != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "invalid destination %s: must be %s", l.URL, URLForms)
	}
	prefix := strings.Trim(u.Path, "/")
	if u.Scheme == "s3" {
		return newBucketStore(u.Host, prefix, l.S3)
	}
	// Object names are cleaned, so a listing under any other prefix would not find them.
	if prefix != "" && path.Clean("/"+prefix) != "/"+prefix {
		return nil, failure.Errorf(failure.InvalidArgument,
			"invalid destination %s: the prefix has an empty segment, . or ..", l.URL)
	}
	if err := l.refuseS3Encryption(l.URL); err != nil {
		return nil, err
	}
	if u.Scheme == "azblob" {
		return newAzureStore(u.Host, prefix, l.Azure)
	}
	return newGCSStore(u.Host, prefix, l.GCS)
}

// EndpointArgs returns the flags that, together with the URL, determine which object store is meant.
func (l Location) EndpointArgs() map[string]string {
	switch scheme, _, isURL := strings.Cut(strings.ToLower(l.URL), "://"); {
	case !isURL:
		return nil
	case scheme == "azblob":
		return map[string]string{"--azure-account": l.Azure.Account, "--azure-endpoint": l.Azure.Endpoint}
	case scheme == "gs":
		return map[string]string{"--gcs-endpoint": l.GCS.Endpoint}
	}
	return map[string]string{"--s3-endpoint": l.S3.Endpoint}
}

// refuseS3Encryption fails if server-side encryption is requested, which only S3 would apply.
func (l Location) refuseS3Encryption(destination string) error {
	if l.S3.SSE == "" && l.S3.SSEKMSKeyID == "" {
		return nil
	}
	return failure.Errorf(failure.InvalidArgument,
		"--s3-sse and --s3-sse-kms-key-id do not apply to %s: they require an s3://BUCKET/PREFIX destination",
		destination)
}

// UploadsInSingleRequest reports whether s uploads a whole object in one HTTP request, as for the S3 API of
// Google Cloud Storage. Such a request cannot be retried, so the reader that supplies its data should not stall.
func UploadsInSingleRequest(s Store) bool {
	b, ok := s.(*bucketStore)
	return ok && b.isGCS()
}
