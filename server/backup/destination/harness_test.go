package destination

import (
	"flag"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"metastore.io/metastore/hack/test/userenv"
	"metastore.io/metastore/server/backup/failure"
)

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16")       // most tests wait for retries; the command line overrides this
	minio.DefaultRetryUnit = time.Millisecond // shorten the backoff: the tests check only the number of S3 retries
	firstRetryBackoff = 10 * time.Microsecond
	userenv.Clear()
	os.Exit(m.Run())
}

func write(t *testing.T, name string, b []byte) {
	t.Helper()
	if err := os.WriteFile(name, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

// wantReason checks that err has one of the given reasons.
func wantReason(t *testing.T, operation string, err error, reasons ...failure.Reason) {
	t.Helper()
	for _, r := range reasons {
		if err != nil && failure.ReasonOf(err) == r {
			return
		}
	}
	t.Errorf("%s: the reason is %s, want one of %v: %v", operation, failure.ReasonOf(err), reasons, err)
}

// createUserFiles creates files under dir that MetaStore does not own. The returned function checks that they
// are unchanged.
func createUserFiles(t *testing.T, dir string, files ...string) (intact func(after string)) {
	t.Helper()
	const content = `{"owner": "user"}`
	for _, file := range files {
		if err := os.MkdirAll(filepath.Dir(filepath.Join(dir, file)), 0o700); err != nil {
			t.Fatal(err)
		}
		write(t, filepath.Join(dir, file), []byte(content))
	}
	return func(after string) {
		t.Helper()
		for _, file := range files {
			if b, err := os.ReadFile(filepath.Join(dir, file)); err != nil || string(b) != content {
				t.Errorf("after %s, the user's %s is deleted or overwritten: %v", after, file, err)
			}
		}
	}
}
