package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestExplainPermissionError(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := errors.Join(os.WriteFile(file, nil, 0o600), os.Chmod(dir, 0o750)); err != nil {
		t.Fatal(err)
	}
	denied := func(path string) error { return &fs.PathError{Op: "open", Path: path, Err: fs.ErrPermission} }
	me := fmt.Sprintf("user %d ", os.Getuid())
	for _, c := range []struct {
		name string
		err  error
		want []string // the expected parts of the message; nil if the error must be returned unchanged
	}{
		{
			"file", fmt.Errorf("restore: %w", denied(file)),
			[]string{
				"restore: open " + file + ": ", file + " has mode 0600 and belongs to " + me, "runs as " + me,
				"let that user read it (chown",
			},
		},
		{
			"behind another error", errors.Join(&fs.PathError{Op: "close", Path: "x", Err: fs.ErrClosed}, denied(file)),
			[]string{file + " has mode 0600"},
		},
		{
			"file that is to be made", denied(filepath.Join(dir, "new", "one")),
			[]string{dir + " has mode 0750", "let that user use that directory"},
		},
		{"renamed", &os.LinkError{Op: "rename", Old: "a", New: file, Err: fs.ErrPermission}, []string{file + " has mode 0600"}},
		{"missing file", &fs.PathError{Op: "open", Path: file, Err: fs.ErrNotExist}, nil},
		{"no file", fs.ErrPermission, nil},
	} {
		got := ExplainPermissionError(c.err)
		if !errors.Is(got, c.err) || c.want == nil && got.Error() != c.err.Error() {
			t.Errorf("%s: %v", c.name, got)
		}
		for _, want := range c.want {
			if !strings.Contains(got.Error(), want) {
				t.Errorf("%s: %q lacks %q", c.name, got, want)
			}
		}
	}
}
