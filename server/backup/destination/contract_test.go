package destination

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"

	"golang.org/x/sync/errgroup"

	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/test/objectstore"
)

// contract checks the promises of Store for one kind of destination.
type contract struct {
	// root is an empty destination, and missing is one whose directory or bucket does not exist.
	root, missing Location
	// server is nil for a directory. denied has wrong credentials for it.
	server *objectstore.Server
	denied Location
}

func TestDirectoryContract(t *testing.T) {
	t.Parallel()
	contract{root: Location{URL: t.TempDir()}, missing: Location{URL: filepath.Join(t.TempDir(), "missing")}}.run(t)
}

func TestEmulatedS3Contract(t *testing.T) {
	t.Parallel()
	s := objectstore.StartS3(t)
	c := newContract(s, "s3", Location{S3: S3Options{
		Endpoint: s.URL, CAFile: s.CAFile, Region: objectstore.S3Region,
		AccessKeyID: objectstore.S3AccessKeyID, SecretAccessKey: objectstore.S3SecretAccessKey,
	}})
	c.denied.S3.SecretAccessKey = "wrong"
	c.run(t)
}

func TestEmulatedAzureContract(t *testing.T) {
	t.Parallel()
	a := objectstore.StartAzure(t)
	c := newContract(a.Server, "azblob", Location{Azure: AzureOptions{
		Account: objectstore.AzureAccount, Endpoint: a.Endpoint, CAFile: a.CAFile, AccountKey: a.AccountKey,
	}})
	c.denied.Azure.AccountKey = base64.StdEncoding.EncodeToString([]byte("the key of another account"))
	c.run(t)
}

func TestEmulatedGCSContract(t *testing.T) {
	t.Parallel()
	g := objectstore.StartGCS(t)
	c := newContract(g.Server, "gs",
		Location{GCS: GCSOptions{Endpoint: g.URL, CAFile: g.CAFile, CredentialsFile: g.KeyFile}})
	c.denied.GCS.CredentialsFile = g.UnknownKeyFile
	c.run(t)
}

func newContract(server *objectstore.Server, scheme string, l Location) contract {
	l.URL = scheme + "://" + objectstore.Bucket
	c := contract{root: l, missing: l, server: server, denied: l}
	c.missing.URL = scheme + "://no-such-bucket"
	return c
}

func (c contract) run(t *testing.T) {
	cases := map[string]func(*testing.T, Store){
		"RoundTrip":          c.roundTrip,
		"LargeObjects":       c.largeObjects,
		"FailedSource":       c.failedSource,
		"Listings":           c.listings,
		"Paging":             c.paging,
		"Canceled":           c.canceled,
		"MissingDestination": c.missingDestination,
	}
	if c.server != nil {
		cases["WrongCredentials"] = c.wrongCredentials
		cases["ManifestIsKept"] = c.manifestIsKept
		cases["LostResponse"] = c.lostResponse
		cases["Overload"] = c.overload
		cases["DroppedDownload"] = c.droppedDownload
	}
	for name, test := range cases {
		t.Run(name, func(t *testing.T) {
			// The prefix must exist if it is a directory.
			mustPut(t, openStore(t, c.root), name+"/.keep", nil)
			l := c.root
			l.URL += "/" + name
			s := openStore(t, l)
			if err := s.CheckAccess(t.Context(), true); err != nil {
				t.Fatal(err)
			}
			test(t, s)
		})
	}
	t.Run("WithoutPrefix", func(t *testing.T) {
		s := openStore(t, c.root)
		mustPut(t, s, "top", nil)
		if got := listNames(t, s, "", "s"); !slices.Equal(got, []string{"top"}) {
			t.Errorf("the root has %q", got)
		}
	})
}

func (contract) roundTrip(t *testing.T, s Store) {
	for _, name := range []string{"plain", "a/b/c", "a b+c%20d&e=f?g#h/ü:1"} {
		_, _, err := s.Open(t.Context(), name)
		wantReason(t, "open "+name, err, failure.NotFound)
		for _, content := range []string{"first", "", "\r\n--replaced\x00\r\n"} {
			mustPut(t, s, name, []byte(content))
			wantContent(t, s, name, []byte(content))
		}
		if files, err := s.ListBackupFiles(t.Context(), path.Dir(name)); !slices.Contains(files, path.Base(name)) {
			t.Errorf("%s is not among %q: %v", name, files, err)
		}
		if err := errors.Join(s.Delete(t.Context(), name), s.Delete(t.Context(), name)); err != nil {
			t.Error(err)
		}
		_, _, err = s.Open(t.Context(), name)
		wantReason(t, "open the deleted "+name, err, failure.NotFound)
	}
}

