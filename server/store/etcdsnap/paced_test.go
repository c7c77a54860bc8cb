package etcdsnap

import (
	"errors"
	"os"
	"strings"
	"testing"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// Verifying a large file pauses periodically, so that the member can serve requests.
func TestOpenPaced(t *testing.T) {
	s := newStore(t)
	for i := range 100 {
		s.put(string(rune('a'+i)), strings.Repeat("v", 50_000), 0)
	}
	path := s.file()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	least := int(info.Size() / (200 << 10))
	for name, check := range map[string]HashCheck{"hash": HashRequired, "pages": HashSkipped} {
		pauses := 0
		f, err := OpenThrottled(path, check, func() error { pauses++; return nil })
		if err != nil {
			t.Fatal(err)
		}
		if pauses < least {
			t.Errorf("%s: %d pauses for %d bytes", name, pauses, info.Size())
		}
		pauses = 0
		rows, before := 0, 0
		err = f.ExportRows(testPrefix, func(revisions []mvcc.Row, _ *engine.Batch) error {
			if rows += len(revisions); before == 0 && rows > 0 {
				before = pauses
			}
			return nil
		})
		if err != nil || rows != 100 || before < least {
			t.Errorf("%s: %d rows after %d pauses: %v", name, rows, before, err)
		}
		if err := f.Close(); err != nil {
			t.Error(err)
		}
		enough := errors.New("enough")
		if _, err := OpenThrottled(path, check, func() error { return enough }); !errors.Is(err, enough) {
			t.Errorf("%s: a pause that fails: %v", name, err)
		}
	}
}
