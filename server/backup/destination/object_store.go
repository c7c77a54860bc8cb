package destination

import (
	"context"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

const (
	// uploadPartBytes is the part size of a multipart upload. One part is held in memory at a time. Larger parts
	// are used if the upload would otherwise have too many.
	uploadPartBytes = 16 << 20
	// maxRequestAttempts is how many times a request is sent when the network or the object store fails.
	maxRequestAttempts = 12
	// maxAccessCheckAttempts limits the attempts of the initial access check. It is lower than
	// maxRequestAttempts, because failing at that stage loses no work.
	maxAccessCheckAttempts = 4
	// maxRetryBackoff is the longest delay between two attempts of a request. Together, the attempts last
	// about a minute, which an overloaded or restarting object store needs to recover.
	maxRetryBackoff = 10 * time.Second
)

// partBytesFor returns the smallest multiple of uploadPartBytes with which maxBytes fit into maxParts.
func partBytesFor(maxBytes, maxParts int64) int64 {
	return (max(maxBytes, 0)/maxParts/uploadPartBytes + 1) * uploadPartBytes
}

// objectService is what objectStore needs from a bucket or container. Keys include the destination's prefix. The
// methods retry transient errors, are safe for concurrent use, and return errors with a failure.Reason.
type objectService interface {
	// getObject starts to download an object.
	getObject(ctx context.Context, key string) (*objectContent, error)
	// resumeObject continues a download at an offset, and fails if the object no longer has the given version.
	resumeObject(ctx context.Context, key, version string, offset int64) (io.ReadCloser, error)
	// listDirectory calls visit for each key and common prefix directly under a prefix. It may omit those up to
	// startAfter.
	listDirectory(ctx context.Context, prefix, startAfter string, visit func(key string) error) error
	// listTree calls visit for every key under a prefix.
	listTree(ctx context.Context, prefix string, visit func(key string)) error
	// deleteObject deletes an object. It may fail with NotFound.
	deleteObject(ctx context.Context, key string) error
}

// objectStore implements the methods of Store that are the same for all object stores.
type objectStore struct {
	// bucketURL is the destination's URL without keyPrefix.
	bucketURL, keyPrefix string
	service              objectService
}

func (s *objectStore) String() string { return strings.TrimSuffix(s.bucketURL+"/"+s.keyPrefix, "/") }

func (s *objectStore) LocalPath(string) (string, bool) { return "", false }

// Open implements Store with a single GET request. Closing the reader discards the rest of the response, so a
// caller that only needs the size does not download the object.
func (s *objectStore) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	key := s.objectKey(name)
	content, err := s.service.getObject(ctx, key)
	if err != nil {
		return nil, 0, err
	}
	return &resumableDownload{ctx: ctx, service: s.service, key: key, objectContent: *content}, content.sizeBytes, nil
}

// Delete implements Store. Amazon S3 reports success for a missing object, but others return 404, which is ignored.
func (s *objectStore) Delete(ctx context.Context, name string) error {
	if err := s.service.deleteObject(ctx, s.objectKey(name)); failure.ReasonOf(err) != failure.NotFound {
		return err
	}
	return nil
}

func (s *objectStore) List(ctx context.Context, dir, after string, visit func(name string, isDir bool) error) error {
	prefix := strings.TrimPrefix(path.Clean(s.objectKey(dir))+"/", "./")
	startAfter := ""
	if after != "" {
		startAfter = prefix + after
	}
	return s.service.listDirectory(ctx, prefix, startAfter, func(key string) error {
		if name, isDir := strings.CutSuffix(strings.TrimPrefix(key, prefix), "/"); name > after {
			return visit(name, isDir)
		}
		return nil
	})
}

func (s *objectStore) ListBackups(ctx context.Context, dir string, visit func(name string) error) error {
	prefix := s.rootPrefix()
	if dir != "" {
		prefix += dir + "/"
	}
	var names []string
	err := s.service.listTree(ctx, prefix, func(key string) {
		if name, ok := strings.CutSuffix(strings.TrimPrefix(key, s.rootPrefix()), "/"+ManifestFile); ok {
			names = append(names, name)
		}
	})
	if err != nil {
		return err
	}
	slices.Sort(names)
	for _, name := range names {
		if err := visit(name); err != nil {
			return err
		}
	}
	return nil
}

func (s *objectStore) objectKey(name string) string { return path.Join(s.keyPrefix, name) }

// rootPrefix returns the key prefix shared by all backups. A bucket policy may restrict listing to this
// prefix.
func (s *objectStore) rootPrefix() string {
	if s.keyPrefix == "" {
		return ""
	}
	return s.keyPrefix + "/"
}
