package rocksdb

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Compression is the compression algorithm for SST blocks.
type Compression string

// These are the compression algorithms that the linked RocksDB library supports.
const (
	NoCompression     Compression = "none"
	SnappyCompression Compression = "snappy"
	LZ4Compression    Compression = "lz4"
	ZSTDCompression   Compression = "zstd"
)

var supportedCompressions = []Compression{NoCompression, SnappyCompression, LZ4Compression, ZSTDCompression}

// Options holds the RocksDB settings that can be tuned to the memory and CPU of a member's container. The
// other RocksDB options are fixed in open.go, because the guarantees of engine.Engine depend on them. A
// member reports its Options as JSON.
type Options struct {
	// BlockCacheBytes is the size of RocksDB's cache of uncompressed blocks, indexes and filters. All column
	// families share the cache.
	BlockCacheBytes int64 `json:"blockCacheBytes"`
	// WriteBufferBytes is the size of a memtable, which holds the latest rows of a column family until they
	// are flushed.
	WriteBufferBytes int64 `json:"writeBufferBytes"`
	// MaxWriteBufferNumber is the maximum number of memtables per column family. When all are full, writes
	// stall.
	MaxWriteBufferNumber int `json:"maxWriteBufferNumber"`
	// MaxBackgroundJobs limits the number of flush and compaction threads.
	MaxBackgroundJobs int `json:"maxBackgroundJobs"`
	// BloomBitsPerKey is the size of the Bloom filters, which avoid reads for missing keys; 0 disables them.
	BloomBitsPerKey int         `json:"bloomBitsPerKey"`
	Compression     Compression `json:"compression"`
	// Level0FileNumCompactionTrigger is the number of level-0 files that triggers a compaction.
	Level0FileNumCompactionTrigger int `json:"level0FileNumCompactionTrigger"`
	// Level0SlowdownWritesTrigger is the number of level-0 files at which writes are slowed down.
	Level0SlowdownWritesTrigger int `json:"level0SlowdownWritesTrigger"`
	// Level0StopWritesTrigger is the number of level-0 files at which writes stall.
	Level0StopWritesTrigger int `json:"level0StopWritesTrigger"`
	// MaxOpenFiles limits the number of open SST files; -1 keeps all of them open.
	MaxOpenFiles int `json:"maxOpenFiles"`
	// BytesPerSync is how many bytes are written to a file before the OS is asked to write them back; 0
	// leaves that to the OS.
	BytesPerSync int64 `json:"bytesPerSync"`
}

// DefaultOptions returns options suitable for a container with about 1 GiB of memory.
func DefaultOptions() Options {
	return Options{
		BlockCacheBytes:                128 << 20,
		WriteBufferBytes:               16 << 20,
		MaxWriteBufferNumber:           3,
		MaxBackgroundJobs:              2,
		BloomBitsPerKey:                10,
		Compression:                    LZ4Compression,
		Level0FileNumCompactionTrigger: 4,
		Level0SlowdownWritesTrigger:    20,
		Level0StopWritesTrigger:        36,
		MaxOpenFiles:                   1024,
		BytesPerSync:                   1 << 20,
	}
}

// Validate returns an error that lists every invalid field, with its value and the allowed values.
func (o Options) Validate() error {
	errs := []error{
		checkOptionRange("BlockCacheBytes", o.BlockCacheBytes, 1<<20, 1<<44),
		checkOptionRange("WriteBufferBytes", o.WriteBufferBytes, 64<<10, 64<<30),
		checkOptionRange("MaxWriteBufferNumber", int64(o.MaxWriteBufferNumber), 2, 64),
		checkOptionRange("MaxBackgroundJobs", int64(o.MaxBackgroundJobs), 1, 256),
		checkOptionRange("BloomBitsPerKey", int64(o.BloomBitsPerKey), 0, 32),
		checkOptionRange("Level0FileNumCompactionTrigger", int64(o.Level0FileNumCompactionTrigger), 1, 10_000),
		checkOptionRange("Level0SlowdownWritesTrigger", int64(o.Level0SlowdownWritesTrigger),
			int64(o.Level0FileNumCompactionTrigger), 100_000),
		checkOptionRange("Level0StopWritesTrigger", int64(o.Level0StopWritesTrigger),
			int64(o.Level0SlowdownWritesTrigger), 1_000_000),
		checkOptionRange("BytesPerSync", o.BytesPerSync, 0, 1<<30),
	}
	if o.MaxOpenFiles != -1 {
		errs = append(errs, checkOptionRange("MaxOpenFiles", int64(o.MaxOpenFiles), 64, 10_000_000))
	}
	if !slices.Contains(supportedCompressions, o.Compression) {
		errs = append(errs, fmt.Errorf("rocksdb option Compression is %q; allowed values are %s",
			o.Compression, joinCompressions(supportedCompressions)))
	}
	return errors.Join(errs...)
}

func checkOptionRange(field string, value, low, high int64) error {
	if value >= low && value <= high {
		return nil
	}
	allowed := fmt.Sprintf("%d to %d", low, high)
	if field == "MaxOpenFiles" {
		allowed = "-1 and " + allowed
	}
	return fmt.Errorf("rocksdb option %s is %d; allowed values are %s", field, value, allowed)
}

func joinCompressions(cs []Compression) string {
	names := make([]string, len(cs))
	for i, c := range cs {
		names[i] = string(c)
	}
	return strings.Join(names, ", ")
}
