package disk

import "os"

// syncIntervalBytes is how much a SyncingWriter writes between two syncs.
const syncIntervalBytes = 1 << 20

// SyncingWriter writes a large file and fsyncs it periodically. A single fsync at the end would stall the WAL
// writes of members on the same disk until the whole file is stored. The caller must still sync after the
// last write.
type SyncingWriter struct {
	File *os.File
	// unsynced is how much was written since the last sync.
	unsynced int
}

// Write implements io.Writer.
func (w *SyncingWriter) Write(b []byte) (int, error) {
	n, err := w.File.Write(b)
	if w.unsynced += n; err != nil || w.unsynced < syncIntervalBytes {
		return n, err
	}
	w.unsynced = 0
	return n, w.File.Sync()
}
