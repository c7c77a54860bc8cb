package destination

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"metastore.io/metastore/server/backup/failure"
)

const (
	// partBytes is the size of the parts of an upload, one of which is in memory at a
	// time. If that makes more than maxParts, the parts are larger.
	partBytes = 16 << 20
	maxParts  = 9_000
	// storageRetries is how often a request is sent if the network or the storage fails. firstRetries
	// is the same for the first request, when there is no work to lose yet.
	storageRetries = 12
	firstRetries   = 4
	// longestPause is the longest pause between two tries. Storage that is busy or restarts needs
	// about a minute.
	longestPause = 10 * time.Second
	// replyTimeout is how long the storage may take until it begins to reply.
	replyTimeout = time.Minute
	// conflictPause is the time until a manifest is sent again after a conflict.
	conflictPause = time.Second
)

func init() { minio.DefaultRetryCap = longestPause } // the library has no option for it

// bucket is a destination in S3-compatible storage.
type bucket struct {
	name, prefix string
	sse          encrypt.ServerSide // nil for the bucket's default encryption
	transport    *s3Transport
	// candidates are the clients that check tries, in order. chosen is the one that worked, and the
	// last candidate until then.
	candidates []*regionClient
	chosen     atomic.Pointer[regionClient]
}

func newBucket(name, prefix string, o S3) (b *bucket, err error) {
	b = &bucket{name: name, prefix: prefix}
	if b.sse, err = o.encryption(); err != nil {
		return nil, err
	}
	if b.transport, b.candidates, err = o.clients(); err != nil {
		return nil, err
	}
	b.chosen.Store(b.candidates[len(b.candidates)-1])
	return b, nil
}

func (b *bucket) String() string {
	return strings.TrimSuffix("s3://"+b.name+"/"+b.prefix, "/")
}

func (b *bucket) client() *minio.Client { return b.chosen.Load().patient }

// isGoogles tells whether this is Google's storage. It gets an object in a single request, which can't
// be repeated and should not pause.
func (b *bucket) isGoogles() bool { return s3utils.IsGoogleEndpoint(*b.client().EndpointURL()) }

func (b *bucket) key(name string) string { return path.Join(b.prefix, name) }

// folder is the common prefix of the keys of all backups. A policy may allow listing only this
// prefix.
func (b *bucket) folder() string {
	if b.prefix == "" {
		return ""
	}
	return b.prefix + "/"
}

func (b *bucket) LocalPath(string) (string, bool) { return "", false }

// check also chooses the region, see S3.regions.
func (b *bucket) Check(ctx context.Context, _ bool) error {
	var failures error
	for _, c := range b.candidates {
		err := b.probe(ctx, c)
		if err == nil {
			b.chosen.Store(c)
			return nil
		}
		failures = errors.Join(err, failures) // the last candidate determines the reason
	}
	return failures
}

// probe lists objects, since the error of a request for the bucket itself does not say what is wrong.
func (b *bucket) probe(ctx context.Context, c *regionClient) error {
	for o := range listObjects(ctx, c.impatient, b.name, minio.ListObjectsOptions{Prefix: b.folder(), MaxKeys: 1}) {
		if o.Err != nil && c.region != "" {
			return b.failure("access the bucket with region "+c.region, o.Err)
		}
		if o.Err != nil {
			return b.failure("access the bucket", o.Err)
		}
		break
	}
	return nil
}

// put uploads an object. The storage shows it only when the upload is complete.
func (b *bucket) Put(ctx context.Context, name string, r io.Reader, mostBytes int64) error {
	source, size, o := NewSourceReader(ctx, r), int64(-1), b.putOptions()
	if whole, ok := r.(*bytes.Reader); ok {
		if path.Base(name) == ManifestFile {
			return b.putManifest(ctx, name, whole)
		}
		size = int64(whole.Len())
	} else {
		o.PartSize = uint64(max(partBytes, (mostBytes/maxParts/partBytes+1)*partBytes))
	}
	// With checksums, the client keeps each part and each small object in memory, and can send it
	// again. It removes the parts of an upload that fails.
	o.SendContentMd5 = b.sumsOf(size)
	_, err := b.client().PutObject(ctx, b.name, b.key(name), source, size, o)
	switch {
	case err == nil:
		return nil
	case source.Err != nil:
		return failure.WithReason(failure.Failed, source.Err)
	}
	return b.failure("upload "+b.key(name), err)
}

