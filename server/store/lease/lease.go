// Package lease manages the leases of one keyspace, like etcd's lessor: their rows in the engine, their
// attached keys and, on the leader only, their expiry timers.
//
// Leases and attached keys are replicated state. Package state calls Grant, Revoke, AttachKey and DetachKey
// while applying entries, and these methods do not read the clock.
//
// Expiry timers are not replicated. On the leader, the Raft driver promotes the registry to primary, renews
// leases, polls for expired ones and proposes their revocation, passing the current time with each call. A
// lease is never reported as expired before its TTL has elapsed since the last renewal, or before its TTL
// plus the extension has elapsed since a promotion.
//
// All methods are safe for concurrent use, but only the apply goroutine may call those that change replicated
// state.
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

// ID identifies a lease. 0 means no lease.
type ID int64

// MaxTTLSeconds is the maximum lease TTL, the same as in etcd.
const MaxTTLSeconds = 9_000_000_000

// These errors have the same texts as in etcd.
var (
	ErrNotFound    = errors.New("lease not found")
	ErrExists      = errors.New("lease already exists")
	ErrTTLTooLarge = errors.New("too large lease TTL")
	ErrNotPrimary  = errors.New("not a primary lessor")
)

// ErrExpired means that a lease has expired but has not been revoked yet, so it and its keys still exist.
var ErrExpired = errors.New("lease expired")

// Lease is a granted lease.
type Lease struct {
	ID         ID
	TTLSeconds int64
}

// entry is the registry's state for one lease. deadline, checkAt, reportedExpired and heapIndex are valid
// only while its timer runs; see Registry.isTimerRunning.
type entry struct {
	Lease
	// order is the sequence number of the grant since startup.
	order uint64
	// keys is nil until a key is attached.
	keys Keys

	// deadline is when the lease expires.
	deadline time.Time
	// checkAt is when PollExpired next examines the lease: the deadline, an earlier deadline if the lease has
	// been renewed since, or the retry time if it has already been reported.
	checkAt time.Time
	// reported is set once PollExpired has reported the lease.
	reported bool
	// promotion is the value of Registry.promotionCount when the timer was started.
	promotion uint32
	// heapIndex is the index in Registry.expiryQueue, and listIndex the index in Registry.leaseList.
	heapIndex, listIndex int32
}

// ttl returns the TTL as a Duration, which can hold MaxTTLSeconds plus an extension of several years.
func (e *entry) ttl() time.Duration {
	return time.Duration(min(e.TTLSeconds, MaxTTLSeconds)) * time.Second
}

// Observer is notified of lease events. Its methods are called with the registry's lock held, and may run
// concurrently if several registries share it.
type Observer interface {
	Granted(ttlSeconds int64)
	Revoked()
	Renewed()
}

type noopObserver struct{}

func (noopObserver) Granted(int64) {}
func (noopObserver) Revoked()      {}
func (noopObserver) Renewed()      {}

// Registry holds the leases of one keyspace.
type Registry struct {
	prefix   engine.Prefix
	observer Observer

	mu     sync.RWMutex
	leases map[ID]*entry
	// list holds the same leases as the map, in arbitrary order. Invariant: leaseList[i].listIndex == i.
	list []*entry
	// granted counts the grants since startup.
	granted uint64

	// primary is true between Promote and Demote.
	primary bool
	// queue holds every lease whose timer is running.
	queue expiryQueue
	// pendingTimers is the number of leases at the start of leaseList whose timers may not have started since
	// Promote.
	pendingTimers int
	// unstarted holds leases granted on the primary whose timers have not started. Grant does not read the
	// clock, so the next call that receives the time starts them.
	unstarted map[ID]*entry
	// promotedAt and promotionTTLExtension are the arguments of the last Promote call, and promotionCount
	// counts the calls.
	promotedAt time.Time
	extension  time.Duration
	promotions uint32
}

// Each lease is one row in engine.Meta:
//
//	key:   keyspace prefix (4 bytes, BE) | "lease/" | ID (8 bytes, BE)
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

// Open loads the leases of a keyspace. Attachments are stored with the keys in mvcc, so the caller must
// attach the keys afterwards.
func Open(e engine.Engine, prefix engine.Prefix) (*Registry, error) {
	r := NewEmpty(prefix)
	err := Scan(e, prefix, func(l Lease) error { r.restore(l); return nil })
	if err != nil {
		return nil, err
	}
	return r, nil
}

// restore adds a lease whose row is already stored.
func (r *Registry) restore(l Lease) {
	r.add(l)
}

