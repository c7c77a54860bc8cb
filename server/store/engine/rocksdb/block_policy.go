//go:build rocksdb

package rocksdb

// #include "shim.h"
import "C"

import (
	"errors"

	"github.com/linxGnu/grocksdb"
)

// separateLargeRows configures opts so that large rows do not share an SST block; see block_policy.cc. opts
// must already have its table options.
func separateLargeRows(opts *grocksdb.Options) error {
	c := (*C.rocksdb_options_t)(extractCPointer(opts))
	if c == nil {
		return errors.New("grocksdb.Options has no field named c")
	}
	C.ms_separate_large_rows(c)
	return nil
}
