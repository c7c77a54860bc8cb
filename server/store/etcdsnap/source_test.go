package etcdsnap

import (
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func gzipped(t *testing.T, content []byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	_, err := w.Write(content)
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func zipped(t *testing.T, files map[string][]byte) []byte {
	t.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for name, content := range files {
		f, err := w.Create(name)
		if err == nil {
			_, err = f.Write(content)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestCompressedInput(t *testing.T) {
	path := newFullStore(t).file()
	want, err := open(t, path, HashRequired).Status()
	plain, readErr := os.ReadFile(path)
	if err := errors.Join(err, readErr); err != nil {
		t.Fatal(err)
	}
	for name, content := range map[string][]byte{
		"gzip": gzipped(t, plain),
		"zstd": zstd.EncodeTo(nil, plain),
		"zip": zipped(t, map[string][]byte{
			"backup/": nil, "backup/2026-01-02T03:04:05Z_etcd": plain, "etc/kubernetes/x.rkestate": []byte("{}"),
		}),
	} {
		path, temp := writeFile(t, content), t.TempDir()
		f, err := OpenMaybeCompressed(t.Context(), path, HashRequired, filepath.Join(temp, "missing"), temp)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
			t.Errorf("%s: a killed process would leave %v: %v", name, left, err)
		}
		got, err := f.Status()
		if err := errors.Join(err, f.Close()); err != nil || got != want {
			t.Errorf("%s: got %+v, want %+v: %v", name, got, want, err)
		}
		if _, err := OpenUntrusted(path, HashSkipped, 0, nil); err == nil || !strings.Contains(err.Error(), "compressed with "+name) {
			t.Errorf("%s: a server must not decompress an upload: %v", name, err)
		}
	}
}

func TestUnusableInput(t *testing.T) {
	plain, err := os.ReadFile(newFullStore(t).file())
	if err != nil {
		t.Fatal(err)
	}
	compressed := gzipped(t, plain)
	for want, content := range map[string][]byte{
		"encrypted with age":       []byte("age-encryption.org/v1\n-> X25519 "),
		"gzip stream is truncated": compressed[:len(compressed)/2],
		"tar archive":              gzipped(t, append(make([]byte, 257), "ustar"...)),
		"holds no snapshot":        zipped(t, map[string][]byte{"a": []byte("text")}),
		"holds several snapshots":  zipped(t, map[string][]byte{"a": plain, "b": plain}),
		"its sha256 is":            gzipped(t, append(bytes.Clone(plain[:len(plain)-1]), plain[len(plain)-1]^1)),
	} {
		path := writeFile(t, content)
		_, err := OpenMaybeCompressed(t.Context(), path, HashRequired, t.TempDir())
		if err == nil || !strings.HasPrefix(err.Error(), path+": ") || !strings.Contains(err.Error(), want) ||
			errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
