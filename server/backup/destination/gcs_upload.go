package destination

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

// abortTimeout limits the attempt to cancel an upload session, which otherwise expires by itself.
const abortTimeout = 5 * time.Second

// gcsObject holds the fields of an object resource that uploads use.
type gcsObject struct {
	Name   string `json:"name"`
	CRC32C string `json:"crc32c,omitempty"`
}

func updateCRC32C(crc uint32, b []byte) uint32 {
	return crc32.Update(crc, crc32.MakeTable(crc32.Castagnoli), b)
}

func encodeCRC32C(crc uint32) string {
	return base64.StdEncoding.EncodeToString(binary.BigEndian.AppendUint32(nil, crc))
}

func (g *gcsAPI) insertURL(uploadType string, ifAbsent bool) string {
	u := g.uploadURL + "?uploadType=" + uploadType
	if ifAbsent {
		u += "&ifGenerationMatch=0"
	}
	return u
}

// putRequest implements restAPI with a multipart upload: the metadata, whose checksum the service verifies, and the
// content.
func (g *gcsAPI) putRequest(key string, content []byte, ifAbsent bool) restRequest {
	object, _ := json.Marshal(gcsObject{Name: key, CRC32C: encodeCRC32C(updateCRC32C(0, content))}) // cannot fail
	boundary := rand.Text()
	const partHeader = "--%s\r\nContent-Type: application/%s\r\n\r\n"
	body := fmt.Appendf(nil, partHeader+"%s\r\n"+partHeader, boundary, "json", object, boundary, "octet-stream")
	body = fmt.Appendf(append(body, content...), "\r\n--%s--\r\n", boundary)
	return restRequest{
		method: http.MethodPost,
		url:    g.insertURL("multipart", ifAbsent),
		header: http.Header{"Content-Type": {"multipart/related; boundary=" + boundary}},
		body:   body,
	}
}

// startUpload implements restAPI with a resumable upload; see
// https://cloud.google.com/storage/docs/performing-resumable-uploads.
func (g *gcsAPI) startUpload(ctx context.Context, key string, ifAbsent bool) (partUpload, error) {
	object, _ := json.Marshal(gcsObject{Name: key}) // cannot fail
	response, _, err := g.client.call(ctx, restRequest{
		method: http.MethodPost,
		url:    g.insertURL("resumable", ifAbsent),
		header: http.Header{
			"Content-Type":          {"application/json"},
			"X-Upload-Content-Type": {"application/octet-stream"},
		},
		body: object,
	})
	if err != nil {
		return nil, err
	}
	session, err := url.Parse(response.header.Get("Location"))
	if err != nil || session.RawQuery == "" {
		return nil, failure.Errorf(failure.Failed, "the response names no upload session")
	}
	// The query identifies the session. The host is not used, so that data and tokens go only to the endpoint.
	return &gcsUpload{client: g.client, sessionURL: g.uploadURL + "?" + session.RawQuery}, nil
}

// gcsUpload is the session of a resumable upload. All chunks but the last must be multiples of 256 KiB, as
// uploadPartBytes is.
type gcsUpload struct {
	client     *restClient
	sessionURL string
	// storedBytes is how much the service has acknowledged.
	storedBytes int64
	crc         uint32
}

// sendPart repeats a chunk after an error, because the service ignores bytes that it has already stored. The service
// may also acknowledge only the beginning of a chunk.
func (u *gcsUpload) sendPart(ctx context.Context, part []byte, last bool) error {
	start := u.storedBytes
	end := start + int64(len(part))
	u.crc = updateCRC32C(u.crc, part)
	return retry(ctx, maxRequestAttempts, func() error {
		response, body, err := u.client.fetch(ctx, u.chunkRequest(part[u.storedBytes-start:], last))
		if err != nil {
			return err
		}
		if response.status != http.StatusPermanentRedirect {
			return u.checkStoredObject(body, last)
		}
		stored := int64(0)
		if lastByte, ok := strings.CutPrefix(response.header.Get("Range"), "bytes=0-"); ok {
			stored, err = strconv.ParseInt(lastByte, 10, 64)
			stored++
		}
		if err != nil || stored < start || stored > end {
			return failure.Errorf(failure.Failed, "the server acknowledged the range %.40q after %d bytes were sent",
				response.header.Get("Range"), end)
		}
		u.storedBytes = stored
		if stored < end || last {
			return failure.Errorf(failure.Unreachable, "the upload is incomplete after %d of %d bytes", stored, end)
		}
		return nil
	})
}

func (u *gcsUpload) chunkRequest(chunk []byte, last bool) restRequest {
	end := u.storedBytes + int64(len(chunk))
	header := http.Header{}
	byteRange := "*"
	if len(chunk) > 0 {
		byteRange = fmt.Sprintf("%d-%d", u.storedBytes, end-1)
	}
	total := "*"
	if last {
		total = strconv.FormatInt(end, 10)
		header.Set("X-Goog-Hash", "crc32c="+encodeCRC32C(u.crc))
	}
	header.Set("Content-Range", "bytes "+byteRange+"/"+total)
	return restRequest{method: http.MethodPut, url: u.sessionURL, header: header, body: chunk}
}

// checkStoredObject checks the response that completes an upload.
func (u *gcsUpload) checkStoredObject(body []byte, last bool) error {
	var object gcsObject
	if err := json.Unmarshal(body, &object); err != nil || !last || object.CRC32C != encodeCRC32C(u.crc) {
		return failure.Errorf(failure.Failed, "the stored object's checksum does not match the data that was sent")
	}
	return nil
}

func (u *gcsUpload) abort(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	// The service confirms with the status 499, and a session that remains does no harm.
	_, _, _ = u.client.fetch(ctx, restRequest{method: http.MethodDelete, url: u.sessionURL})
}
