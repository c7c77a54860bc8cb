package destination

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

// These tests cover documented responses of the services that the emulators never send.

const testSignature = "secret-signature"

// newScriptedStores returns an Azure and a GCS store whose requests go to handler.
func newScriptedStores(t *testing.T, handler http.HandlerFunc) (azure, gcs Store) {
	t.Helper()
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	azure = openStore(t, Location{
		URL:   "azblob://backups",
		Azure: AzureOptions{Account: "tests", Endpoint: server.URL, SASToken: "?sig=" + testSignature},
	})
	client := &restClient{
		http:       azure.(*restStore).client.http,
		authorize:  func(*http.Request) error { return nil },
		parseError: parseGCSError,
	}
	api := &gcsAPI{client: client, objectsURL: server.URL + "/o", uploadURL: server.URL + "/upload"}
	return azure, newRESTStore("gs://backups", "", client, api)
}

func TestListingContinuesAfterEmptyPage(t *testing.T) {
	t.Parallel()
	azure, gcs := newScriptedStores(t, func(w http.ResponseWriter, r *http.Request) {
		switch q := r.URL.Query(); {
		case q.Get("marker") == "a+b/c=":
			fmt.Fprint(w, "<EnumerationResults><Blobs><Blob><Name>d/x</Name></Blob></Blobs>"+
				"<NextMarker/></EnumerationResults>")
		case q.Has("comp"):
			fmt.Fprint(w, "\ufeff<EnumerationResults><Blobs/><NextMarker>a+b/c=</NextMarker></EnumerationResults>")
		case q.Get("pageToken") == "a+b/c=":
			fmt.Fprint(w, `{"kind": "storage#objects", "items": [{"name": "d/x"}]}`)
		default:
			fmt.Fprint(w, `{"kind": "storage#objects", "nextPageToken": "a+b/c="}`)
		}
	})
	for _, s := range []Store{azure, gcs} {
		if got := listNames(t, s, "d", ""); !slices.Equal(got, []string{"x"}) {
			t.Errorf("%s has %q", s, got)
		}
	}
}

// The response of another server, such as a proxy's login page, is neither an empty listing nor a missing object.
func TestForeignResponsesAreErrors(t *testing.T) {
	t.Parallel()
	for _, body := range []string{"", "{}", "<html></html>"} {
		for _, status := range []int{http.StatusOK, http.StatusNotFound, http.StatusFound} {
			azure, gcs := newScriptedStores(t, func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/elsewhere" {
					t.Error("a redirect was followed")
				}
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(status)
				fmt.Fprint(w, body)
			})
			for _, s := range []Store{azure, gcs} {
				name := fmt.Sprintf("%s, %d %q", s, status, body)
				_, err := s.ListBackupFiles(t.Context(), "d")
				wantReason(t, name, err, failure.Failed, failure.DestinationMissing)
				if status != http.StatusOK {
					wantReason(t, name, s.Delete(t.Context(), "x"), failure.Failed, failure.DestinationMissing)
				}
			}
		}
	}
}

func TestRetriesAreLimitedAndHideTheSignature(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	azure, _ := newScriptedStores(t, func(http.ResponseWriter, *http.Request) {
		requests.Add(1)
		panic(http.ErrAbortHandler)
	})
	err := azure.Delete(t.Context(), "x")
	wantReason(t, "delete", err, failure.Unreachable)
	if requests.Load() != maxRequestAttempts || strings.Contains(err.Error(), testSignature) {
		t.Errorf("after %d requests: %v", requests.Load(), err)
	}
}

func TestSizeOfChunkedResponse(t *testing.T) {
	t.Parallel()
	azure, gcs := newScriptedStores(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Range") != "" {
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader("content"))
			return
		}
		w.(http.Flusher).Flush()
		fmt.Fprint(w, "content")
	})
	wantContent(t, azure, "x", []byte("content"))
	wantContent(t, gcs, "x", []byte("content"))
}

func TestPartsStayWithinTheLimits(t *testing.T) {
	for _, maxBytes := range []int64{0, 1, azureMaxBlocks * uploadPartBytes, 5 << 40} {
		part := partBytesFor(maxBytes, azureMaxBlocks)
		if blocks := maxBytes/part + 1; blocks > azureMaxBlocks || part > 4000<<20 || part%(256<<10) != 0 {
			t.Errorf("%d bytes take %d parts of %d bytes", maxBytes, blocks, part)
		}
	}
}

// The service stores only a part of the first chunk, and the responses to two other requests are lost.
func TestGCSUploadResumesWithinChunk(t *testing.T) {
	t.Parallel()
	content := randomBytes(uploadPartBytes + 5)
	for _, damaged := range []bool{false, true} {
		var stored []byte
		var requests atomic.Int32
		_, gcs := newScriptedStores(t, func(w http.ResponseWriter, r *http.Request) {
			chunk, _ := io.ReadAll(r.Body)
			if r.Method != http.MethodPut {
				w.Header().Set("Location", "http://127.0.0.1:1/not-the-endpoint?upload_id=1")
				return
			}
			var start int
			_, err := fmt.Sscanf(r.Header.Get("Content-Range"), "bytes %d-", &start)
			if err != nil || start > len(stored) {
				t.Errorf("%s follows %d bytes", r.Header.Get("Content-Range"), len(stored))
			}
			stored = append(stored, chunk[len(stored)-start:]...)
			switch requests.Add(1) {
			case 1:
				stored = stored[:256<<10]
			case 2, 4:
				panic(http.ErrAbortHandler)
			}
			if len(stored) < len(content) {
				w.Header().Set("Range", fmt.Sprintf("bytes=0-%d", len(stored)-1))
				w.WriteHeader(http.StatusPermanentRedirect)
				return
			}
			crc := encodeCRC32C(updateCRC32C(0, stored))
			if got := r.Header.Get("X-Goog-Hash"); got != "crc32c="+crc {
				t.Errorf("the last chunk has the checksum %q", got)
			}
			if damaged {
				crc = encodeCRC32C(0)
			}
			fmt.Fprintf(w, `{"crc32c": %q}`, crc)
		})
		err := gcs.Put(t.Context(), "x", bytes.NewReader(content), int64(len(content)))
		if (err != nil) != damaged || requests.Load() != 5 || !bytes.Equal(stored, content) {
			t.Errorf("stored %d bytes in %d requests: %v", len(stored), requests.Load(), err)
		}
	}
}
