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
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"metastore.io/metastore/server/backup/failure"
)

const (
	// maxUploadParts stays below the limit of 10,000 parts in a multipart upload.
	maxUploadParts = 9_000
	// conflictRetryDelay is the delay before a manifest is uploaded again after an HTTP 409 response.
	conflictRetryDelay = time.Second
)

func init() { minio.DefaultRetryCap = maxRetryBackoff } // minio has no per-client option for the maximum backoff

// bucketStore is a Store in an S3-compatible object store.
type bucketStore struct {
	objectStore
	name                 string
	serverSideEncryption encrypt.ServerSide // nil selects the bucket's default encryption
	transport            *s3Transport
	// regionClients holds one client for each region that the bucket may be in, in the order in which
	// CheckAccess tries them.
	regionClients []*regionClient
	// activeClient is the client for the region in which CheckAccess found the bucket. Before CheckAccess
	// succeeds, it is the last element of regionClients.
	activeClient atomic.Pointer[regionClient]
}

func newBucketStore(name, prefix string, o S3Options) (b *bucketStore, err error) {
	b = &bucketStore{name: name}
	b.objectStore = objectStore{bucketURL: "s3://" + name, keyPrefix: prefix, service: b}
	if b.serverSideEncryption, err = o.serverSideEncryption(); err != nil {
		return nil, err
	}
	if b.transport, b.regionClients, err = o.newRegionClients(); err != nil {
		return nil, err
	}
	b.activeClient.Store(b.regionClients[len(b.regionClients)-1])
	return b, nil
}

func (b *bucketStore) client() *minio.Client { return b.activeClient.Load().client }

// isGCS reports whether the bucket is in Google Cloud Storage. Objects are uploaded there in a single
// request, which cannot be retried and should not stall.
func (b *bucketStore) isGCS() bool { return s3utils.IsGoogleEndpoint(*b.client().EndpointURL()) }

// CheckAccess implements Store. It also selects the region; see S3Options.candidateRegions.
func (b *bucketStore) CheckAccess(ctx context.Context, _ bool) error {
	var errs error
	for _, c := range b.regionClients {
		err := b.probeAccess(ctx, c)
		if err == nil {
			b.activeClient.Store(c)
			return nil
		}
		errs = errors.Join(err, errs) // put the newest error first, so that it determines the failure reason
	}
	return errs
}

// probeAccess tests access by listing objects, because the error response to a HEAD request for the bucket does not
// state the cause.
func (b *bucketStore) probeAccess(ctx context.Context, c *regionClient) error {
	for o := range listObjects(ctx, c.accessCheckClient, b.name, minio.ListObjectsOptions{Prefix: b.rootPrefix(), MaxKeys: 1}) {
		if o.Err != nil && c.region != "" {
			return b.wrapError("access the bucket in region "+c.region, o.Err)
		}
		if o.Err != nil {
			return b.wrapError("access the bucket", o.Err)
		}
		break
	}
	return nil
}

// Put implements Store. The object becomes visible only when the upload is complete.
func (b *bucketStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	source := NewErrorCapturingReader(ctx, r)
	size := int64(-1)
	o := b.putOptions()
	if buffered, ok := r.(*bytes.Reader); ok {
		if path.Base(name) == ManifestFile {
			return b.putManifest(ctx, name, buffered)
		}
		size = int64(buffered.Len())
	} else {
		o.PartSize = uint64(partBytesFor(maxBytes, maxUploadParts))
	}
	// With checksums enabled, minio buffers each part and each small object in memory, which lets it retry
	// them. minio also aborts a multipart upload that fails.
	o.SendContentMd5 = b.needsChecksum(size)
	_, err := b.client().PutObject(ctx, b.name, b.objectKey(name), source, size, o)
	switch {
	case err == nil:
		return nil
	case source.Err != nil:
		return failure.WithReason(failure.Failed, source.Err)
	}
	return b.wrapError("upload "+b.objectKey(name), err)
}

func (b *bucketStore) putOptions() minio.PutObjectOptions {
	return minio.PutObjectOptions{ContentType: "application/octet-stream", ServerSideEncryption: b.serverSideEncryption}
}

