package pitr

import (
	"log/slog"
	"os"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
)

var discardLogger = slog.New(slog.DiscardHandler)

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return b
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

// openDir returns the destination for a local directory.
func openDir(t testing.TB, dir string) destination.Store {
	t.Helper()
	s, err := destination.Location{URL: dir}.Open()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// longAgo is the start of the archivers' fake clocks. It is in the past, so that no restore waits for a
// segment.
var longAgo = time.Date(2020, 1, 2, 14, 0, 0, 0, time.UTC)

func must(t *testing.T) func(any, error) {
	return func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}
