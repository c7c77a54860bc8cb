package destination

import (
	"context"
	"iter"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
)

// seaweedFSMaxPageSize is the largest page size that SeaweedFS handles correctly, because it adds 2 to max-keys in
// 16-bit arithmetic.
const seaweedFSMaxPageSize = 1<<16 - 3

func (b *bucketStore) ListBackupFiles(ctx context.Context, name string) ([]string, error) {
	return ListFiles(ctx, b, name)
}

// listDirectory calls visit for each key and common prefix directly under a prefix.
//
// SeaweedFS (observed in 4.18) can truncate a listing silently: it reads max-keys + 2 entries, drops the
// delete markers among them, and reports the listing as complete if the page is then not full. As a
// workaround, listDirectory requests the largest possible page, and continues after the last key with
// ListObjectVersions, which includes delete markers. If that call is not permitted, listings are guaranteed
// to be complete only up to seaweedFSMaxPageSize entries.
//
// ListObjectVersions is not used for the whole listing because it is much slower and needs an additional
// permission. Also, at a page boundary SeaweedFS then skips a key that is a prefix of another.
func (b *bucketStore) listDirectory(ctx context.Context, prefix, startAfter string, visit func(key string) error) error {
	o := minio.ListObjectsOptions{Prefix: prefix, StartAfter: startAfter}
	last := startAfter
	seaweedFS := b.transport.isSeaweedFS.Load()
	if seaweedFS {
		o.MaxKeys = seaweedFSMaxPageSize
	}
	for object := range listObjects(ctx, b.client(), b.name, o) {
		if object.Err != nil {
			return b.wrapError("list "+prefix, object.Err)
		}
		last = max(last, object.Key)
		if err := visit(object.Key); err != nil {
			return err
		}
	}
	if !seaweedFS {
		return nil
	}
	for v := range listObjects(ctx, b.client(), b.name, minio.ListObjectsOptions{Prefix: prefix, StartAfter: last, WithVersions: true}) {
		switch {
		case minio.ToErrorResponse(v.Err).StatusCode == http.StatusForbidden:
			return nil
		case v.Err != nil:
			return b.wrapError("list the versions of "+prefix, v.Err)
		case v.Key > last && !v.IsDeleteMarker:
			if isSuperseded := !v.IsLatest && !strings.HasSuffix(v.Key, "/"); isSuperseded {
				continue
			}
			if err := visit(v.Key); err != nil {
				return err
			}
		}
	}
	return nil
}

// listTree calls visit for every key under a prefix. On SeaweedFS it lists one directory at a time, because a
// recursive listing can miss keys in any directory that contains delete markers.
func (b *bucketStore) listTree(ctx context.Context, prefix string, visit func(key string)) error {
	if b.transport.isSeaweedFS.Load() {
		return b.listDirectory(ctx, prefix, "", func(key string) error {
			if key != prefix && strings.HasSuffix(key, "/") {
				return b.listTree(ctx, key, visit)
			}
			visit(key)
			return nil
		})
	}
	for object := range listObjects(ctx, b.client(), b.name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		if object.Err != nil {
			return b.wrapError("list "+prefix, object.Err)
		}
		visit(object.Key)
	}
	return nil
}

// listObjects wraps minio's iterator so that cancellation yields an error. The iterator itself stops
// silently.
func listObjects(ctx context.Context, client *minio.Client, bucket string, o minio.ListObjectsOptions) iter.Seq[minio.ObjectInfo] {
	return func(yield func(minio.ObjectInfo) bool) {
		for object := range client.ListObjectsIter(ctx, bucket, o) {
			if !yield(object) {
				return
			}
		}
		if err := ctx.Err(); err != nil {
			yield(minio.ObjectInfo{Err: err})
		}
	}
}