// putManifest uploads a manifest on the condition that none exists. Without the condition, a delayed request
// from a superseded process could overwrite a newer manifest.
//
// Some object stores do not support conditional writes and reject the request with varying errors, and some
// proxies strip the header, which invalidates the signature. After a rejection, putManifest therefore checks
// that no manifest exists and retries without the condition. After a conflict with a concurrent request, it
// retries with the condition.
func (b *bucketStore) putManifest(ctx context.Context, name string, r *bytes.Reader) error {
	o := b.putOptions()
	size := r.Size()
	o.SendContentMd5 = true
	conditional := o
	conditional.SetMatchETagExcept("*")
	upload := func(o minio.PutObjectOptions) (status int, err error) {
		if _, err = r.Seek(0, io.SeekStart); err == nil {
			_, err = b.client().PutObject(ctx, b.name, b.objectKey(name), r, size, o)
		}
		return minio.ToErrorResponse(err).StatusCode, err
	}
	status, err := upload(conditional)
	for attempt := 1; status == http.StatusConflict && attempt < maxAccessCheckAttempts; attempt++ {
		select {
		case <-ctx.Done():
		case <-time.After(conflictRetryDelay):
		}
		status, err = upload(conditional)
	}
	if isPermanentErrorStatus(status) {
		existing, _, openErr := b.Open(ctx, name)
		if openErr == nil {
			_ = existing.Close() // the object was only opened, so a close error is harmless
			return failure.Errorf(failure.AlreadyExists, "%s already exists in %s", b.objectKey(name), b)
		}
		if failure.ReasonOf(openErr) != failure.NotFound {
			return openErr
		}
		if status != http.StatusConflict {
			_, err = upload(o)
		}
	}
	if err != nil {
		return b.wrapError("upload "+b.objectKey(name), err)
	}
	return nil
}

// isPermanentErrorStatus reports whether an HTTP status means that the object store rejected the request, as opposed to
// being overloaded or failing internally.
func isPermanentErrorStatus(status int) bool {
	switch status {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return false
	case http.StatusNotImplemented:
		return true
	}
	return status >= 400 && status < 500
}

// needsChecksum reports whether an upload of the given size (-1 if unknown) is sent with MD5 checksums.
// Buckets with object lock require checksums, and every object store supports MD5. The only exception is a
// stream of unknown size to Google Cloud Storage: it is sent in a single request, so its checksum is not
// known in advance.
func (b *bucketStore) needsChecksum(size int64) bool {
	return size >= 0 || !b.isGCS()
}

// getObject uses minio.Core, because minio.Object sends an extra HEAD request to get the size.
func (b *bucketStore) getObject(ctx context.Context, key string) (*objectContent, error) {
	client := minio.Core{Client: b.client()}
	body, info, _, err := client.GetObject(ctx, b.name, key, minio.GetObjectOptions{})
	if err == nil && info.Size < 0 { // the size is unknown if a proxy replaced Content-Length with chunked encoding
		var head minio.ObjectInfo
		if head, err = client.StatObject(ctx, b.name, key, minio.StatObjectOptions{}); err != nil {
			_ = body.Close() // the object was only opened, so a close error is harmless
		}
		info.Size = head.Size
	}
	if err != nil {
		err = b.wrapError("download "+key, err)
		if failure.ReasonOf(err) == failure.AccessDenied && b.isObjectMissing(ctx, key) {
			err = failure.Errorf(failure.NotFound, "%s not found in %s", key, b)
		}
		return nil, err
	}
	return &objectContent{body: body, sizeBytes: info.Size, version: info.ETag}, nil
}

func (b *bucketStore) resumeObject(ctx context.Context, key, version string, offset int64) (io.ReadCloser, error) {
	o := minio.GetObjectOptions{}
	err := o.SetRange(offset, 0)
	if err == nil && version != "" {
		err = o.SetMatchETag(version)
	}
	var body io.ReadCloser
	if err == nil {
		body, _, _, err = minio.Core{Client: b.client()}.GetObject(ctx, b.name, key, o)
	}
	if err != nil {
		return nil, b.wrapError("resume the download of "+key, err)
	}
	return body, nil
}

