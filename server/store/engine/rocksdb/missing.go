//go:build !rocksdb

package rocksdb

import (
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// Built tells whether this program holds RocksDB.
const Built = false

// Version returns "none", since this binary does not link RocksDB.
func Version() string { return "none" }

// Open returns an error, since this program has no RocksDB.
func (o Opener) Open(string) (engine.Engine, error) {
	if _, err := o.withDefaults(); err != nil {
		return nil, err
	}
	return nil, errors.New("this program was built without RocksDB: use the memory engine; " + HowToGet)
}

// Open returns an error, since this program has no RocksDB.
func (i Inspector) Open(dir string) (engine.Engine, error) { return i.Opener.Open(dir) }

// Budget has no use without RocksDB.
type Budget struct{}

// NewBudget returns an empty budget.
func NewBudget() *Budget { return &Budget{} }

// Divide does nothing.
func (b *Budget) Divide(int) error { return nil }
