//go:build rocksdb

package rocksdb

// compactionSizes limits how much RocksDB rewrites at a time. RocksDB deletes the old files only when the new
// ones are complete, so the volume needs that much space in addition to the data.
type compactionSizes struct {
	// fileBytes is the target size of an SST file. levelBytes is the size of the base level (the first below
	// level 0), which is rewritten as a whole.
	fileBytes, levelBytes int64
	// compactionBytes is the maximum input size of a compaction of the lower levels.
	compactionBytes int64
	// bufferBytes is the maximum size of a memtable, which becomes one level-0 file. level0Bytes limits the
	// total size of the level-0 files, because one compaction rewrites them together. At that limit, writes
	// stall until the compaction finishes.
	bufferBytes, level0Bytes int64
	// reserveBytes is left free for the WAL and for concurrent writes.
	reserveBytes int64
}

const (
	// A compaction may use 1/compactionVolumeDivisor of the volume.
	compactionVolumeDivisor = 32
	// minCompactionBytes is the lower bound for a compaction's share of the volume. Smaller compactions would
	// only be more numerous.
	minCompactionBytes = 2 << 20
)

// defaultCompactionSizes holds RocksDB's defaults, which apply on a large enough volume.
var defaultCompactionSizes = compactionSizes{
	fileBytes: 64 << 20, levelBytes: 256 << 20, compactionBytes: 25 * 64 << 20,
	bufferBytes: 64 << 30, level0Bytes: 1 << 50, reserveBytes: 64 << 20,
}

// compactionSizesFor returns the sizes for a volume of volumeBytes, which is 0 if unknown.
func compactionSizesFor(volumeBytes int64) compactionSizes {
	if volumeBytes == 0 {
		return defaultCompactionSizes
	}
	limit := max(volumeBytes/compactionVolumeDivisor, minCompactionBytes)
	return compactionSizes{
		fileBytes:       min(limit/4, defaultCompactionSizes.fileBytes),
		levelBytes:      min(limit, defaultCompactionSizes.levelBytes),
		compactionBytes: min(limit, defaultCompactionSizes.compactionBytes),
		bufferBytes:     limit / 4,
		level0Bytes:     3 * limit,
		reserveBytes:    min(2*limit, defaultCompactionSizes.reserveBytes),
	}
}

// arenaBlockBytes is the unit in which a memtable grows, unless it is small. blocks.cc recognizes arena
// blocks by this size.
const arenaBlockBytes = 256 << 10

// dynamicOptions returns the RocksDB options derived from the sizes. They can be changed while the database
// is open.
func (p compactionSizes) dynamicOptions(o Options) map[string]int64 {
	buffer := min(o.WriteBufferBytes, p.bufferBytes)
	files := p.level0Bytes / buffer
	return map[string]int64{
		"write_buffer_size":              buffer,
		"arena_block_size":               min(arenaBlockBytes, buffer/8),
		"target_file_size_base":          p.fileBytes,
		"max_bytes_for_level_base":       p.levelBytes,
		"max_compaction_bytes":           p.compactionBytes,
		"level0_stop_writes_trigger":     min(int64(o.Level0StopWritesTrigger), files),
		"level0_slowdown_writes_trigger": min(int64(o.Level0SlowdownWritesTrigger), files*2/3),
	}
}
