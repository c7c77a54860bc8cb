package engine

import (
	"bytes"
	"fmt"
)

// loadBatchBytes is the size at which LoadInBatches applies a batch and starts the next one.
const loadBatchBytes = 1 << 20

// LoadInBatches implements Engine.BulkLoad by applying ordinary write batches. An engine falls back to it if
// the engine has no faster way to load rows, or is not empty.
func LoadInBatches(e Engine, s Space, parts ...LoadPartition) error {
	b := NewBatch()
	var last []byte
	put := func(key, value []byte) error {
		if last != nil && bytes.Compare(key, last) <= 0 {
			return fmt.Errorf("load: keys are out of order: %x follows %x", key, last)
		}
		last = append(last[:0], key...)
		b.Put(s, key, value)
		if b.SizeBytes() < loadBatchBytes {
			return nil
		}
		err := e.Apply(b)
		b.Reset()
		return err
	}
	for _, rows := range parts {
		if err := rows(put); err != nil {
			return err
		}
	}
	return e.Apply(b)
}
