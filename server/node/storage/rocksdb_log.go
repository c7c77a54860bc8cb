package storage

import (
	"context"
	"log/slog"
	"strings"
)

// expectedWarning is part of a warning that RocksDB logs on every restore, because ingested SST files have no
// unique ID yet. RocksDB still verifies their checksums.
const expectedWarning = "opened without unique ID to verify"

// rocksDBLogFilter is a log handler that drops expectedWarning.
type rocksDBLogFilter struct{ slog.Handler }

func (l rocksDBLogFilter) Handle(ctx context.Context, r slog.Record) error {
	expected := false
	r.Attrs(func(a slog.Attr) bool {
		expected = strings.Contains(a.Value.String(), expectedWarning)
		return !expected
	})
	if expected {
		return nil
	}
	return l.Handler.Handle(ctx, r)
}
