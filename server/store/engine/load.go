package engine

import (
	"bytes"
	"fmt"
)

// loadBatchBytes is the batch size of LoadInBatches.
const loadBatchBytes = 1 << 20

// LoadInBatches implements Engine.BulkLoad with ordinary batches. Engines use it if they have no faster
// method or are not empty.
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
