package memory

import "metastore.io/metastore/server/store/engine"

// Load applies the rows in batches, one part after the other.
func (e *memory) Load(s engine.Space, parts ...engine.Part) error {
	return engine.LoadInBatches(e, s, parts...)
}
