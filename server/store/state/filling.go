package state

import (
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// filling is a keyspace that is being filled. It notes the keys and leases of each command, so
// that the command that opens the keyspace need not read all of them.
type filling struct {
	*mvcc.Filler
	leases *lease.Filler
}

func newFilling(e engine.Engine, prefix engine.Prefix, m *mvcc.Memory) (*filling, error) {
	keys, err := mvcc.NewFiller(e, prefix, m)
	if err != nil {
		return nil, err
	}
	leases, err := lease.NewFiller(e, prefix)
	if err != nil {
		return nil, err
	}
	f := &filling{keys, leases}
	keys.AttachedKeys(func(lease int64, key []byte) { f.moveLease(key, 0, lease) })
	return f, nil
}

func (f *filling) moveLease(key []byte, from, to int64) {
	f.leases.Move(key, lease.ID(from), lease.ID(to))
}
