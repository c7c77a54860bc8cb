//go:build !rocksdb

package state

import (
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/engine/memory"
)

// testEngines returns the storage engines available in this build.
func testEngines() map[string]engine.Opener {
	return map[string]engine.Opener{"memory": memory.Opener{}}
}
