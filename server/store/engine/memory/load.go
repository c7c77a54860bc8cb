package memory

import "metastore.io/metastore/server/store/engine"

// BulkLoad applies the rows in batches, one partition at a time.
func (e *memory) Load(s engine.Space, parts ...engine.Part) error {
	return engine.LoadInBatches(e, s, parts...)
}
