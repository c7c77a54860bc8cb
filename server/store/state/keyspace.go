package state

import (
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// KeyspaceID names a keyspace, and is the prefix of its rows. No ID is ever used again.
type KeyspaceID uint32

// DefaultKeyspace is the keyspace that every group has from the start. Its rows have the
// prefix of the group.
const DefaultKeyspace KeyspaceID = 0

// Keyspace is one virtual store of a group: keys with their revisions, leases, users and
// roles, and alarms of its own. The members and the log are the group's. All methods may run
// concurrently with Apply, and see published state.
type Keyspace struct {
	*shared
	id KeyspaceID
	// prefix is the prefix of its rows.
	prefix engine.Prefix
	kv     *mvcc.Store
	leases *lease.Registry
	// leaseCallers has the last callers who have used a lease with many keys. It belongs to the
	// goroutine that applies.
	leaseCallers map[lease.ID][]leaseCaller
	tokens       *auth.Tokens
	// own is replaced when a batch changes it, before the applied index is published.
	own  atomic.Pointer[own]
	info atomic.Pointer[KeyspaceInfo]
	// gone is set once the keyspace was deleted.
	gone atomic.Bool
	// held keeps compactions from removing rows, see Hold.
	held atomic.Int32
	// keepers make compactions wait for a short time, see KeepChanges.
	keepers keepers
	// countedBytes is this keyspace's part of shared.keyspaceBytes. Owned by the
	// goroutine of Apply.
	countedBytes int64
	// applierAt is the index of its applier in step.others, if the batch has commands for it.
	// isUnsettled says that it is in Machine.unsettled. Both belong to the goroutine of Apply,
	// too.
	applierAt   int
	isUnsettled bool
	// retiredAt is the index of the command that has retired it here; 0: none since the start. It
	// belongs to the goroutine of Apply until readers find the keyspace retired.
	retiredAt uint64
	// backAt is the index of the command that has brought it back; 0: none since the start. It never
	// changes.
	backAt uint64
}

// own has the users and the alarms of a keyspace. Immutable.
type own struct {
	auth   *auth.State
	alarms alarms
}

// shared is what all keyspaces of a group have in common.
type shared struct {
	engine engine.Engine
	group  GroupID
	// home is Options.Home.
	home func() *Machine

	// published is replaced after each batch, when the engine and mvcc show it:
	// whoever sees an applied index sees its effects.
	published atomic.Pointer[published]
	// full says that the default keyspace has the NOSPACE alarm.
	full atomic.Bool
	// memory is for the batches of all keyspaces but the default one.
	memory mvcc.Memory
	// keyspaceBytes is the length of the rows of all keyspaces but the default one.
	keyspaceBytes atomic.Int64
}

// published is the state beside the keyspaces that readers see. Immutable.
type published struct {
	index, term uint64
	cluster     *cluster
}

// openKeyspace reads the users of a keyspace, and also its leases if leases is nil. s has its
// other rows, and kv its keys.
func openKeyspace(o Options, g *shared, id KeyspaceID, s *stored, kv *mvcc.Store, leases *lease.Registry) (*Keyspace, error) {
	k := &Keyspace{shared: g, id: id, prefix: prefixOf(g.group, id), kv: kv, leases: leases}
	var err error
	if leases == nil {
		if k.leases, err = openLeases(g.engine, k.prefix, kv); err != nil {
			return nil, err
		}
	}
	leases = k.leases
	kv.OnDetach(func(id int64, key []byte) { leases.Detach(lease.ID(id), key) })
	if o.Leases != nil {
		k.leases.Observe(o.Leases)
	}
	users, err := auth.Open(g.engine, k.prefix)
	if err != nil {
		return nil, fmt.Errorf("open users: %w", err)
	}
	k.setOwn(&own{auth: users, alarms: s.alarms})
	return k, nil
}

func (k *Keyspace) setOwn(o *own) {
	k.own.Store(o)
	if k.id == DefaultKeyspace {
		k.full.Store(o.alarms.has(pb.AlarmType_NOSPACE))
	}
}

// prefixOf is the prefix of a keyspace's rows.
func prefixOf(g GroupID, id KeyspaceID) engine.Prefix {
	if id == DefaultKeyspace {
		return g.Prefix()
	}
	return engine.Prefix(id)
}

// openLeases reads the leases, and tells them which keys they hold. A key is put and its lease
// checked in one batch, so that a key without its lease means damaged data.
func openLeases(e engine.Engine, prefix engine.Prefix, kv *mvcc.Store) (*lease.Registry, error) {
	leases, err := lease.Open(e, prefix)
	if err != nil {
		return nil, fmt.Errorf("open leases: %w", err)
	}
	kv.AttachedKeys(func(id int64, key []byte) {
		if aerr := leases.Attach(lease.ID(id), key); aerr != nil && err == nil {
			err = fmt.Errorf("key %q is attached to lease %x: %w: %w", key, id, aerr, engine.ErrCorrupt)
		}
	})
	return leases, err
}

// ID is DefaultKeyspace, or the ID in Info.
func (k *Keyspace) ID() KeyspaceID { return k.id }

// Gone tells whether the keyspace was deleted. Its rows may be missing then.
func (k *Keyspace) Gone() bool { return k.gone.Load() }

// Remains stands in for a deleted keyspace, for callers that do not know yet that it was deleted.
// It has the users, but no keys and no leases.
func (k *Keyspace) Remains() *Keyspace {
	r := &Keyspace{shared: k.shared, id: k.id, prefix: k.prefix, kv: k.kv.Emptied(), leases: lease.None(k.prefix), tokens: k.tokens}
	r.own.Store(k.own.Load())
	r.info.Store(k.Info())
	r.gone.Store(true)
	return r
}

// KV is the store of keys.
func (k *Keyspace) KV() *mvcc.Store { return k.kv }

// Leases is the registry of leases. LeaseKeys tells their keys.
func (k *Keyspace) Leases() *lease.Registry { return k.leases }

// Auth has the current users and roles.
func (k *Keyspace) Auth() *auth.State { return k.own.Load().auth }

// Tokens are this member's simple tokens.
func (k *Keyspace) Tokens() *auth.Tokens { return k.tokens }

// Alarms lists all alarms that are on.
func (k *Keyspace) Alarms() []*pb.AlarmMember { return k.own.Load().alarms.list(pb.AlarmType_NONE) }

// Size tells what the engine holds, and for any keyspace but the default one only the length
// of its own rows.
func (k *Keyspace) Size() engine.Size {
	if k.id != DefaultKeyspace {
		n := k.kv.RowBytes()
		return engine.Size{TotalBytes: n, UsedBytes: n}
	}
	return k.engine.Size(k.rowBytes())
}

// rowBytes is the length of all rows of the engine. k is the default keyspace.
func (k *Keyspace) rowBytes() int64 { return k.kv.RowBytes() + k.keyspaceBytes.Load() }
