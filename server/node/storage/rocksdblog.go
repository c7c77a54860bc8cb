package storage

import (
	"context"
	"log/slog"
	"strings"
)

// expectedWarning is part of a warning that RocksDB logs at each restore: the table files that it
// takes over have no ID yet. It verifies their checksums all the same.
const expectedWarning = "opened without unique ID to verify"

// rocksDBLog drops that warning.
type rocksDBLog struct{ slog.Handler }

func (l rocksDBLog) Handle(ctx context.Context, r slog.Record) error {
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
