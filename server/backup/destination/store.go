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

// File names of a backup. A destination needs to know them to find backups, to write the manifest
// conditionally, and to find interrupted uploads.
const (
	ManifestFile  = "manifest.json"
	SnapshotFile  = "snapshot.db"
	KeyspacesFile = "keyspaces.tar"
)

// store is a destination for backups. Names are paths with slashes. All methods may run
// concurrently. All errors have a Reason.
type Store interface {
	// check returns an error if the destination does not exist. With write, it also checks
	// whether the destination is writable, as far as that is possible without writing. Call it
	// first: a bucket learns its region and the kind of its server here.
	Check(ctx context.Context, write bool) error
	// put stores the contents of r, which are at most mostBytes long. The name is visible
	// only when all is stored, and durable when put returns nil. An error of r is returned
	// unchanged. S3-compatible storage with conditional writes does not replace a manifest:
	// the reason is AlreadyExists then.
	Put(ctx context.Context, name string, r io.Reader, mostBytes int64) error
	// open returns a reader of an object, and its size in bytes. The reason of its error
	// is NotFound if there is no such object.
	Open(ctx context.Context, name string) (r io.ReadCloser, size int64, err error)
	// files returns the names of the objects in the folder of a backup, which need not exist.
	Files(ctx context.Context, name string) ([]string, error)
	// list calls found for each object and subdirectory of dir, which need not exist, whose name sorts
	// after the given one. The order is unspecified, and memory does not grow with the directory.
	List(ctx context.Context, dir, after string, found func(name string, isDir bool) error) error
	// drop deletes one object, which need not exist.
	Delete(ctx context.Context, name string) error
	// abort removes what interrupted uploads of the chosen objects of a backup have left, as
	// far as files does not return it.
	AbortUploads(ctx context.Context, name string, chosen func(file string) bool) error
	// backups calls found for each backup below a folder that has a manifest, in the order
	// of their names. The folder need not exist; "" is the whole destination.
	ListBackups(ctx context.Context, folder string, found func(name string) error) error
	// local returns the path of an object if it is in this machine's file system.
	LocalPath(name string) (path string, ok bool)
	String() string
}

// listFiles returns the sorted names of the objects in a directory.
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

// Location is the place where backups are stored.
type Location struct {
	// URL is a folder, or s3://BUCKET/PREFIX.
	URL string
	S3  S3
}

func (l Location) Open() (Store, error) {
	if l.URL == "" {
		return nil, failure.Errorf(failure.InvalidArgument, "no destination is given: a folder or s3://BUCKET/PREFIX is allowed")
	}
	if !strings.Contains(l.URL, "://") {
		if l.S3.SSE != "" || l.S3.SSEKMSKeyID != "" {
			return nil, failure.Errorf(failure.InvalidArgument, "--s3-sse and --s3-sse-kms-key-id do not apply to the directory %s: they need s3://BUCKET/PREFIX", l.URL)
		}
		dir, err := filepath.Abs(l.URL)
		if err != nil {
			return nil, failure.Errorf(failure.InvalidArgument, "the folder %s: %w", l.URL, err)
		}
		return &folder{dir: dir}, nil
	}
	u, err := url.Parse(l.URL)
	if err != nil || u.Scheme != "s3" || u.Host == "" || u.RawQuery != "" || u.User != nil {
		return nil, failure.Errorf(failure.InvalidArgument, "the destination %s is not valid: a folder or s3://BUCKET/PREFIX is allowed", l.URL)
	}
	return newBucket(u.Host, strings.Trim(u.Path, "/"), l.S3)
}

// NeedsSteadyUpload reports whether s takes an object in a single request, so that the source of an
// upload should not stall.
func NeedsSteadyUpload(s Store) bool {
	b, ok := s.(*bucket)
	return ok && b.isGoogles()
}
