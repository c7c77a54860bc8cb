package engine

import (
	"bytes"
	"fmt"
)

// loadBytes is the size of the batches of LoadInBatches.
const loadBytes = 1 << 20

// LoadInBatches does the same as Engine.Load with batches. Engines use it if they have no
// faster way, or if they are not empty.
func LoadInBatches(e Engine, s Space, parts ...Part) error {
	b := NewBatch()
	var last []byte
	put := func(key, value []byte) error {
		if last != nil && bytes.Compare(key, last) <= 0 {
			return fmt.Errorf("load: key %x comes after %x", key, last)
		}
		last = append(last[:0], key...)
		b.Put(s, key, value)
		if b.SizeBytes() < loadBytes {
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
