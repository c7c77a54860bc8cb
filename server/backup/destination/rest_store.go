package destination

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"strconv"
	"strings"

	"metastore.io/metastore/server/backup/failure"
)

// restAPI is what differs between the REST APIs of Azure Blob Storage and Google Cloud Storage.
type restAPI interface {
	// listRequest returns the request for one page of a listing, and parsePage decodes the response. parsePage
	// fails if the response is not a listing.
	listRequest(q listQuery) restRequest
	parsePage(body []byte) (keys []string, nextPageToken string, err error)
	// getRequest returns the request for an object's content, and objectVersion reads its ETag or generation from
	// the response.
	getRequest(key string) restRequest
	objectVersion(response http.Header) string
	deleteRequest(key string) restRequest
	// putRequest returns the request that stores a whole object. With ifAbsent, it fails with AlreadyExists
	// instead of overwriting.
	putRequest(key string, content []byte, ifAbsent bool) restRequest
	// startUpload starts an upload in parts.
	startUpload(ctx context.Context, key string, ifAbsent bool) (partUpload, error)
	// maxParts is the largest number of parts in an upload.
	maxParts() int64
	// notFoundIsAmbiguous reports whether the service's NotFound can also mean that the bucket is missing.
	notFoundIsAmbiguous() bool
}

// partUpload is an upload whose parts are sent sequentially.
type partUpload interface {
	// sendPart stores a part. The last one may be empty, and makes the object visible.
	sendPart(ctx context.Context, part []byte, last bool) error
	// abort discards the parts, if that is possible.
	abort(ctx context.Context)
}

// listQuery selects a page of a listing.
type listQuery struct {
	prefix, startAfter, pageToken string
	recursive                     bool
	maxKeys                       int
}

// listPageKeys is the page size of listings: the maximum of Google Cloud Storage, and a fifth of Azure's.
const listPageKeys = 1000

// restStore is a Store in Azure Blob Storage or Google Cloud Storage.
type restStore struct {
	objectStore
	client *restClient
	api    restAPI
	// pageKeys is listPageKeys, except in tests.
	pageKeys int
}

func newRESTStore(bucketURL, prefix string, client *restClient, api restAPI) *restStore {
	s := &restStore{client: client, api: api, pageKeys: listPageKeys}
	s.objectStore = objectStore{bucketURL: bucketURL, keyPrefix: prefix, service: s}
	return s
}

// CheckAccess implements Store by listing, which needs no permission on the bucket's own metadata.
func (s *restStore) CheckAccess(ctx context.Context, _ bool) error {
	_, _, err := s.listPage(ctx, listQuery{prefix: s.rootPrefix(), maxKeys: 1}, maxAccessCheckAttempts)
	if err != nil {
		return fmt.Errorf("access %s: %w", s, err)
	}
	return nil
}

// Put implements Store. An object that is smaller than a part takes one request.
//
// If the response to a manifest's upload is lost, the next attempt fails with AlreadyExists. As with S3, the caller
// then recognizes its own manifest by the content.
func (s *restStore) Put(ctx context.Context, name string, r io.Reader, maxBytes int64) error {
	key := s.objectKey(name)
	ifAbsent := path.Base(name) == ManifestFile
	source := &partReader{
		source: NewErrorCapturingReader(ctx, r), partBytes: partBytesFor(maxBytes, s.api.maxParts()),
	}
	part, last, err := source.next()
	if err != nil {
		return err
	}
	if last {
		_, _, err = s.client.call(ctx, s.api.putRequest(key, part, ifAbsent))
		return s.wrapError("upload "+key, err)
	}
	upload, err := s.api.startUpload(ctx, key, ifAbsent)
	if err != nil {
		return s.wrapError("upload "+key, err)
	}
	for err == nil {
		if err = s.wrapError("upload "+key, upload.sendPart(ctx, part, last)); err == nil {
			if last {
				return nil
			}
			part, last, err = source.next()
		}
	}
	upload.abort(ctx)
	return err
}

func (s *restStore) ListBackupFiles(ctx context.Context, name string) ([]string, error) {
	return ListFiles(ctx, s, name)
}

// AbortUploads implements Store. Both services discard an incomplete upload after a week, and neither lists it as
// an object.
func (s *restStore) AbortUploads(context.Context, string, func(string) bool) error { return nil }

func (s *restStore) getObject(ctx context.Context, key string) (*objectContent, error) {
	response, err := s.client.open(ctx, s.api.getRequest(key))
	if err != nil {
		return nil, s.wrapError("download "+key, s.confirmNotFound(ctx, err))
	}
	content := &objectContent{response.body, response.lengthBytes, s.api.objectVersion(response.header)}
	if content.sizeBytes < 0 { // a proxy replaced Content-Length with chunked encoding
		if content.sizeBytes, err = s.objectSize(ctx, key, content.version); err != nil {
			_ = content.body.Close() // the object was only opened, so a close error is harmless
			return nil, s.wrapError("get the size of "+key, err)
		}
	}
	return content, nil
}

