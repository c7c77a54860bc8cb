package lease

import (
	"bytes"
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// Importer builds the registry of a keyspace while its rows are imported, so that finishing the import is
// fast. Keys may arrive before their leases.
type Importer struct {
	r *Registry
	// keys holds the attached keys by lease, including leases that have not been imported yet.
	keys map[ID]map[string]struct{}
	// corrupt is set if a lease row could not be decoded.
	corrupt bool
}

// NewImporter returns an Importer that starts with the leases already in the engine.
func NewImporter(e engine.Engine, prefix engine.Prefix) (*Importer, error) {
	f := &Importer{keys: map[ID]map[string]struct{}{}}
	var err error
	if f.r, err = Open(e, prefix); errors.Is(err, engine.ErrCorrupt) {
		f.r, f.corrupt, err = NewEmpty(prefix), true, nil
	}
	return f, err
}

// Add processes an imported engine.Meta row. It ignores rows that are not leases of this keyspace.
func (f *Importer) Add(key, value []byte) {
	prefix := f.r.prefix.Key([]byte(rowPrefix))
	if !bytes.HasPrefix(key, prefix) {
		return
	}
	if l, err := decodeRow(key[len(prefix):], value); err == nil {
		f.r.restore(l)
	} else {
		f.corrupt = true
	}
}

// Move records that a key moved from one lease to another. 0 means no lease.
func (f *Importer) Move(key []byte, from, to ID) {
	delete(f.keys[from], string(key))
	if to == 0 {
		return
	}
	if f.keys[to] == nil {
		f.keys[to] = map[string]struct{}{}
	}
	f.keys[to][string(key)] = struct{}{}
}

// Registry returns the imported leases with their keys, or nil if a row was corrupt or a key refers to a
// missing lease.
func (f *Importer) Registry() *Registry {
	for id, keys := range f.keys {
		if e := f.r.leases[id]; e != nil {
			e.keys = keys
		} else if len(keys) > 0 {
			return nil
		}
	}
	if f.corrupt {
		return nil
	}
	return f.r
}