func (contract) largeObjects(t *testing.T, s Store) {
	for _, size := range []int{uploadPartBytes, 2*uploadPartBytes + 1} {
		content := randomBytes(size)
		source := iotest.HalfReader(bytes.NewReader(content))
		if err := s.Put(t.Context(), "b/"+SnapshotFile, source, 1<<30); err != nil {
			t.Fatal(err)
		}
		wantContent(t, s, "b/"+SnapshotFile, content)
	}
}

// A source reports a bad checksum in place of its end, and nothing may be visible then.
func (contract) failedSource(t *testing.T, s Store) {
	broken := errors.New("the source is broken")
	for _, size := range []int{0, 100, uploadPartBytes} {
		source := io.MultiReader(bytes.NewReader(make([]byte, size)), iotest.ErrReader(broken))
		err := s.Put(t.Context(), "b/"+SnapshotFile, source, 1<<30)
		if !errors.Is(err, broken) || failure.ReasonOf(err) != failure.Failed {
			t.Errorf("after %d bytes: %v", size, err)
		}
		if err := s.AbortUploads(t.Context(), "b", func(string) bool { return true }); err != nil {
			t.Error(err)
		}
		if got := listNames(t, s, "b", ""); len(got) > 0 {
			t.Errorf("after %d bytes, %q is visible", size, got)
		}
	}
}

func (contract) listings(t *testing.T, s Store) {
	for _, name := range []string{
		"d/a", "d/b/" + ManifestFile, "d/b/x", "d/c", "d/e/f/" + ManifestFile, "dd/" + ManifestFile,
	} {
		mustPut(t, s, name, []byte("x"))
	}
	for after, want := range map[string]string{"": "a b/ c e/", "a": "b/ c e/", "b": "c e/", "bb": "c e/", "e": ""} {
		if got := strings.Join(listNames(t, s, "d", after), " "); got != want {
			t.Errorf("after %q come %q, want %q", after, got, want)
		}
	}
	if got := listNames(t, s, "missing", ""); len(got) > 0 {
		t.Errorf("a missing directory has %q", got)
	}
	for dir, want := range map[string]string{"": "d/b d/e/f dd", "d": "d/b d/e/f", "missing": ""} {
		if got := strings.Join(listBackups(t, s, dir), " "); got != want {
			t.Errorf("the backups in %q are %q, want %q", dir, got, want)
		}
	}
	stop := errors.New("stop")
	if err := s.List(t.Context(), "d", "", func(string, bool) error { return stop }); !errors.Is(err, stop) {
		t.Errorf("the visitor's error became %v", err)
	}
}

func (contract) paging(t *testing.T, s Store) {
	count := readDirBatchSize + 1 // also more than a page of S3
	if rest, ok := s.(*restStore); ok {
		rest.pageKeys = 7 // spares the emulators a thousand uploads
		count = 3 * rest.pageKeys
	}
	var want []string
	var puts errgroup.Group
	puts.SetLimit(8)
	for i := range count {
		name := fmt.Sprintf("%04d", i)
		want = append(want, name)
		puts.Go(func() error { return s.Put(t.Context(), "d/"+name, bytes.NewReader(nil), 0) })
	}
	if err := puts.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, skip := range []int{0, 1} {
		if got := listNames(t, s, "d", want[0][:4*skip]); !slices.Equal(got, want[skip:]) {
			t.Errorf("listed %d of %d objects", len(got), count-skip)
		}
	}
	mustPut(t, s, "last/"+ManifestFile, []byte("{}"))
	if got := listBackups(t, s, ""); !slices.Equal(got, []string{"last"}) {
		t.Errorf("the backups are %q", got)
	}
}

func (contract) canceled(t *testing.T, s Store) {
	mustPut(t, s, "d/a", nil)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for name, err := range map[string]error{
		"put":     s.Put(ctx, "d/b", strings.NewReader("x"), 1),
		"list":    s.List(ctx, "d", "", func(string, bool) error { return nil }),
		"backups": s.ListBackups(ctx, "", func(string) error { return nil }),
	} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("%s returns %v", name, err)
		}
	}
}

func (c contract) missingDestination(t *testing.T, _ Store) {
	s := openStore(t, c.missing)
	wantReason(t, "check", s.CheckAccess(t.Context(), false), failure.DestinationMissing)
	if c.server != nil {
		wantAllToFail(t, s, failure.DestinationMissing)
	}
}

func (c contract) wrongCredentials(t *testing.T, _ Store) {
	wantAllToFail(t, openStore(t, c.denied), failure.AccessDenied)
}

func (contract) manifestIsKept(t *testing.T, s Store) {
	mustPut(t, s, "b/"+ManifestFile, []byte("first"))
	wantReason(t, "put", s.Put(t.Context(), "b/"+ManifestFile, bytes.NewReader([]byte("second")), 6),
		failure.AlreadyExists)
	wantContent(t, s, "b/"+ManifestFile, []byte("first"))
}

