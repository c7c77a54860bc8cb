package destination

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"metastore.io/metastore/server/backup/failure"
)

// largestTestPage stands in for seaweedFSMaxPageSize, to keep the test small.
const largestTestPage = 2000

// seaweedListings lists sorted keys as SeaweedFS 4.18 does in a versioned bucket: it reads max-keys + 2
// entries, and only then drops the delete markers. Keys that contain "deleted" are markers.
type seaweedListings struct {
	keys []string
	// versionsStatus, unless it is 0, is the HTTP status with which ListObjectVersions fails.
	versionsStatus int
}

func (s *seaweedListings) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Server", "SeaweedFS 30GB 4.18")
	q := r.URL.Query()
	var entries []string
	for _, key := range s.keys {
		rest, below := strings.CutPrefix(key, q.Get("prefix"))
		if dir, _, nested := strings.Cut(rest, "/"); nested && q.Get("delimiter") != "" {
			key = q.Get("prefix") + dir + "/"
		}
		if below && key > q.Get("start-after")+q.Get("key-marker") {
			entries = append(entries, key)
		}
	}
	entries = slices.Compact(entries)
	root, live, marker := "ListBucketResult", "<Contents><Key>%s</Key></Contents>", "%.0s"
	switch {
	case !q.Has("versions"):
		pageKeys, _ := strconv.Atoi(cmp.Or(q.Get("max-keys"), "1000"))
		entries = entries[:min(len(entries), int(uint16(pageKeys+2)), largestTestPage)]
	case s.versionsStatus != 0:
		w.WriteHeader(s.versionsStatus)
		return
	default:
		root, live = "ListVersionsResult", "<Version><Key>%s</Key><IsLatest>true</IsLatest></Version>"
		marker = "<DeleteMarker><Key>%s</Key><IsLatest>true</IsLatest></DeleteMarker><Version><Key>%[1]s</Key></Version>"
	}
	fmt.Fprintf(w, "<%s>", root)
	for _, key := range entries {
		switch {
		case strings.HasSuffix(key, "/"):
			fmt.Fprintf(w, "<CommonPrefixes><Prefix>%s</Prefix></CommonPrefixes>", key)
		case strings.Contains(key, "deleted"):
			fmt.Fprintf(w, marker, key)
		default:
			fmt.Fprintf(w, live, key)
		}
	}
	fmt.Fprintf(w, "</%s>", root)
}

func TestListingsContinueAfterDeleteMarkers(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name                    string
		markers, versionsStatus int
		want                    failure.Reason
	}{
		{"more than the default page", 1100, 0, ""},
		{"versions are denied", 1100, http.StatusForbidden, ""},
		{"versions fail", 1100, http.StatusBadRequest, failure.Failed},
		{"more than the largest page", largestTestPage, 0, ""},
	} {
		s := &seaweedListings{keys: []string{"a/first"}, versionsStatus: tc.versionsStatus}
		for i := range tc.markers {
			s.keys = append(s.keys, fmt.Sprintf("a/first-deleted%05d", i))
		}
		s.keys = append(s.keys, "a/last", "a/last-deleted", "a/nested/"+ManifestFile, "b/"+ManifestFile)
		b := newTestBucket(t, s.ServeHTTP)
		if err := b.CheckAccess(t.Context(), false); err != nil {
			t.Fatal(err)
		}
		files, filesErr := b.ListBackupFiles(t.Context(), "a")
		var backups []string
		backupsErr := b.ListBackups(t.Context(), "", func(name string) error {
			backups = append(backups, name)
			return nil
		})
		if tc.want != "" {
			wantReason(t, tc.name, filesErr, tc.want)
			wantReason(t, tc.name, backupsErr, tc.want)
			continue
		}
		if filesErr != nil || !slices.Equal(files, []string{"first", "last"}) {
			t.Errorf("%s: the files are %q: %v", tc.name, files, filesErr)
		}
		if backupsErr != nil || !slices.Equal(backups, []string{"a/nested", "b"}) {
			t.Errorf("%s: the backups are %q: %v", tc.name, backups, backupsErr)
		}
	}
}

// Other object stores get one ordinary request for each listing.
func TestListingIsOneRequest(t *testing.T) {
	t.Parallel()
	requests := make(chan struct{}, 10)
	b := newTestBucket(t, func(w http.ResponseWriter, r *http.Request) {
		requests <- struct{}{}
		if q := r.URL.Query(); q.Has("versions") || q.Has("max-keys") {
			t.Errorf("the query is %s", r.URL.RawQuery)
		}
		_, _ = io.WriteString(w, "<ListBucketResult><Contents><Key>b/c/d</Key></Contents></ListBucketResult>")
	})
	_, err := b.ListBackupFiles(t.Context(), "b")
	if err = errors.Join(err, b.ListBackups(t.Context(), "", nil)); err != nil || len(requests) != 2 {
		t.Errorf("two listings took %d requests: %v", len(requests), err)
	}
}

func TestCanceledListingsFail(t *testing.T) {
	t.Parallel()
	b := newTestBucket(t, func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<ListBucketResult/>") })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for name, err := range map[string]error{
		"check": b.CheckAccess(ctx, false), "list": b.List(ctx, "b", "", nil), "backups": b.ListBackups(ctx, "", nil),
		"abort": b.AbortUploads(ctx, "b", nil),
	} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s returns %v", name, err)
		}
	}
}
