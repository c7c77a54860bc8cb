//go:build rocksdb

package rocksdb

// pieces says how much RocksDB rewrites at a time. It removes the old files only when the
// new ones are complete, so the volume needs that much room beside the data.
type pieces struct {
	// fileBytes is the approximate size of a table file. levelBytes is the size of the
	// first level after the files of flushed rows. That level is rewritten as a whole.
	fileBytes, levelBytes int64
	// compactionBytes is how much a compaction of later levels reads at most.
	compactionBytes int64
	// bufferBytes is the greatest size of a write buffer, which becomes a file.
	// flushedBytes bounds all files of flushed rows, since a compaction rewrites them
	// together. When it is reached, writes wait for that compaction.
	bufferBytes, flushedBytes int64
	// reserveBytes are left free for the log and for rows that are written meanwhile.
	reserveBytes int64
}

const (
	// A compaction may use 1/pieceShare of the volume.
	pieceShare = 32
	// minPieceBytes is the least size of a piece. Smaller ones would only mean more of
	// them.
	minPieceBytes = 2 << 20
)

// usual are RocksDB's defaults, for a volume that is large enough.
var usual = pieces{
	fileBytes: 64 << 20, levelBytes: 256 << 20, compactionBytes: 25 * 64 << 20,
	bufferBytes: 64 << 30, flushedBytes: 1 << 50, reserveBytes: 64 << 20,
}

// piecesOn returns the pieces for a volume of this size, 0 if it is unknown.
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

// arenaBlockBytes is by how much a memtable grows at a time, unless it is small. blocks.cc
// knows such blocks by their size.
const arenaBlockBytes = 256 << 10

// resizable returns the options that follow from the pieces. RocksDB takes new ones while it is
// open.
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