func (b *bucket) putOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{ContentType: "application/octet-stream", ServerSideEncryption: b.sse}
}

// putManifest uploads a manifest if there is none. Without this condition, a late request of a
// replaced process could overwrite a newer manifest. Some storages do not support the condition and
// refuse the request, with various errors. Some proxies remove the condition, which makes the
// signature invalid. So after a refusal, putManifest repeats the request without the condition, if
// there is no manifest. After a conflict with another request, it repeats the request unchanged.
func (b *bucket) putManifest(ctx context.Context, name string, r *bytes.Reader) error {
	o, size := b.putOptions(), r.Size()
	o.SendContentMd5 = true
	conditional := o
	conditional.SetMatchETagExcept("*")
	upload := func(o minio.PutObjectOptions) (status int, err error) {
		if _, err = r.Seek(0, io.SeekStart); err == nil {
			_, err = b.client().PutObject(ctx, b.name, b.key(name), r, size, o)
		}
		return minio.ToErrorResponse(err).StatusCode, err
	}
	status, err := upload(conditional)
	for try := 1; status == http.StatusConflict && try < firstRetries; try++ {
		select {
		case <-ctx.Done():
		case <-time.After(conflictPause):
		}
		status, err = upload(conditional)
	}
	if isRefusal(status) {
		there, _, missing := b.Open(ctx, name)
		if missing == nil {
			_ = there.Close() // nothing was read
			return failure.Errorf(failure.AlreadyExists, "%s is in %s already", b.key(name), b)
		}
		if failure.ReasonOf(missing) != failure.NotFound {
			return missing
		}
		if status != http.StatusConflict {
			_, err = upload(o)
		}
	}
	if err != nil {
		return b.failure("upload "+b.key(name), err)
	}
	return nil
}

// isRefusal tells whether an HTTP status says that the storage has refused a request. Otherwise it was
// too busy, or has failed.
func isRefusal(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return false
	case http.StatusNotImplemented:
		return true
	}
	return status >= 400 && status < 500
}

// sumsOf tells whether an upload of size bytes, -1 if that is unknown, carries checksums. Buckets
// with object lock require checksums, and all storages support MD5. Google's storage takes a
// stream in one piece, so its checksum is not known in advance.
func (b *bucket) sumsOf(size int64) bool {
	return size >= 0 || !b.isGoogles()
}

// open sends one GET request. Closing the reader abandons the rest of the response, so a caller that
// only needs the size does not download the object.
func (b *bucket) Open(ctx context.Context, name string) (io.ReadCloser, int64, error) {
	d, err := startDownload(ctx, minio.Core{Client: b.client()}, b.name, b.key(name))
	if err != nil {
		err = b.failure("download "+b.key(name), err)
		if failure.ReasonOf(err) == failure.AccessDenied && b.isMissing(ctx, name) {
			err = failure.Errorf(failure.NotFound, "%s is not in %s", b.key(name), b)
		}
		return nil, 0, err
	}
	return d, d.info.Size, nil
}

// isMissing looks for an object in a list. If a policy allows lists only below a prefix, Amazon
// denies access to a missing object instead of reporting it as missing.
func (b *bucket) isMissing(ctx context.Context, name string) bool {
	files, err := b.Files(ctx, path.Dir(name))
	return err == nil && !slices.Contains(files, path.Base(name))
}

// drop asks the storage to delete an object. If there is none, most storages report success, but
// Google's and some others report that it is missing.
func (b *bucket) Delete(ctx context.Context, name string) error {
	err := b.client().RemoveObject(ctx, b.name, b.key(name), minio.RemoveObjectOptions{})
	if err == nil {
		return nil
	}
	if err = b.failure("remove "+b.key(name), err); failure.ReasonOf(err) == failure.NotFound {
		return nil
	}
	return err
}