func (s *restStore) objectSize(ctx context.Context, key, version string) (int64, error) {
	response, err := s.openRange(ctx, key, version, "0-0")
	if err != nil {
		return 0, err
	}
	_ = response.body.Close() // only the header is needed
	_, total, _ := strings.Cut(response.header.Get("Content-Range"), "/")
	size, err := strconv.ParseInt(total, 10, 64)
	return size, failure.WithReason(failure.Failed, err)
}

func (s *restStore) resumeObject(ctx context.Context, key, version string, offset int64) (io.ReadCloser, error) {
	response, err := s.openRange(ctx, key, version, fmt.Sprintf("%d-", offset))
	if err != nil {
		return nil, s.wrapError("resume the download of "+key, err)
	}
	return response.body, nil
}

func (s *restStore) openRange(ctx context.Context, key, version, byteRange string) (*restResponse, error) {
	request := s.api.getRequest(key)
	request.header = http.Header{"Range": {"bytes=" + byteRange}}
	response, err := s.client.open(ctx, request)
	switch {
	case err != nil:
		return nil, err
	case s.api.objectVersion(response.header) != version:
		err = errors.New("the object was replaced")
	case response.status != http.StatusPartialContent:
		err = errors.New("the server ignored the Range header")
	default:
		return response, nil
	}
	_ = response.body.Close() // the object was only opened, so a close error is harmless
	return nil, failure.WithReason(failure.Failed, err)
}

func (s *restStore) deleteObject(ctx context.Context, key string) error {
	_, _, err := s.client.call(ctx, s.api.deleteRequest(key))
	return s.wrapError("delete "+key, s.confirmNotFound(ctx, err))
}

// confirmNotFound returns err, unless it is NotFound and the bucket turns out to be missing or inaccessible.
func (s *restStore) confirmNotFound(ctx context.Context, err error) error {
	if failure.ReasonOf(err) != failure.NotFound || !s.api.notFoundIsAmbiguous() {
		return err
	}
	_, _, listErr := s.listPage(ctx, listQuery{prefix: s.rootPrefix(), maxKeys: 1}, maxRequestAttempts)
	if listErr != nil {
		return listErr
	}
	return err
}

func (s *restStore) listDirectory(ctx context.Context, prefix, startAfter string, visit func(key string) error) error {
	return s.list(ctx, listQuery{prefix: prefix, startAfter: startAfter}, visit)
}

func (s *restStore) listTree(ctx context.Context, prefix string, visit func(key string)) error {
	return s.list(ctx, listQuery{prefix: prefix, recursive: true}, func(key string) error {
		visit(key)
		return nil
	})
}

// list visits all pages of a listing. Only the absence of a token ends it, because any page may be short or empty.
func (s *restStore) list(ctx context.Context, q listQuery, visit func(key string) error) error {
	q.maxKeys = s.pageKeys
	for {
		keys, next, err := s.listPage(ctx, q, maxRequestAttempts)
		if err != nil {
			return s.wrapError("list "+q.prefix, err)
		}
		for _, key := range keys {
			if err := visit(key); err != nil {
				return err
			}
		}
		if next == "" {
			return nil
		}
		q.pageToken = next
	}
}

func (s *restStore) listPage(ctx context.Context, q listQuery, attempts int) (keys []string, next string, err error) {
	var body []byte
	err = retry(ctx, attempts, func() error {
		_, body, err = s.client.fetch(ctx, s.api.listRequest(q))
		return err
	})
	if failure.ReasonOf(err) == failure.NotFound {
		return nil, "", failure.Errorf(failure.DestinationMissing, "the bucket does not exist: %w", err)
	}
	if err != nil {
		return nil, "", err
	}
	if keys, next, err = s.api.parsePage(body); err != nil {
		return nil, "", failure.Errorf(failure.Failed, "the response is not a listing; check the endpoint: %w", err)
	}
	if next != "" && next == q.pageToken {
		return nil, "", failure.Errorf(failure.Failed, "the server returned the same page again")
	}
	return keys, next, nil
}

// wrapError adds the failed operation and the destination to an error, unless it is nil.
func (s *restStore) wrapError(operation string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s in %s: %w", operation, s, err)
}

// smallObjectBytes is how much partReader reads before it allocates a whole part.
const smallObjectBytes = 1 << 20

// partReader splits a stream into parts.
type partReader struct {
	source    *ErrorCapturingReader
	partBytes int64
	buffer    bytes.Buffer
}

// next returns the next part, which is valid until the following call. The last part is shorter than partBytes, so
// the source has reported its end, or an error, before an object becomes visible.
func (p *partReader) next() (part []byte, last bool, err error) {
	p.buffer.Reset()
	n, err := p.buffer.ReadFrom(io.LimitReader(p.source, smallObjectBytes))
	if err == nil && n == smallObjectBytes {
		p.buffer.Grow(int(p.partBytes-n) + bytes.MinRead) // by itself, the buffer would grow to twice the part
		_, err = p.buffer.ReadFrom(io.LimitReader(p.source, p.partBytes-n))
	}
	return p.buffer.Bytes(), int64(p.buffer.Len()) < p.partBytes, failure.WithReason(failure.Failed, err)
}
