package disk

import "os"

// syncIntervalBytes is how much a SyncingWriter writes between two syncs.
const syncIntervalBytes = 1 << 20

// SyncingWriter writes a large file and fsyncs it periodically. A single fsync at the end would stall the WAL
// writes of members on the same disk until the whole file is stored. The caller must still sync after the
// last write.
type SyncingWriter struct {
	File *os.File
	// unsyncedBytes is how much was written since the last sync.
	unsyncedBytes int
}

// Write implements io.Writer.
func (w *SyncingWriter) Write(b []byte) (int, error) {
	n, err := w.File.Write(b)
	if w.unsyncedBytes += n; err != nil || w.unsyncedBytes < syncIntervalBytes {
		return n, err
	}
	w.unsyncedBytes = 0
	return n, w.File.Sync()
}
