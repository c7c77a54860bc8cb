package keyrecovery

import (
	"encoding/json"
	"fmt"
	"io"

	"metastore.io/metastore/server/backup/history"
)

// recordFormat is the version of the lines of a record. Later versions only add fields.
const recordFormat = 1

// Record logs what a recovery writes and replaces, as one JSON object per line. A key first gets a line with the
// event "intent", which is durable before the write, and then one with "written" or "conflict". If the second line is
// missing, the key may or may not have been written.
type Record struct {
	Writer io.Writer
	// Sync makes the written lines durable.
	Sync func() error
}

type recordLine struct {
	Format int    `json:"format"`
	Event  string `json:"event"`
	// Key is formatted by history.FormatKey.
	Key string `json:"key"`
	// SourceRevision is the revision of the value in the source.
	SourceRevision int64          `json:"sourceRevision,omitempty"`
	Replaces       *replacedValue `json:"replaces,omitempty"`
	// Revision is that of the write.
	Revision int64 `json:"revision,omitempty"`
}

type replacedValue struct {
	Revision int64 `json:"revision"`
	// Value is encoded in base64.
	Value []byte `json:"value"`
}

func (r *Record) addIntents(batch []*Item) error {
	var lines []recordLine
	for _, i := range batch {
		line := recordLine{Event: "intent", Key: i.Key, SourceRevision: i.Revision}
		if i.live != nil {
			line.Replaces = &replacedValue{Revision: i.live.ModRevision, Value: i.live.Value}
		}
		lines = append(lines, line)
	}
	return r.add(lines)
}

func (r *Record) addOutcomes(batch []*Item, revisions []int64) error {
	var lines []recordLine
	for n, i := range batch {
		if i.Outcome != Unknown {
			lines = append(lines, recordLine{Event: string(i.Outcome), Key: i.Key, Revision: revisions[n]})
		}
	}
	return r.add(lines)
}

func (r *Record) add(lines []recordLine) error {
	for _, line := range lines {
		line.Format = recordFormat
		line.Key = history.FormatKey(line.Key)
		if err := json.NewEncoder(r.Writer).Encode(line); err != nil {
			return fmt.Errorf("write the record: %w", err)
		}
	}
	if err := r.Sync(); err != nil {
		return fmt.Errorf("write the record: %w", err)
	}
	return nil
}
