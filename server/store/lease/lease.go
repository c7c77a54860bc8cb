// Package lease owns the granted leases of one keyspace: their rows in the engine,
// the keys attached to them, and, on the leader only, their clocks.
//
// Leases and attached keys are part of the replicated state: package state calls Grant,
// Revoke, Attach and Detach while it applies, and they read no clock. The clocks are not
// replicated. On the leader, package host promotes the registry, renews leases, asks for
// expired ones and proposes their revocation. It passes the time with each call. A lease
// is never reported as expired before its TTL has passed since the last renewal, and
// after a promotion not before its TTL and the extension have. All methods may run
// concurrently, but one goroutine makes the calls that apply.
package lease

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"metastore.io/metastore/server/store/engine"
)

// ID names a lease. 0 is no lease.
type ID int64

// MaxTTLSeconds is the longest TTL, as etcd has it.
const MaxTTLSeconds = 9_000_000_000

// Errors of this package, with the same texts as in etcd.
var (
	ErrNotFound    = errors.New("lease not found")
	ErrExists      = errors.New("lease already exists")
	ErrTTLTooLarge = errors.New("too large lease TTL")
	ErrNotPrimary  = errors.New("not a primary lessor")
)

// ErrExpired means that a lease has expired, and that it and its keys are there until it is revoked.
var ErrExpired = errors.New("lease expired")

// Lease is a granted lease.
type Lease struct {
	ID         ID
	TTLSeconds int64
}

// entry is a granted lease. deadline, checkAt, reported and heapIndex are valid only while its
// clock runs, see Registry.runs.
type entry struct {
	Lease
	// order is the number of the grant since the start.
	order uint64
	// keys is nil until a key is attached.
	keys Keys

	// deadline is when the lease expires.
	deadline time.Time
	// checkAt is when Expired looks at the lease. That is the deadline, or an earlier
	// one if the lease was renewed since, or the time of the next report if it was
	// reported already.
	checkAt time.Time
	// reported is set once Expired has reported the lease.
	reported bool
	// promotion is the number of the promotion after which the clock was started.
	promotion uint32
	// heapIndex is the index in Registry.queue, and listIndex the index in Registry.list.
	heapIndex, listIndex int32
}

// ttl returns the TTL. A Duration has room for MaxTTLSeconds and an extension of some
// years.
func (e *entry) ttl() time.Duration {
	return time.Duration(min(e.TTLSeconds, MaxTTLSeconds)) * time.Second
}

// Observer is told what happens to leases. Its methods run concurrently, under
// the registry's lock.
type Observer interface {
	Granted(ttlSeconds int64)
	Revoked()
	Renewed()
}

type unobserved struct{}

func (unobserved) Granted(int64) {}
func (unobserved) Revoked()      {}
func (unobserved) Renewed()      {}

// Registry holds the leases of one keyspace.
type Registry struct {
	prefix   engine.Prefix
	observer Observer

	mu     sync.RWMutex
	leases map[ID]*entry
	// list has the same leases as the map, in any order.
	// Invariant: list[i].listIndex == i.
	list []*entry
	// granted is the number of grants since the start.
	granted uint64

	// primary is true between Promote and Demote.
	primary bool
	// queue holds every lease whose clock runs.
	queue deadlines
	// waiting is how many leases at the beginning of list may have a clock that has not started
	// since Promote.
	waiting int
	// unstarted are the leases that were granted while primary and whose clock has not
	// started: Grant reads no clock, so the next call that is given the time starts it.
	unstarted map[ID]*entry
	// promoted is the time of Promote, and extension its argument. promotions counts its calls.
	promoted   time.Time
	extension  time.Duration
	promotions uint32
}

// Row format in engine.Meta: one row a lease.
//
//	key:   keyspace's prefix (4 bytes, BE) | "lease/" | ID (8 bytes, BE)
//	value: version (1 byte: 1) | TTL in seconds (8 bytes, BE)
const (
	rowPrefix  = "lease/"
	rowVersion = 1
	rowBytes   = 9
)

func rowKey(prefix engine.Prefix, id ID) []byte {
	key := append(prefix.Append(make([]byte, 0, 4+len(rowPrefix)+8)), rowPrefix...)
	return binary.BigEndian.AppendUint64(key, uint64(id))
}

// Open reads the granted leases. It does not read the attached keys, which are stored
// with the keys in mvcc: the caller attaches them.
func Open(e engine.Engine, prefix engine.Prefix) (*Registry, error) {
	r := None(prefix)
	err := Scan(e, prefix, func(l Lease) error { r.restore(l); return nil })
	if err != nil {
		return nil, err
	}
	return r, nil
}

// restore adds a lease whose row is stored.
func (r *Registry) restore(l Lease) {
	r.add(l)
}

func (r *Registry) add(l Lease) *entry {
	if e, there := r.leases[l.ID]; there {
		e.Lease = l
		return e
	}
	r.granted++
	e := &entry{Lease: l, order: r.granted, listIndex: int32(len(r.list))}
	r.leases[l.ID] = e
	r.list = append(r.list, e)
	return e
}

// None returns an empty registry, without reading the engine's rows.
func None(prefix engine.Prefix) *Registry {
	return &Registry{prefix: prefix, observer: unobserved{}, leases: make(map[ID]*entry), unstarted: make(map[ID]*entry)}
}

// Observe sets the observer. It must be called before anything else uses the registry.
func (r *Registry) Observe(o Observer) { r.observer = o }

