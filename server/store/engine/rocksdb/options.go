package rocksdb

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Compression names how blocks of table files are compressed.
type Compression string

// The compressions that RocksDB is built with.
const (
	None   Compression = "none"
	Snappy Compression = "snappy"
	LZ4    Compression = "lz4"
	ZSTD   Compression = "zstd"
)

var compressions = []Compression{None, Snappy, LZ4, ZSTD}

// Options are the settings that adapt an engine to its container. Others are fixed in
// open.go, since the contract of package engine depends on them. A member shows the options
// as JSON.
type Options struct {
	// BlockCacheBytes bounds the cache of uncompressed blocks, indexes and
	// filters of all spaces together.
	BlockCacheBytes int64 `json:"blockCacheBytes"`
	// WriteBufferBytes is the size of the buffers in which the newest rows of a space stay
	// in memory before they are written out. A space has up to MaxWriteBufferNumber of
	// them; then writes wait.
	WriteBufferBytes     int64 `json:"writeBufferBytes"`
	MaxWriteBufferNumber int   `json:"maxWriteBufferNumber"`
	// MaxBackgroundJobs bounds the threads that flush and compact.
	MaxBackgroundJobs int `json:"maxBackgroundJobs"`
	// BloomBitsPerKey is the size of the Bloom filters, which save reads of keys that do not
	// exist; 0: no filters.
	BloomBitsPerKey int         `json:"bloomBitsPerKey"`
	Compression     Compression `json:"compression"`
	// Level0FileNumCompactionTrigger is how many files of flushed rows start a compaction.
	// With Level0SlowdownWritesTrigger files writes are slowed down, and with
	// Level0StopWritesTrigger files they wait.
	Level0FileNumCompactionTrigger int `json:"level0FileNumCompactionTrigger"`
	Level0SlowdownWritesTrigger    int `json:"level0SlowdownWritesTrigger"`
	Level0StopWritesTrigger        int `json:"level0StopWritesTrigger"`
	// MaxOpenFiles bounds the open table files; -1 keeps all open.
	MaxOpenFiles int `json:"maxOpenFiles"`
	// BytesPerSync is how much of a file is written before the operating system is asked to
	// write it to the disk; 0 means that it decides itself.
	BytesPerSync int64 `json:"bytesPerSync"`
}

// DefaultOptions fit a container of about 1 GiB.
func DefaultOptions() Options {
	return Options{
		BlockCacheBytes:                128 << 20,
		WriteBufferBytes:               16 << 20,
		MaxWriteBufferNumber:           3,
		MaxBackgroundJobs:              2,
		BloomBitsPerKey:                10,
		Compression:                    LZ4,
		Level0FileNumCompactionTrigger: 4,
		Level0SlowdownWritesTrigger:    20,
		Level0StopWritesTrigger:        36,
		MaxOpenFiles:                   1024,
		BytesPerSync:                   1 << 20,
	}
}

// Validate returns an error that names every invalid field, its value and the allowed ones.
func (o Options) Validate() error {
	errs := []error{
		within("BlockCacheBytes", o.BlockCacheBytes, 1<<20, 1<<44),
		within("WriteBufferBytes", o.WriteBufferBytes, 64<<10, 64<<30),
		within("MaxWriteBufferNumber", int64(o.MaxWriteBufferNumber), 2, 64),
		within("MaxBackgroundJobs", int64(o.MaxBackgroundJobs), 1, 256),
		within("BloomBitsPerKey", int64(o.BloomBitsPerKey), 0, 32),
		within("Level0FileNumCompactionTrigger", int64(o.Level0FileNumCompactionTrigger), 1, 10_000),
		within("Level0SlowdownWritesTrigger", int64(o.Level0SlowdownWritesTrigger),
			int64(o.Level0FileNumCompactionTrigger), 100_000),
		within("Level0StopWritesTrigger", int64(o.Level0StopWritesTrigger),
			int64(o.Level0SlowdownWritesTrigger), 1_000_000),
		within("BytesPerSync", o.BytesPerSync, 0, 1<<30),
	}
	if o.MaxOpenFiles != -1 {
		errs = append(errs, within("MaxOpenFiles", int64(o.MaxOpenFiles), 64, 10_000_000))
	}
	if !slices.Contains(compressions, o.Compression) {
		errs = append(errs, fmt.Errorf("rocksdb option Compression is %q; allowed are %s",
			o.Compression, listed(compressions)))
	}
	return errors.Join(errs...)
}

func within(field string, value, low, high int64) error {
	if value >= low && value <= high {
		return nil
	}
	allowed := fmt.Sprintf("%d to %d", low, high)
	if field == "MaxOpenFiles" {
		allowed = "-1 and " + allowed
	}
	return fmt.Errorf("rocksdb option %s is %d; allowed are %s", field, value, allowed)
}

func listed(cs []Compression) string {
	names := make([]string, len(cs))
	for i, c := range cs {
		names[i] = string(c)
	}
	return strings.Join(names, ", ")
}
