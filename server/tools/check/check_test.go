package check

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestScratchDirFallback(t *testing.T) {
	missing, there := filepath.Join(t.TempDir(), "missing"), t.TempDir()
	if got, err := createScratchDir(missing, there); err != nil || filepath.Dir(got) != there {
		t.Errorf("it takes %s, %v", got, err)
	}
	if _, err := createScratchDir(missing); err == nil || !strings.Contains(err.Error(), "TMPDIR") {
		t.Errorf("without any folder: %v", err)
	}
}