// isObjectMissing reports whether a listing of the parent directory succeeds and lacks the object. This check
// is needed because Amazon S3 responds to a GET of a missing object with 403 instead of 404 if a policy
// restricts listing to a prefix.
func (b *bucketStore) isObjectMissing(ctx context.Context, key string) bool {
	dir, _ := path.Split(key)
	found := false
	err := b.listDirectory(ctx, dir, "", func(listed string) error {
		found = found || listed == key
		return nil
	})
	return err == nil && !found
}

func (b *bucketStore) deleteObject(ctx context.Context, key string) error {
	if err := b.client().RemoveObject(ctx, b.name, key, minio.RemoveObjectOptions{}); err != nil {
		return b.wrapError("delete "+key, err)
	}
	return nil
}

// AbortUploads implements Store by aborting incomplete multipart uploads. Many policies forbid this, and some
// object stores do not implement it. Those errors are ignored: the backup is deleted regardless, and a
// lifecycle rule of the bucket can remove the remaining parts.
func (b *bucketStore) AbortUploads(ctx context.Context, name string, match func(file string) bool) error {
	prefix := b.objectKey(name) + "/"
	for _, file := range []string{SnapshotFile, KeyspacesFile} {
		for o := range b.client().ListIncompleteUploads(ctx, b.name, prefix+file, true) {
			err := o.Err
			if err == nil && !match(strings.TrimPrefix(o.Key, prefix)) {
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
				return b.wrapError("abort incomplete uploads of "+b.objectKey(name), err)
			}
		}
	}
	return failure.WithReason(failure.Failed, ctx.Err()) // a canceled listing can stop without an error
}

// reasonByErrorCode maps S3 error codes to failure reasons.
var reasonByErrorCode = map[string]failure.Reason{
	"NoSuchBucket": failure.DestinationMissing,
	"NoSuchKey":    failure.NotFound, "NotFound": failure.NotFound,
	"AccessDenied": failure.AccessDenied, "AllAccessDisabled": failure.AccessDenied, "InvalidAccessKeyId": failure.AccessDenied,
	"SignatureDoesNotMatch": failure.AccessDenied, "ExpiredToken": failure.AccessDenied, "InvalidToken": failure.AccessDenied,
	"XAdminUserNotFound": failure.AccessDenied, "InvalidTokenId": failure.AccessDenied,
	"AuthorizationHeaderMalformed": failure.AccessDenied, "AccountProblem": failure.AccessDenied,
	"QuotaExceeded": failure.DestinationFull, "InsufficientCapacity": failure.DestinationFull, "XMinioStorageFull": failure.DestinationFull,
	"XMinioAdminBucketQuotaExceeded": failure.DestinationFull, "EntityTooLarge": failure.DestinationFull,
	"MethodNotAllowed": failure.DestinationReadOnly, "XMinioReadOnly": failure.DestinationReadOnly,
	"InvalidBucketName": failure.InvalidArgument, "InvalidObjectName": failure.InvalidArgument,
	"SlowDown": failure.Unreachable, "ServiceUnavailable": failure.Unreachable, "InternalError": failure.Unreachable,
}

// wrapError adds the failed operation, the bucket and a failure reason to an error from the object store.
func (b *bucketStore) wrapError(operation string, err error) error {
	response := minio.ToErrorResponse(err) // ToErrorResponse does not unwrap errors
	err = fmt.Errorf("%s in %s: %w", operation, b, err)
	reason, known := reasonByErrorCode[response.Code]
	var netErr net.Error
	var classified *failure.Error
	var certErr *tls.CertificateVerificationError
	switch {
	case known:
	case errors.As(err, &classified): // the error comes from the IAM credentials provider and already has a failure reason
		reason = classified.Reason
	case response.StatusCode == http.StatusUnauthorized, response.StatusCode == http.StatusForbidden:
		reason = failure.AccessDenied
	case response.StatusCode == http.StatusInsufficientStorage:
		reason = failure.DestinationFull
	case response.StatusCode == http.StatusConflict, response.StatusCode == http.StatusTooManyRequests,
		response.StatusCode == http.StatusRequestTimeout:
		reason = failure.Unreachable // these errors are transient, and the failed request may still take effect later
	case errors.Is(err, context.Canceled):
		reason = failure.Failed
	case errors.As(err, &certErr), errors.As(err, &netErr), response.StatusCode >= 500:
		reason = failure.Unreachable
	default:
		reason = failure.Failed
	}
	return &failure.Error{Reason: reason, Err: err}
}
