package storage

import (
	"context"
	"log/slog"
	"strings"
)

// ingestedSSTWarningText is part of a warning that RocksDB logs on every restore, because ingested SST files have no
// unique ID yet. RocksDB still verifies their checksums.
const ingestedSSTWarningText = "opened without unique ID to verify"

// rocksDBLogFilter is a log handler that drops the records that contain ingestedSSTWarningText.
type rocksDBLogFilter struct{ slog.Handler }

func (l rocksDBLogFilter) Handle(ctx context.Context, r slog.Record) error {
	expected := false
	r.Attrs(func(a slog.Attr) bool {
		expected = strings.Contains(a.Value.String(), ingestedSSTWarningText)
		return !expected
	})
	if expected {
		return nil
	}
	return l.Handler.Handle(ctx, r)
}
