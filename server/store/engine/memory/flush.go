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
	fileName = "dump"
	// tempFileName is the name of a snapshot file while it is being written. A crash may leave it behind.
	tempFileName = "dump.part"

	// syncChunkBytes is how much is written per fsync. The WAL on the same disk waits for each fsync, so a
	// single fsync would stall it for the whole file.
	syncChunkBytes = 1 << 20
)

// Flush writes a new snapshot file and atomically replaces the old one. It needs memory only for one block
// and a write buffer.
func (e *memory) Flush() error {
	e.flushMu.Lock()
	defer e.flushMu.Unlock()
	snap, err := e.snapshot()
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

func (e *memory) writeSnapshotFile(snap *snapshot) error {
	tempPath := path.Join(e.dir, tempFileName)
	f, err := e.fs.Create(tempPath)
	if err != nil {
		return err
	}
	w := &fileWriter{f: f}
	if err := errors.Join(w.write(snap), f.Close()); err != nil {
		return fmt.Errorf("write %s: %w", tempPath, err)
	}
	if err := e.fs.Rename(tempPath, path.Join(e.dir, fileName)); err != nil {
		return err
	}
	e.fileBytes.Store(w.offset)
	return e.fs.SyncDir(e.dir)
}

// fileWriter writes a snapshot file sequentially.
type fileWriter struct {
	f disk.File
	// offset is the number of bytes written.
	offset int64
	// out buffers complete blocks that have not been written yet.
	out []byte
	sum uint32
	// totalRowCount is the number of rows in the file. blockRowCount and blockPayload belong to the current
	// block.
	totalRows uint64
	rows      uint32
	payload   []byte
}

func (w *fileWriter) write(snap *snapshot) error {
	w.out = appendHeader(w.out)
	for s := range engine.Space(engine.SpaceCount) {
		err := snap.Scan(s, nil, nil, func(key, value []byte) (bool, error) {
			return true, w.row(s, key, value)
		})
		if err != nil {
			return err
		}
		if err := w.endBlock(s); err != nil {
			return err
		}
	}
	trailer := binary.LittleEndian.AppendUint64(nil, w.totalRows)
	trailer = binary.LittleEndian.AppendUint32(trailer, w.sum)
	w.out, _ = appendBlock(w.out, kindTrailer, 0, 0, trailer)
	return w.flush()
}

func (w *fileWriter) row(s engine.Space, key, value []byte) error {
	if rowLen := len(key) + len(value); len(w.payload) > 0 && len(w.payload)+rowLen > targetBlockBytes {
		if err := w.endBlock(s); err != nil {
			return err
		}
	}
	w.payload = appendRow(w.payload, key, value)
	if uint64(len(w.payload)) > math.MaxUint32 {
		return fmt.Errorf("a row of %d bytes does not fit in a block", len(w.payload))
	}
	w.rows++
	w.totalRows++
	return nil
}

func (w *fileWriter) endBlock(s engine.Space) error {
	if w.rows == 0 {
		return nil
	}
	var crc uint32
	w.out, crc = appendBlock(w.out, kindRows, s, w.rows, w.payload)
	w.sum = addCRC(w.sum, crc)
	w.rows, w.payload = 0, w.payload[:0]
	if len(w.out) < syncChunkBytes {
		return nil
	}
	return w.flush()
}

func (w *fileWriter) flush() error {
	n, err := w.f.WriteAt(w.out, w.offset)
	w.offset += int64(n)
	w.out = w.out[:0]
	if err != nil {
		return err
	}
	return w.f.Sync()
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

// load fills an empty engine from its snapshot file, if there is one.
func (e *memory) load() error {
	if err := e.prepareDir(); err != nil {
		return err
	}
	name := path.Join(e.dir, fileName)
	f, err := e.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if err := errors.Join(e.read(f), f.Close()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// prepareDir creates the directory durably and removes the temporary file of an interrupted Flush.
func (e *memory) prepareDir() error {
	if err := e.fs.MkdirAll(e.dir); err != nil {
		return err
	}
	if err := e.fs.SyncDir(path.Dir(e.dir)); err != nil {
		return err
	}
	// An earlier process may have been killed between renaming a snapshot file and syncing the directory. The
	// file that is read now must survive a power failure.
	if err := e.fs.SyncDir(e.dir); err != nil {
		return err
	}
	names, err := e.fs.List(e.dir)
	if err != nil || !slices.Contains(names, tempFileName) {
		return err
	}
	return e.fs.Remove(path.Join(e.dir, tempFileName))
}

func (e *memory) read(f disk.File) error {
	size, err := f.SizeBytes()
	if err != nil {
		return err
	}
	e.fileBytes.Store(size)
	w := e.begin()
	return decodeFile(io.NewSectionReader(f, 0, size), size, func(r fileRow) {
		s := e.spaces[r.space]
		s.put(w, s.arena.put(r.key, r.value), r.key, r.value)
	})
}