// abort removes what interrupted uploads of a backup have left. Many policies do not allow
// that, and some storages cannot do it. The backup is gone all the same, and a rule of the
// bucket can remove the rest.
func (b *bucket) AbortUploads(ctx context.Context, name string, chosen func(file string) bool) error {
	folder := b.key(name) + "/"
	for _, file := range []string{SnapshotFile, KeyspacesFile} {
		for o := range b.client().ListIncompleteUploads(ctx, b.name, folder+file, true) {
			err := o.Err
			if err == nil && !chosen(strings.TrimPrefix(o.Key, folder)) {
				continue
			}
			if err == nil {
				err = b.client().RemoveIncompleteUpload(ctx, b.name, o.Key)
			}
			switch minio.ToErrorResponse(err).StatusCode {
			case http.StatusForbidden, http.StatusMethodNotAllowed, http.StatusNotImplemented:
				return nil
			}
			if err != nil {
				return b.failure("remove interrupted uploads of "+b.key(name), err)
			}
		}
	}
	return failure.WithReason(failure.Failed, ctx.Err()) // a canceled listing can end without an error
}

// storageReasons are the reasons for S3's error codes.
var storageReasons = map[string]failure.Reason{
	"NoSuchBucket": failure.DestinationMissing,
	"NoSuchKey":    failure.NotFound, "NotFound": failure.NotFound,
	"AccessDenied": failure.AccessDenied, "AllAccessDisabled": failure.AccessDenied, "InvalidAccessKeyId": failure.AccessDenied,
	"SignatureDoesNotMatch": failure.AccessDenied, "ExpiredToken": failure.AccessDenied, "InvalidToken": failure.AccessDenied,
	"XAdminUserNotFound": failure.AccessDenied, "InvalidTokenId": failure.AccessDenied, "AuthorizationHeaderMalformed": failure.AccessDenied, "AccountProblem": failure.AccessDenied,
	"QuotaExceeded": failure.DestinationFull, "InsufficientCapacity": failure.DestinationFull, "XMinioStorageFull": failure.DestinationFull,
	"XMinioAdminBucketQuotaExceeded": failure.DestinationFull, "EntityTooLarge": failure.DestinationFull,
	"MethodNotAllowed": failure.DestinationReadOnly, "XMinioReadOnly": failure.DestinationReadOnly,
	"InvalidBucketName": failure.InvalidArgument, "InvalidObjectName": failure.InvalidArgument,
	"SlowDown": failure.Unreachable, "ServiceUnavailable": failure.Unreachable, "InternalError": failure.Unreachable,
}

// failure returns an error of the storage with its reason.
func (b *bucket) failure(what string, err error) error {
	response := minio.ToErrorResponse(err) // ToErrorResponse does not unwrap errors
	err = fmt.Errorf("%s in %s: %w", what, b, err)
	reason, known := storageReasons[response.Code]
	var network net.Error
	var own *failure.Error
	var certificate *tls.CertificateVerificationError
	switch {
	case known:
	case errors.As(err, &own): // there are no credentials
		reason = own.Reason
	case response.StatusCode == http.StatusUnauthorized, response.StatusCode == http.StatusForbidden:
		reason = failure.AccessDenied
	case response.StatusCode == http.StatusInsufficientStorage:
		reason = failure.DestinationFull
	case response.StatusCode == http.StatusConflict, response.StatusCode == http.StatusTooManyRequests, response.StatusCode == http.StatusRequestTimeout:
		reason = failure.Unreachable // it may work later, and an earlier request may still be on its way
	case errors.Is(err, context.Canceled):
		reason = failure.Failed
	case errors.As(err, &certificate), errors.As(err, &network), response.StatusCode >= 500:
		reason = failure.Unreachable
	default:
		reason = failure.Failed
	}
	return &failure.Error{Reason: reason, Err: err}
}
