package memory

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"path"
	"slices"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/sys/disk"
)

const (
	snapshotFileName = "dump"
	// tempSnapshotFileName is the name of a snapshot file while it is being written. A crash may leave it behind.
	tempSnapshotFileName = "dump.part"

	// bytesPerFsync is how much of a snapshot file is written between two fsyncs. An fsync delays WAL writes
	// on the same disk, so one fsync for the whole file would stall the WAL for too long.
	bytesPerFsync = 1 << 20
)

// Flush writes all rows to a new snapshot file and atomically replaces the old one. It streams the rows, so
// it needs memory only for one file block and a write buffer.
func (e *memoryEngine) Flush() error {
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	snap, err := e.openSnapshot()
	if err != nil {
		return err
	}
	defer snap.release()
	if err := e.writeSnapshotFile(snap); err != nil {
		return fmt.Errorf("flush memory engine: %w", err)
	}
	e.log.Debug("wrote a memory-engine snapshot", "dir", e.dir)
	return nil
}

func (e *memoryEngine) writeSnapshotFile(snap *snapshot) error {
	tempPath := path.Join(e.dir, tempSnapshotFileName)
	f, err := e.fs.Create(tempPath)
	if err != nil {
		return err
	}
	w := &snapshotFileWriter{file: f}
	if err := errors.Join(w.writeSnapshot(snap), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", tempPath, err)
	}
	if err := e.fs.Rename(tempPath, path.Join(e.dir, snapshotFileName)); err != nil {
		return err
	}
	e.snapshotFileBytes.Store(w.writtenBytes)
	return e.fs.SyncDir(e.dir)
}

// snapshotFileWriter writes a snapshot file sequentially.
type snapshotFileWriter struct {
	file disk.File
	// writtenBytes is the number of bytes written to the file so far.
	writtenBytes int64
	// pendingBlocks buffers complete blocks that have not been written yet.
	pendingBlocks []byte
	fileChecksum  uint32
	// totalRowCount is the number of rows added to the file so far.
	totalRowCount uint64
	// blockRowCount is the number of rows in blockPayload, the file block that is being filled.
	blockRowCount uint32
	blockPayload  []byte
}

func (w *snapshotFileWriter) writeSnapshot(snap *snapshot) error {
	w.pendingBlocks = appendFileHeader(w.pendingBlocks)
	for s := range engine.Space(engine.SpaceCount) {
		err := snap.Scan(s, nil, nil, func(key, value []byte) (bool, error) {
			return true, w.addRow(s, key, value)
		})
		if err != nil {
			return err
		}
		if err := w.finishBlock(s); err != nil {
			return err
		}
	}
	trailer := binary.LittleEndian.AppendUint64(nil, w.totalRowCount)
	trailer = binary.LittleEndian.AppendUint32(trailer, w.fileChecksum)
	w.pendingBlocks, _ = appendBlock(w.pendingBlocks, blockKindTrailer, 0, 0, trailer)
	return w.writePendingBlocks()
}

func (w *snapshotFileWriter) addRow(s engine.Space, key, value []byte) error {
	if rowLen := len(key) + len(value); len(w.blockPayload) > 0 && len(w.blockPayload)+rowLen > targetBlockBytes {
		if err := w.finishBlock(s); err != nil {
			return err
		}
	}
	w.blockPayload = appendRow(w.blockPayload, key, value)
	if uint64(len(w.blockPayload)) > math.MaxUint32 {
		return fmt.Errorf("a row of %d bytes does not fit in a block", len(w.blockPayload))
	}
	w.blockRowCount++
	w.totalRowCount++
	return nil
}

func (w *snapshotFileWriter) finishBlock(s engine.Space) error {
	if w.blockRowCount == 0 {
		return nil
	}
	var crc uint32
	w.pendingBlocks, crc = appendBlock(w.pendingBlocks, blockKindRows, s, w.blockRowCount, w.blockPayload)
	w.fileChecksum = updateFileChecksum(w.fileChecksum, crc)
	w.blockRowCount = 0
	w.blockPayload = w.blockPayload[:0]
	if len(w.pendingBlocks) < bytesPerFsync {
		return nil
	}
	return w.writePendingBlocks()
}

func (w *snapshotFileWriter) writePendingBlocks() error {
	n, err := w.file.WriteAt(w.pendingBlocks, w.writtenBytes)
	w.writtenBytes += int64(n)
	w.pendingBlocks = w.pendingBlocks[:0]
	if err != nil {
		return err
	}
	return w.file.Sync()
}

func appendBlock(dst []byte, kind byte, s engine.Space, rows uint32, payload []byte) ([]byte, uint32) {
	start := len(dst)
	dst = append(dst, kind, byte(s), 0, 0)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(payload)))
	dst = binary.LittleEndian.AppendUint32(dst, rows)
	crc := blockCRC(dst[start:], payload)
	dst = binary.LittleEndian.AppendUint32(dst, crc)
	return append(dst, payload...), crc
}

// loadSnapshotFile fills an empty engine from its snapshot file, if there is one.
func (e *memoryEngine) loadSnapshotFile() error {
	if err := e.prepareDir(); err != nil {
		return err
	}
	name := path.Join(e.dir, snapshotFileName)
	f, err := e.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := errors.Join(e.readSnapshotFile(f), f.Close()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// prepareDir creates the directory durably and removes the temporary file of an interrupted Flush.
func (e *memoryEngine) prepareDir() error {
	if err := e.fs.MkdirAll(e.dir); err != nil {
		return err
	}
	if err := e.fs.SyncDir(path.Dir(e.dir)); err != nil {
		return err
	}
	// An earlier process may have been killed between renaming a snapshot file and syncing the directory.
	// Sync the directory now, so that the snapshot file that is about to be loaded survives a power failure.
	if err := e.fs.SyncDir(e.dir); err != nil {
		return err
	}
	names, err := e.fs.List(e.dir)
	if err != nil || !slices.Contains(names, tempSnapshotFileName) {
		return err
	}
	return e.fs.Remove(path.Join(e.dir, tempSnapshotFileName))
}

func (e *memoryEngine) readSnapshotFile(f disk.File) error {
	size, err := f.SizeBytes()
	if err != nil {
		return err
	}
	e.snapshotFileBytes.Store(size)
	w := e.beginBatch()
	return decodeSnapshotFile(io.NewSectionReader(f, 0, size), size, func(r snapshotFileRow) {
		s := e.tableBySpace[r.space]
		s.put(w, s.arena.appendRow(r.key, r.value), r.key, r.value)
	})
}