// A write that took effect is repeated. For a manifest that fails, and the caller compares the content.
func (c contract) lostResponse(t *testing.T, s Store) {
	var drop atomic.Bool
	c.server.Intercept(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		if r.Method != http.MethodGet && drop.Swap(false) {
			objectstore.DropResponse(r, next)
		}
		next.ServeHTTP(w, r)
	})
	drop.Store(true)
	wantReason(t, "put", s.Put(t.Context(), "b/"+ManifestFile, bytes.NewReader([]byte("{}")), 2), failure.AlreadyExists)
	wantContent(t, s, "b/"+ManifestFile, []byte("{}"))
	drop.Store(true)
	mustPut(t, s, "b/other", []byte("x"))
	drop.Store(true)
	if err := s.Delete(t.Context(), "b/other"); err != nil {
		t.Error(err)
	}
}

func (c contract) overload(t *testing.T, s Store) {
	var requests atomic.Int32
	c.server.Intercept(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		statuses := []int{0, http.StatusServiceUnavailable, http.StatusTooManyRequests, http.StatusInternalServerError}
		if status := statuses[int(requests.Add(1))%len(statuses)]; status != 0 {
			_, _ = io.Copy(io.Discard, r.Body) // the client detects a lost connection itself
			w.WriteHeader(status)
			return
		}
		next.ServeHTTP(w, r)
	})
	content := randomBytes(uploadPartBytes + 1)
	source := iotest.HalfReader(bytes.NewReader(content))
	if err := s.Put(t.Context(), "b/"+SnapshotFile, source, 1<<30); err != nil {
		t.Fatal(err)
	}
	wantContent(t, s, "b/"+SnapshotFile, content)
	mustPut(t, s, "b/"+ManifestFile, []byte("{}"))
	if got := listBackups(t, s, ""); !slices.Equal(got, []string{"b"}) {
		t.Errorf("the backups are %q", got)
	}
}

func (c contract) droppedDownload(t *testing.T, s Store) {
	const bytesPerResponse = 40_000
	content := randomBytes(100_000)
	mustPut(t, s, "object", content)
	c.server.Intercept(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		response := httptest.NewRecorder()
		next.ServeHTTP(response, r)
		for name, values := range response.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(response.Code)
		_, _ = w.Write(response.Body.Next(bytesPerResponse)) // a short body closes the connection
	})
	wantContent(t, s, "object", content)

	r, _, err := s.Open(t.Context(), "object")
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	mustPut(t, s, "object", make([]byte, len(content)))
	if got, err := io.ReadAll(r); err == nil {
		t.Errorf("read %d bytes from two versions of the object", len(got))
	}
}

// wantAllToFail checks that no method mistakes a failure for an empty destination.
func wantAllToFail(t *testing.T, s Store, reason failure.Reason) {
	t.Helper()
	ctx := t.Context()
	_, _, openErr := s.Open(ctx, "b/object")
	_, filesErr := s.ListBackupFiles(ctx, "b")
	for name, err := range map[string]error{
		"check":   s.CheckAccess(ctx, false),
		"open":    openErr,
		"files":   filesErr,
		"backups": s.ListBackups(ctx, "", func(string) error { return nil }),
		"put":     s.Put(ctx, "b/object", bytes.NewReader([]byte("x")), 1),
		"delete":  s.Delete(ctx, "b/object"),
	} {
		wantReason(t, name, err, reason)
	}
}

func openStore(t *testing.T, l Location) Store {
	t.Helper()
	s, err := l.Open()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func randomBytes(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func mustPut(t *testing.T, s Store, name string, content []byte) {
	t.Helper()
	if err := s.Put(t.Context(), name, bytes.NewReader(content), int64(len(content))); err != nil {
		t.Fatal(err)
	}
}

func wantContent(t *testing.T, s Store, name string, want []byte) {
	t.Helper()
	r, size, err := s.Open(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(r)
	if err = errors.Join(err, r.Close()); err != nil || size != int64(len(want)) || !bytes.Equal(got, want) {
		t.Errorf("%s has the size %d and %d bytes, which are not the %d that were stored: %v",
			name, size, len(got), len(want), err)
	}
}

// listNames returns the sorted entries of a directory. Subdirectories end with a slash.
func listNames(t *testing.T, s Store, dir, after string) (names []string) {
	t.Helper()
	err := s.List(t.Context(), dir, after, func(name string, isDir bool) error {
		if isDir {
			name += "/"
		}
		names = append(names, name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	return names
}

func listBackups(t *testing.T, s Store, dir string) (names []string) {
	t.Helper()
	err := s.ListBackups(t.Context(), dir, func(name string) error {
		names = append(names, name)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}
