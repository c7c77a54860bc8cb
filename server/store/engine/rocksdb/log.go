//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"context"
	"errors"
	"log/slog"
	"runtime/cgo"
	"unsafe"

	"github.com/linxGnu/grocksdb"
)

// attachLogger configures opts so that the database logs its warnings to logger.
func attachLogger(opts *grocksdb.Options, logger *slog.Logger) error {
	c := (*C.rocksdb_options_t)(extractCPointer(opts))
	if c == nil {
		return errors.New("grocksdb.Options has no field named c")
	}
	C.ms_log_to(c, C.uintptr_t(cgo.NewHandle(logger)))
	return nil
}

// msLog forwards a RocksDB log message to the Go logger. The C++ shim calls it from RocksDB's threads.
//
//export msLog
func msLog(logger C.uintptr_t, isError C.int, text *C.char, n C.size_t) {
	level := slog.LevelWarn
	if isError != 0 {
		level = slog.LevelError
	}
	message := string(unsafe.Slice((*byte)(unsafe.Pointer(text)), n))
	cgo.Handle(logger).Value().(*slog.Logger).Log(context.Background(), level, "RocksDB log message", "text", message)
}

//export msLogDone
func msLogDone(logger C.uintptr_t) { cgo.Handle(logger).Delete() }
