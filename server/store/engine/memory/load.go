package memory

import "metastore.io/metastore/server/store/engine"

// BulkLoad loads the rows with ordinary write batches, one partition at a time.
func (e *memoryEngine) BulkLoad(s engine.Space, parts ...engine.LoadPartition) error {
	return engine.LoadInBatches(e, s, parts...)
}
