package destination

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
)

func TestPutKeepsOtherFiles(t *testing.T) {
	t.Parallel()
	f := &directoryStore{rootDir: t.TempDir()}
	intact := createUserFiles(t, f.rootDir, "object"+TempFileInfix+"00", "object"+TempFileInfix+"1234567890")
	if err := f.Put(t.Context(), "object", strings.NewReader("x"), 1); err != nil {
		t.Fatal(err)
	}
	intact("put")
}

func TestDeleteKeepsSymlinkedDirectory(t *testing.T) {
	t.Parallel()
	f := &directoryStore{rootDir: t.TempDir()}
	if err := os.Symlink(t.TempDir(), f.filePath("link")); err != nil {
		t.Fatal(err)
	}
	intact := createUserFiles(t, f.rootDir, "link/other")
	if err := f.Delete(t.Context(), "link/object"); err != nil {
		t.Fatal(err)
	}
	intact("drop")
}

// Delete removes empty directories, including those that a concurrent Put has just created.
func TestPutDuringDelete(t *testing.T) {
	t.Parallel()
	f := &directoryStore{rootDir: t.TempDir()}
	var wg sync.WaitGroup
	for i := range 4 {
		wg.Go(func() {
			name := fmt.Sprintf("a/b/c/%d/%d", i%2, i)
			for range 50 {
				if err := f.Put(t.Context(), name, strings.NewReader("x"), 1); err != nil {
					t.Error(err)
					return
				}
				if err := f.Delete(t.Context(), name); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
}
