//go:build !rocksdb

package rocksdb

import (
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// IsCompiledIn reports whether this binary was built with RocksDB.
const IsCompiledIn = false

// Version returns "none", since this binary does not link RocksDB.
func Version() string { return "none" }

// Open returns an error, because this binary was built without RocksDB.
func (o Opener) Open(string) (engine.Engine, error) {
	if _, err := o.withDefaults(); err != nil {
		return nil, err
	}
	return nil, errors.New("this binary was built without RocksDB: use the memory engine; " + InstallHint)
}

// Open returns an error, because this binary was built without RocksDB.
func (i NonModifyingOpener) Open(dir string) (engine.Engine, error) { return i.Opener.Open(dir) }

// FileFormat is empty in builds without RocksDB.
func (o Opener) FileFormat() string { return "" }

// VerifyFile returns an error in builds without RocksDB.
func (o Opener) VerifyFile(string) error { return errors.ErrUnsupported }

// SharedBudget is a stub in builds without RocksDB.
type SharedBudget struct{}

// NewSharedBudget returns an empty budget.
func NewSharedBudget() *SharedBudget { return &SharedBudget{} }

// SetShareCount does nothing in builds without RocksDB.
func (b *SharedBudget) SetShareCount(int) error { return nil }

// AdaptBlockCache does nothing in builds without RocksDB.
func (b *SharedBudget) AdaptBlockCache(int64) {}

// MergeSmallTables does nothing in builds without RocksDB.
func (b *SharedBudget) MergeSmallTables() error { return nil }
