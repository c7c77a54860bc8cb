//go:build rocksdb

package rocksdb

// #include <stdlib.h>
// #include "shim.h"
import "C"

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"unsafe"

	"metastore.io/metastore/server/store/engine"
)

// scrubReadBytes is how much of an SST file is read between two pauses.
const scrubReadBytes = 1 << 20

// ScrubFile verifies the checksums of all blocks of one SST file. RocksDB would read the file in one burst,
// which delays the WAL's fsyncs, so the file is first read into the page cache at the caller's pace.
func (e *rocksEngine) ScrubFile(below uint64, pause func(readBytes int) error) (uint64, error) {
	number, path, err := e.findLiveTable(below)
	if err != nil || number == 0 {
		return 0, err
	}
	if err = reloadIntoPageCache(path, pause); err == nil {
		err = verifyTable(path)
	}
	if err == nil {
		return number, nil
	}
	// Nothing pins the file. The error is meaningless if a compaction has replaced the file, or if the engine
	// was closed and removed.
	live, _, findErr := e.findLiveTable(number + 1)
	switch {
	case findErr != nil:
		return 0, findErr
	case live != number:
		return number, nil
	case errors.Is(err, fs.ErrNotExist):
		err = fmt.Errorf("%w: the file is missing", engine.ErrCorrupt)
	}
	return number, fmt.Errorf("scrub %s: %w", path, err)
}

// findLiveTable returns the SST file with the highest number less than below, or 0 if there is none.
func (e *rocksEngine) findLiveTable(below uint64) (number uint64, path string, err error) {
	if !e.callGate.tryEnter() {
		return 0, "", engine.ErrClosed
	}
	defer e.callGate.leave()
	for _, f := range e.db.GetLiveFilesMetaData() {
		n, err := strconv.ParseUint(strings.TrimSuffix(filepath.Base(f.Name), ".sst"), 10, 64)
		if err != nil {
			return 0, "", fmt.Errorf("parse the name of SST file %s: %w", f.Name, err)
		}
		if n > number && n < below {
			number = n
			path = filepath.Join(e.db.Name(), f.Name)
		}
	}
	return number, path, nil
}

// reloadIntoPageCache replaces the cached pages of a file, which would hide corruption, with what is on disk.
func reloadIntoPageCache(path string, pause func(readBytes int) error) error {
	buf := make([]byte, scrubReadBytes)
	for offset := int64(0); ; offset += scrubReadBytes {
		n, err := readFromDisk(path, buf, offset)
		if err != nil {
			return err
		}
		if err := pause(n); err != nil || n < len(buf) {
			return err
		}
	}
}

// readFromDisk reads part of a file. It opens the file for each read, because an open file would keep its
// space during a pause even after a compaction has deleted it.
func readFromDisk(path string, buf []byte, offset int64) (int, error) {
	f, err := os.Open(path)
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // a read-only file loses no data on close
	C.ms_evict_pages(C.int(f.Fd()), C.int64_t(offset), C.int64_t(len(buf)))
	n, err := f.ReadAt(buf, offset)
	if errors.Is(err, io.EOF) {
		return n, nil
	}
	return n, err
}

func verifyTable(path string) error {
	name := C.CString(path)
	defer C.free(unsafe.Pointer(name))
	var text *C.char
	C.ms_verify_table(name, &text)
	return consumeCError(text)
}
