//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"errors"
	"fmt"
	"runtime/cgo"

	"github.com/linxGnu/grocksdb"

	"metastore.io/metastore/server/store/engine"
)

// tolerateCorruptCompactions configures opts for Opener.OnLatentCorruption; see corrupt_compaction.cc.
func tolerateCorruptCompactions(opts *grocksdb.Options, report func(error)) error {
	if report == nil {
		return nil
	}
	c := (*C.rocksdb_options_t)(extractCPointer(opts))
	if c == nil {
		return errors.New("grocksdb.Options has no field named c")
	}
	C.ms_tolerate_corrupt_compactions(c, C.uintptr_t(cgo.NewHandle(report)))
	return nil
}

//export msCorruptCompaction
func msCorruptCompaction(report C.uintptr_t, text *C.char) {
	cgo.Handle(report).Value().(func(error))(fmt.Errorf("compact RocksDB: %w: %s", engine.ErrCorrupt, C.GoString(text)))
}

//export msCorruptCompactionsDone
func msCorruptCompactionsDone(report C.uintptr_t) { cgo.Handle(report).Delete() }
