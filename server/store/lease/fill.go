package lease

import (
	"bytes"
	"errors"

	"metastore.io/metastore/server/store/engine"
)

// Filler makes the registry of a keyspace while the keyspace is being filled, so that little is
// left to do when it is opened. Keys may come before their leases.
type Filler struct {
	r *Registry
	// keys are attached to leases, of which some may be missing.
	keys map[ID]map[string]struct{}
	// damaged: a row did not decode.
	damaged bool
}

// NewFiller begins with the leases that the engine has already.
func NewFiller(e engine.Engine, prefix engine.Prefix) (*Filler, error) {
	f := &Filler{keys: map[ID]map[string]struct{}{}}
	var err error
	if f.r, err = Open(e, prefix); errors.Is(err, engine.ErrCorrupt) {
		f.r, f.damaged, err = None(prefix), true, nil
	}
	return f, err
}

// Add takes a new row of engine.Meta. It ignores rows that are not leases of this keyspace.
func (f *Filler) Add(key, value []byte) {
	prefix := f.r.prefix.Key([]byte(rowPrefix))
	if !bytes.HasPrefix(key, prefix) {
		return
	}
	if l, err := decodeRow(key[len(prefix):], value); err == nil {
		f.r.restore(l)
	} else {
		f.damaged = true
	}
}

// Move notes that a key has changed its lease; 0: no lease.
func (f *Filler) Move(key []byte, from, to ID) {
	delete(f.keys[from], string(key))
	if to == 0 {
		return
	}
	if f.keys[to] == nil {
		f.keys[to] = map[string]struct{}{}
	}
	f.keys[to][string(key)] = struct{}{}
}

// Registry returns the leases with their keys, or nil if the rows do not fit together.
func (f *Filler) Registry() *Registry {
	for id, keys := range f.keys {
		if e := f.r.leases[id]; e != nil {
			e.keys = keys
		} else if len(keys) > 0 {
			return nil
		}
	}
	if f.damaged {
		return nil
	}
	return f.r
}