func (r *Registry) add(l Lease) *entry {
	if e, exists := r.leases[l.ID]; exists {
		e.Lease = l
		return e
	}
	r.granted++
	e := &entry{Lease: l, order: r.granted, listIndex: int32(len(r.list))}
	r.leases[l.ID] = e
	r.list = append(r.list, e)
	return e
}

// NewEmpty returns an empty registry without reading the engine.
func NewEmpty(prefix engine.Prefix) *Registry {
	return &Registry{prefix: prefix, observer: noopObserver{}, leases: make(map[ID]*entry), unstarted: make(map[ID]*entry)}
}

// SetObserver sets the observer. It must be called before anything else uses the registry.
func (r *Registry) SetObserver(o Observer) { r.observer = o }

// Scan calls fn for every lease stored in r, in row order, until fn returns an error.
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

// Stage adds the lease's row to b.
func (l Lease) Stage(b *engine.Batch, prefix engine.Prefix) {
	value := make([]byte, 1, rowBytes)
	value[0] = rowVersion
	b.Put(engine.Meta, rowKey(prefix, l.ID), binary.BigEndian.AppendUint64(value, uint64(l.TTLSeconds)))
}

func decodeRow(id, value []byte) (Lease, error) {
	if len(id) != 8 {
		return Lease{}, fmt.Errorf("lease row has an ID of %d bytes instead of 8: %w", len(id), engine.ErrCorrupt)
	}
	if len(value) != rowBytes || value[0] != rowVersion {
		return Lease{}, fmt.Errorf("lease row %x is not valid in format version %d: %w", id, rowVersion, engine.ErrCorrupt)
	}
	return Lease{
		ID:         ID(binary.BigEndian.Uint64(id)),
		TTLSeconds: int64(binary.BigEndian.Uint64(value[1:])),
	}, nil
}

// Grant adds a lease and stages its row. A TTL below one second is raised to one second. On error, nothing is
// staged.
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

// Revoke removes a lease and stages the deletion of its row. It returns the attached keys, which the caller
// must delete.
func (r *Registry) Revoke(b *engine.Batch, id ID) (Keys, error) {
	e := r.remove(id)
	if e == nil {
		return nil, ErrNotFound
	}
	b.Delete(engine.Meta, rowKey(r.prefix, id))
	return e.keys, nil // safe without the lock: the entry is no longer reachable
}

// remove removes a lease from the registry and returns it, or nil if it does not exist.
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
	r.list, r.pendingTimers = r.list[:last], min(r.pendingTimers, last)
	if r.timerRunning(e) {
		r.queue.remove(e)
	}
	r.observer.Revoked()
	return e
}

// AttachKey attaches a key to a lease.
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

// DetachKey detaches a key from a lease. It does nothing if the lease does not exist or the key is not
// attached.
func (r *Registry) Detach(id ID, key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, ok := r.leases[id]; ok {
		delete(e.keys, string(key))
	}
}

// Lookup returns the lease with the given ID.
func (r *Registry) Lookup(id ID) (Lease, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leases[id]
	if !ok {
		return Lease{}, false
	}
	return e.Lease, true
}

// Keys returns the sorted keys attached to a lease. Keys attached or detached during the call may be missing.
func (r *Registry) Keys(id ID) [][]byte { return sorted(r.unsortedKeys(id)) }

func (r *Registry) unsortedKeys(id ID) (keys [][]byte) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leases[id]
	if !ok {
		return nil
	}
	keys = make([][]byte, 0, len(e.keys))
	for k := range e.keys {
		keys = append(keys, []byte(k))
		if len(keys)%1000 == 0 { // yield the lock to waiting writers
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	return keys
}

// KeyCount returns the number of keys attached to a lease.
func (r *Registry) KeyCount(id ID) int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	if e, ok := r.leases[id]; ok {
		return len(e.keys)
	}
	return 0
}

// Find returns an arbitrary key of the lease for which match returns true.
func (r *Registry) Find(id ID, match func(key []byte) bool) (key []byte, found bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leases[id]
	if !ok {
		return nil, false
	}
	visited := 0
	for k := range e.keys {
		if key = append(key[:0], k...); match(key) {
			return key, true
		}
		if visited++; visited%1000 == 0 { // yield the lock to waiting writers
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	return nil, false
}

// List returns the IDs of all leases in ascending order.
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

// Len returns the number of leases.
func (r *Registry) Len() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.leases)
}

// Keys is the set of keys attached to a lease.
type Keys map[string]struct{}

// Len returns the number of keys.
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