// Scan calls fn for every granted lease that r holds, in the order of the rows, until fn
// returns an error.
func Scan(r engine.Reader, prefix engine.Prefix, fn func(Lease) error) error {
	from := prefix.Key([]byte(rowPrefix))
	err := r.Scan(engine.Meta, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
		l, err := decodeRow(key[len(from):], value)
		if err == nil {
			err = fn(l)
		}
		return err == nil, err
	})
	if err != nil {
		return fmt.Errorf("read leases: %w", err)
	}
	return nil
}

// Stage stages the row of a granted lease.
func (l Lease) Stage(b *engine.Batch, prefix engine.Prefix) {
	value := make([]byte, 1, rowBytes)
	value[0] = rowVersion
	b.Put(engine.Meta, rowKey(prefix, l.ID), binary.BigEndian.AppendUint64(value, uint64(l.TTLSeconds)))
}

func decodeRow(id, value []byte) (Lease, error) {
	if len(id) != 8 {
		return Lease{}, fmt.Errorf("lease row with an ID of %d bytes: %w", len(id), engine.ErrCorrupt)
	}
	if len(value) != rowBytes || value[0] != rowVersion {
		return Lease{}, fmt.Errorf("lease row %x is not of format %d: %w", id, rowVersion, engine.ErrCorrupt)
	}
	return Lease{
		ID:         ID(binary.BigEndian.Uint64(id)),
		TTLSeconds: int64(binary.BigEndian.Uint64(value[1:])),
	}, nil
}

// Grant adds a lease and stages its row. A TTL below one second counts as one.
// On an error nothing is staged.
func (r *Registry) Grant(b *engine.Batch, id ID, ttlSeconds int64) error {
	if id == 0 {
		return ErrNotFound
	}
	if ttlSeconds > MaxTTLSeconds {
		return ErrTTLTooLarge
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.leases[id]; ok {
		return ErrExists
	}
	e := r.add(Lease{ID: id, TTLSeconds: max(ttlSeconds, 1)})
	if r.primary {
		r.unstarted[id] = e
	}
	e.Lease.Stage(b, r.prefix)
	r.observer.Granted(e.TTLSeconds)
	return nil
}

// Revoke removes a lease and stages the removal. It returns the attached keys, and the caller
// has to delete them.
func (r *Registry) Revoke(b *engine.Batch, id ID) (Keys, error) {
	e := r.remove(id)
	if e == nil {
		return nil, ErrNotFound
	}
	b.Delete(engine.Meta, rowKey(r.prefix, id))
	return e.keys, nil // nobody else has the lease now
}

// remove returns nil if there is no such lease.
func (r *Registry) remove(id ID) *entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.leases[id]
	if e == nil {
		return nil
	}
	delete(r.leases, id)
	delete(r.unstarted, id)
	last := len(r.list) - 1
	r.list[e.listIndex], r.list[last].listIndex = r.list[last], e.listIndex
	r.list[last] = nil
	r.list, r.waiting = r.list[:last], min(r.waiting, last)
	if r.runs(e) {
		r.queue.remove(e)
	}
	r.observer.Revoked()
	return e
}

// Attach binds a key to a lease.
func (r *Registry) Attach(id ID, key []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, ok := r.leases[id]
	if !ok {
		return ErrNotFound
	}
	if e.keys == nil {
		e.keys = make(Keys, 1)
	}
	e.keys[string(key)] = struct{}{}
	return nil
}

// Detach unbinds a key. Neither the binding nor the lease has to exist.
func (r *Registry) Detach(id ID, key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, ok := r.leases[id]; ok {
		delete(e.keys, string(key))
	}
}

// Lookup finds a granted lease.
func (r *Registry) Lookup(id ID) (Lease, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leases[id]
	if !ok {
		return Lease{}, false
	}
	return e.Lease, true
}

// Keys are the keys attached to a lease, sorted. Keys that are attached or detached during the
// call may be missing.
func (r *Registry) Keys(id ID) [][]byte { return sorted(r.keysOf(id)) }

func (r *Registry) keysOf(id ID) (keys [][]byte) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leases[id]
	if !ok {
		return nil
	}
	keys = make([][]byte, 0, len(e.keys))
	for k := range e.keys {
		keys = append(keys, []byte(k))
		if len(keys)%1000 == 0 { // others need the registry, too
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	return keys
}

// KeyCount is how many keys are attached to a lease.
func (r *Registry) KeyCount(id ID) int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if e, ok := r.leases[id]; ok {
		return len(e.keys)
	}
	return 0
}

// Find returns any key of a lease for which is returns true.
func (r *Registry) Find(id ID, is func(key []byte) bool) (key []byte, found bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leases[id]
	if !ok {
		return nil, false
	}
	looked := 0
	for k := range e.keys {
		if key = append(key[:0], k...); is(key) {
			return key, true
		}
		if looked++; looked%1000 == 0 { // others need the registry, too
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	return nil, false
}

// List names all leases, ascending.
func (r *Registry) List() []ID {
	r.mu.RLock()
	defer r.mu.RUnlock()
	ids := make([]ID, 0, len(r.leases))
	for id := range r.leases {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// Len is the number of leases.
func (r *Registry) Len() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.leases)
}

// Keys are the keys of a lease.
type Keys map[string]struct{}

// Len is the number of keys.
func (k Keys) Len() int { return len(k) }

// Sorted returns the keys in order.
func (k Keys) Sorted() [][]byte {
	keys := make([][]byte, 0, len(k))
	for key := range k {
		keys = append(keys, []byte(key))
	}
	return sorted(keys)
}

func sorted(keys [][]byte) [][]byte {
	slices.SortFunc(keys, bytes.Compare)
	return keys
}
