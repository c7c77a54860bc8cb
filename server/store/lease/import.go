package lease

import (
	"bytes"
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// Importer builds the registry of a keyspace while its rows are imported, so that finishing the import is
// fast. Keys may arrive before their leases.
type Importer struct {
	registry *Registry
	// keysByLease holds the attached keys by lease, including leases that have not been imported yet.
	keysByLease map[ID]map[string]struct{}
	// sawCorruptRow is set if a lease row could not be decoded.
	sawCorruptRow bool
}

// NewImporter returns an Importer that starts with the leases already in the engine.
func NewImporter(e engine.Engine, prefix engine.KeyPrefix) (*Importer, error) {
	f := &Importer{keysByLease: map[ID]map[string]struct{}{}}
	var err error
	if f.registry, err = Open(e, prefix); errors.Is(err, engine.ErrCorrupt) {
		f.registry = NewEmptyRegistry(prefix)
		f.sawCorruptRow = true
		err = nil
	}
	return f, err
}

// AddRow processes an imported engine.MetaSpace row. It ignores rows that are not leases of this keyspace.
func (f *Importer) AddRow(key, value []byte) {
	prefix := f.registry.prefix.NewKey([]byte(rowPrefix))
	if !bytes.HasPrefix(key, prefix) {
		return
	}
	if l, err := decodeRow(key[len(prefix):], value); err == nil {
		f.registry.addStoredLease(l)
	} else {
		f.sawCorruptRow = true
	}
}

// MoveKey records that a key moved from one lease to another. 0 means no lease.
func (f *Importer) MoveKey(key []byte, from, to ID) {
	delete(f.keysByLease[from], string(key))
	if to == 0 {
		return
	}
	if f.keysByLease[to] == nil {
		f.keysByLease[to] = map[string]struct{}{}
	}
	f.keysByLease[to][string(key)] = struct{}{}
}

// BuildRegistry returns the imported leases with their keys, or nil if a row was corrupt or a key refers to a
// missing lease.
func (f *Importer) BuildRegistry() *Registry {
	for id, keys := range f.keysByLease {
		if e := f.registry.leasesByID[id]; e != nil {
			e.attachedKeys = keys
		} else if len(keys) > 0 {
			return nil
		}
	}
	if f.sawCorruptRow {
		return nil
	}
	return f.registry
}
