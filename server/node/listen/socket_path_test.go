package listen

import (
	"net/url"
	"os"
	"path/filepath"
	"testing"

	"metastore.io/metastore/server/node/config"
)

func TestSocketDoesNotReplaceFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(file, []byte("data"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := config.Default()
	if _, err := openEndpoint(&c, new([]*listenEndpoint), url.URL{Scheme: "unix", Path: file}); err == nil {
		t.Error("a socket is opened at the path of a file")
	}
	if b, err := os.ReadFile(file); err != nil || string(b) != "data" {
		t.Errorf("the file is gone: %v", err)
	}
}
