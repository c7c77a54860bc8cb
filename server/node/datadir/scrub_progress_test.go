package datadir

import (
	"testing"
	"time"

	"metastore.io/metastore/server/sys/disk"
)

func TestGoldenScrubProgress(t *testing.T) {
	want := ScrubProgress{
		StartedAt:   time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC),
		CompletedAt: time.Date(2026, 1, 1, 3, 10, 0, 0, time.UTC),
		Group:       2, BelowFile: 17,
	}
	if got, err := (&Dir{fs: disk.Overlay(), path: "testdata"}).ReadScrubProgress(); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
