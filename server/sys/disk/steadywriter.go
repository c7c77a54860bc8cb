package disk

import "os"

// steadyBytes is how much a SteadyWriter writes between two syncs.
const steadyBytes = 1 << 20

// SteadyWriter writes a large file, and syncs it again and again meanwhile. With a single sync
// at the end, members on the same disk could not write their logs until all of it is stored.
// The caller still has to sync what comes last.
type SteadyWriter struct {
	File *os.File
	// unsynced is how much was written since the last sync.
	unsynced int
}

// Write implements io.Writer.
func (w *SteadyWriter) Write(b []byte) (int, error) {
	n, err := w.File.Write(b)
	if w.unsynced += n; err != nil || w.unsynced < steadyBytes {
		return n, err
	}
	w.unsynced = 0
	return n, w.File.Sync()
}
