package disk

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

func TestSyncingWriter(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	w, part := SyncingWriter{File: f}, bytes.Repeat([]byte("steady"), 50_000)
	var want []byte
	for range 10 {
		if n, err := w.Write(part); n != len(part) || err != nil {
			t.Fatalf("wrote %d of %d bytes: %v", n, len(part), err)
		}
		if want = append(want, part...); w.unsyncedBytes >= syncIntervalBytes {
			t.Errorf("%d bytes are not synced", w.unsyncedBytes)
		}
	}
	if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has %d bytes, want %d: %v", len(got), len(want), err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write(part); err == nil {
		t.Error("a closed file takes more")
	}
}
