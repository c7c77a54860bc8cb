//go:build rocksdb

package rocksdb

// compactionSizes limits how much RocksDB rewrites at a time. RocksDB deletes the old files only when the new
// ones are complete, so the volume needs that much space in addition to the data.
type pieces struct {
	// fileBytes is the target size of an SST file. levelBytes is the size of the base level (the first below
	// level 0), which is rewritten as a whole.
	fileBytes, levelBytes int64
	// compactionBytes is the maximum input size of a compaction of the lower levels.
	compactionBytes int64
	// bufferBytes is the maximum size of a memtable, which becomes one level-0 file. level0Bytes limits the
	// total size of the level-0 files, because one compaction rewrites them together. At that limit, writes
	// stall until the compaction finishes.
	bufferBytes, flushedBytes int64
	// reserveBytes is left free for the WAL and for concurrent writes.
	reserveBytes int64
}

const (
	// A compaction may use 1/compactionVolumeDivisor of the volume.
	pieceShare = 32
	// minCompactionBytes is the lower bound for that limit. Smaller compactions would only be more numerous.
	minPieceBytes = 2 << 20
)

// defaultCompactionSizes holds RocksDB's defaults, which apply on a large enough volume.
var usual = pieces{
	fileBytes: 64 << 20, levelBytes: 256 << 20, compactionBytes: 25 * 64 << 20,
	bufferBytes: 64 << 30, flushedBytes: 1 << 50, reserveBytes: 64 << 20,
}

// compactionSizesFor returns the sizes for a volume of volumeBytes, which is 0 if unknown.
func piecesOn(volumeBytes int64) pieces {
	if volumeBytes == 0 {
		return usual
	}
	piece := max(volumeBytes/pieceShare, minPieceBytes)
	return pieces{
		fileBytes:       min(piece/4, usual.fileBytes),
		levelBytes:      min(piece, usual.levelBytes),
		compactionBytes: min(piece, usual.compactionBytes),
		bufferBytes:     piece / 4,
		flushedBytes:    3 * piece,
		reserveBytes:    min(2*piece, usual.reserveBytes),
	}
}

// arenaBlockBytes is the unit in which a memtable grows, unless it is small. blocks.cc recognizes arena
// blocks by this size.
const arenaBlockBytes = 256 << 10

// dynamicOptions returns the RocksDB options derived from the sizes. They can be changed while the database
// is open.
func (p pieces) resizable(o Options) map[string]int64 {
	buffer := min(o.WriteBufferBytes, p.bufferBytes)
	files := p.flushedBytes / buffer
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
