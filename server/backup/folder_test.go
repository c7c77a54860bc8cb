package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
)

func TestPutKeepsOtherFiles(t *testing.T) {
	t.Parallel()
	f := &folder{dir: t.TempDir()}
	intact := plant(t, f.dir, "object"+partMark+"00", "object"+partMark+"1234567890")
	if err := f.put(t.Context(), "object", strings.NewReader("x"), 1); err != nil {
		t.Fatal(err)
	}
	intact("put")
}

func TestDropKeepsSymlinkedDirectory(t *testing.T) {
	t.Parallel()
	f := &folder{dir: t.TempDir()}
	if err := os.Symlink(t.TempDir(), f.path("link")); err != nil {
		t.Fatal(err)
	}
	intact := plant(t, f.dir, "link/other")
	if err := f.drop(t.Context(), "link/object"); err != nil {
		t.Fatal(err)
	}
	intact("drop")
}

// drop removes the empty directories that a concurrent put has just created.
func TestPutDuringDrop(t *testing.T) {
	t.Parallel()
	f := &folder{dir: t.TempDir()}
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			name := fmt.Sprintf("a/b/c/%d/%d", i%2, i)
			for range 50 {
				if err := f.put(t.Context(), name, strings.NewReader("x"), 1); err != nil {
					t.Error(err)
					return
				}
				if err := f.drop(t.Context(), name); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}

// plant creates files of a user below dir. The returned function checks that they are unchanged.
func plant(t *testing.T, dir string, files ...string) (intact func(after string)) {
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
