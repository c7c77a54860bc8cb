//go:build rocksdb

package rocksdb

// compactionLimits limits how much data a RocksDB compaction rewrites at a time. RocksDB deletes the old SST
// files only when the new ones are complete, so the volume needs free space for everything that is being
// rewritten.
type compactionLimits struct {
	// targetFileBytes is the target size of an SST file. baseLevelBytes is the size of the base level (the
	// first below level 0), which is rewritten as a whole.
	targetFileBytes, baseLevelBytes int64
	// maxCompactionBytes is the maximum input size of one RocksDB compaction in the LSM levels below level 0.
	maxCompactionBytes int64
	// maxMemtableBytes is the maximum size of a memtable, which becomes one level-0 file. maxLevel0Bytes limits the
	// total size of the level-0 files, because one compaction rewrites them together. At that limit, writes
	// stall until the compaction finishes.
	maxMemtableBytes, maxLevel0Bytes int64
	// reservedFreeBytes is how much of the volume must stay free for the Raft WAL and for writes that arrive
	// during a compaction.
	reservedFreeBytes int64
}

const (
	// volumeToCompactionSizeRatio is the size of the volume divided by the disk space that one RocksDB
	// compaction may use for its output files.
	volumeToCompactionSizeRatio = 32
	// minCompactionBytes is the lower bound on the disk space that one RocksDB compaction may use, however
	// small the volume is. A lower limit would only cause more compactions.
	minCompactionBytes = 2 << 20
)

// defaultCompactionLimits holds RocksDB's defaults, which apply on a large enough volume.
var defaultCompactionLimits = compactionLimits{
	targetFileBytes: 64 << 20, baseLevelBytes: 256 << 20, maxCompactionBytes: 25 * 64 << 20,
	maxMemtableBytes: 64 << 30, maxLevel0Bytes: 1 << 50, reservedFreeBytes: 64 << 20,
}

// compactionLimitsForVolume returns the compaction limits for a volume of the given size. If volumeBytes is 0
// (unknown), it returns the defaults.
func compactionLimitsForVolume(volumeBytes int64) compactionLimits {
	if volumeBytes == 0 {
		return defaultCompactionLimits
	}
	limit := max(volumeBytes/volumeToCompactionSizeRatio, minCompactionBytes)
	return compactionLimits{
		targetFileBytes:    min(limit/4, defaultCompactionLimits.targetFileBytes),
		baseLevelBytes:     min(limit, defaultCompactionLimits.baseLevelBytes),
		maxCompactionBytes: min(limit, defaultCompactionLimits.maxCompactionBytes),
		maxMemtableBytes:   limit / 4,
		maxLevel0Bytes:     3 * limit,
		reservedFreeBytes:  min(2*limit, defaultCompactionLimits.reservedFreeBytes),
	}
}

// arenaBlockBytes is the size of the memory blocks that a memtable allocates; very small memtables use
// smaller blocks. The allocator in blocks.cc pools these blocks for reuse, and recognizes them by this size.
const arenaBlockBytes = 256 << 10

// dynamicOptions returns the RocksDB options, by name, that enforce these compaction limits. RocksDB allows
// changing them while the database is open.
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
