//go:build rocksdb

package rocksdb

// compactionLimits limits how much RocksDB rewrites at a time. RocksDB deletes the old files only when the new
// ones are complete, so the volume needs that much space in addition to the data.
type compactionLimits struct {
	// targetFileBytes is the target size of an SST file. baseLevelBytes is the size of the base level (the first below
	// level 0), which is rewritten as a whole.
	targetFileBytes, baseLevelBytes int64
	// maxCompactionBytes is the maximum input size of a compaction of the lower levels.
	maxCompactionBytes int64
	// maxMemtableBytes is the maximum size of a memtable, which becomes one level-0 file. maxLevel0Bytes limits the
	// total size of the level-0 files, because one compaction rewrites them together. At that limit, writes
	// stall until the compaction finishes.
	maxMemtableBytes, maxLevel0Bytes int64
	// reservedFreeBytes is left free for the WAL and for concurrent writes.
	reservedFreeBytes int64
}

const (
	// A compaction may use 1/compactionVolumeDivisor of the volume.
	compactionVolumeDivisor = 32
	// minCompactionBytes is the lower bound for a compaction's share of the volume. Smaller compactions would
	// only be more numerous.
	minCompactionBytes = 2 << 20
)

// defaultCompactionLimits holds RocksDB's defaults, which apply on a large enough volume.
var defaultCompactionLimits = compactionLimits{
	targetFileBytes: 64 << 20, baseLevelBytes: 256 << 20, maxCompactionBytes: 25 * 64 << 20,
	maxMemtableBytes: 64 << 30, maxLevel0Bytes: 1 << 50, reservedFreeBytes: 64 << 20,
}

// compactionLimitsForVolume returns the sizes for a volume of volumeBytes, which is 0 if unknown.
func compactionLimitsForVolume(volumeBytes int64) compactionLimits {
	if volumeBytes == 0 {
		return defaultCompactionLimits
	}
	limit := max(volumeBytes/compactionVolumeDivisor, minCompactionBytes)
	return compactionLimits{
		targetFileBytes:    min(limit/4, defaultCompactionLimits.targetFileBytes),
		baseLevelBytes:     min(limit, defaultCompactionLimits.baseLevelBytes),
		maxCompactionBytes: min(limit, defaultCompactionLimits.maxCompactionBytes),
		maxMemtableBytes:   limit / 4,
		maxLevel0Bytes:     3 * limit,
		reservedFreeBytes:  min(2*limit, defaultCompactionLimits.reservedFreeBytes),
	}
}

// arenaBlockBytes is the unit in which a memtable grows, unless it is small. blocks.cc recognizes arena
// blocks by this size.
const arenaBlockBytes = 256 << 10

// dynamicOptions returns the RocksDB options derived from the sizes. They can be changed while the database
// is open.
func (p compactionLimits) dynamicOptions(o Options) map[string]int64 {
	buffer := min(o.WriteBufferBytes, p.maxMemtableBytes)
	files := p.maxLevel0Bytes / buffer
	return map[string]int64{
		"write_buffer_size":              buffer,
		"arena_block_size":               min(arenaBlockBytes, buffer/8),
		"target_file_size_base":          p.targetFileBytes,
		"max_bytes_for_level_base":       p.baseLevelBytes,
		"max_compaction_bytes":           p.maxCompactionBytes,
		"level0_stop_writes_trigger":     min(int64(o.Level0StopWritesTrigger), files),
		"level0_slowdown_writes_trigger": min(int64(o.Level0SlowdownWritesTrigger), files*2/3),
	}
}
