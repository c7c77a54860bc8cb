// Package lease manages the leases of one keyspace, like etcd's lessor: their rows in the engine, their
// attached keys and, on the leader only, their expiry timers.
//
// Leases and attached keys are replicated state. Package state calls Grant, Revoke, AttachKey, DetachKey
// and ApplyCheckpoint while applying entries, and these methods do not read the clock.
//
// Expiry timers are not replicated. On the leader, the Raft driver promotes the registry to primary, renews
// leases, polls for expired ones and proposes their revocation, passing the current time with each call. A
// lease is never reported as expired before its TTL has elapsed since the last renewal, or before its TTL
// (or its checkpoint; see checkpoint.go) plus the extension has elapsed since a promotion.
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

// Lease is the replicated state of a lease.
type Lease struct {
	ID         ID
	TTLSeconds int64
	// RemainingTTLSeconds is the lease's last checkpoint, or 0 if it has none. It is less than TTLSeconds.
	RemainingTTLSeconds int64
}

// leaseEntry is the registry's state for one lease. deadline, nextCheckAt, reportedExpired and heapIndex are valid
// only while its timer runs; see Registry.isTimerRunning.
type leaseEntry struct {
	Lease
	// grantSeq numbers the leases in the order in which they were granted or loaded since startup.
	grantSeq uint64
	// attachedKeys is nil until a key is attached.
	attachedKeys KeySet

	// deadline is when the lease expires.
	deadline time.Time
	// nextCheckAt is when PollExpired next checks whether the lease has expired. It starts as the deadline,
	// and a renewal does not update it. Once the lease has been reported as expired, it is the time to report
	// the lease again.
	nextCheckAt time.Time
	// reportedExpired is set once PollExpired has reported the lease as expired.
	reportedExpired bool
	// promotionCountAtTimerStart is the value that Registry.promotionCount had when the lease's expiry timer was
	// started. If the two differ, the timer was started in an earlier leadership term and is no longer valid.
	promotionCountAtTimerStart uint32
	// heapIndex is the index in Registry.expiryQueue, and listIndex the index in Registry.leaseList.
	heapIndex, listIndex int32
}

// ttl returns the lease's TTL as a time.Duration. The result cannot overflow, even with the extra time that
// Promote adds, because MaxTTLSeconds is several years below the maximum Duration.
func (e *leaseEntry) ttl() time.Duration {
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
	prefix   engine.KeyPrefix
	observer Observer

	mu         sync.RWMutex
	leasesByID map[ID]*leaseEntry
	// leaseList holds the same leases as leasesByID, in arbitrary order. Invariant: leaseList[i].listIndex ==
	// i.
	leaseList []*leaseEntry
	// grantCount counts the grants since startup.
	grantCount uint64

	// isPrimary is true between Promote and Demote.
	isPrimary bool
	// expiryQueue holds every lease whose timer is running.
	expiryQueue expiryQueue
	// pendingTimerCount is the number of leases whose expiry timers may still have to be started after
	// Promote. These leases are at the start of leaseList.
	pendingTimerCount int
	// leasesAwaitingTimer holds newly granted leases whose expiry timers have not started. Grant is part of
	// the deterministic state machine and must not read the clock, so a later call such as PollExpired starts
	// the timers.
	leasesAwaitingTimer map[ID]*leaseEntry
	// promotedAt is the time of the last Promote call.
	promotedAt time.Time
	// promotionTTLExtension is the extra time that the last Promote call gave to every lease.
	promotionTTLExtension time.Duration
	// promotionCount is the number of times that this registry has become the primary, which happens when the
	// member becomes leader.
	promotionCount uint32

	checkpoints checkpointState
}

// Each lease is one row in engine.MetaSpace:
//
//	key:   keyspace prefix (4 bytes, BE) | "lease/" | ID (8 bytes, BE)
//	value: version (1 byte: 1) | TTL in seconds (8 bytes, BE)
//	   or: version (1 byte: 2) | TTL in seconds (8 bytes, BE) | remaining TTL in seconds (8 bytes, BE)
//
// Version 2 is used only while the lease has a checkpoint, and requires feature level 10.
const (
	rowPrefix        = "lease/"
	rowFormatVersion = 1
	rowValueBytes    = 9

	checkpointRowFormatVersion = 2
	checkpointRowValueBytes    = 17
)

func rowKey(prefix engine.KeyPrefix, id ID) []byte {
	key := append(prefix.AppendTo(make([]byte, 0, 4+len(rowPrefix)+8)), rowPrefix...)
	return binary.BigEndian.AppendUint64(key, uint64(id))
}

// Open loads the leases of a keyspace. A key's lease ID is stored with the key in package mvcc, so the caller
// must call AttachKey for each leased key afterwards.
func Open(e engine.Engine, prefix engine.KeyPrefix) (*Registry, error) {
	r := NewEmptyRegistry(prefix)
	err := ForEachStoredLease(e, prefix, func(l Lease) error { r.addStoredLease(l); return nil })
	if err != nil {
		return nil, err
	}
	return r, nil
}

// addStoredLease adds a lease whose row is already stored.
func (r *Registry) addStoredLease(l Lease) {
	r.add(l)
}

func (r *Registry) add(l Lease) *leaseEntry {
	if e, exists := r.leasesByID[l.ID]; exists {
		e.Lease = l
		return e
	}
	r.grantCount++
	e := &leaseEntry{Lease: l, grantSeq: r.grantCount, listIndex: int32(len(r.leaseList))}
	r.leasesByID[l.ID] = e
	r.leaseList = append(r.leaseList, e)
	return e
}

// NewEmptyRegistry returns an empty registry without reading the engine.
func NewEmptyRegistry(prefix engine.KeyPrefix) *Registry {
	return &Registry{
		prefix: prefix, observer: noopObserver{}, leasesByID: make(map[ID]*leaseEntry), leasesAwaitingTimer: make(map[ID]*leaseEntry),
	}
}

// SetObserver sets the observer. It must be called before anything else uses the registry.
func (r *Registry) SetObserver(o Observer) { r.observer = o }

// ForEachStoredLease calls fn for every lease stored in r, in row order, until fn returns an error.
func ForEachStoredLease(r engine.Reader, prefix engine.KeyPrefix, fn func(Lease) error) error {
	from := prefix.NewKey([]byte(rowPrefix))
	err := r.Scan(engine.MetaSpace, from, engine.PrefixEnd(from), func(key, value []byte) (bool, error) {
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

// WriteToBatch adds the lease's row to b.
func (l Lease) WriteToBatch(b *engine.Batch, prefix engine.KeyPrefix) {
	value := append(make([]byte, 0, checkpointRowValueBytes), rowFormatVersion)
	value = binary.BigEndian.AppendUint64(value, uint64(l.TTLSeconds))
	if l.RemainingTTLSeconds != 0 {
		value[0] = checkpointRowFormatVersion
		value = binary.BigEndian.AppendUint64(value, uint64(l.RemainingTTLSeconds))
	}
	b.Put(engine.MetaSpace, rowKey(prefix, l.ID), value)
}

func decodeRow(id, value []byte) (Lease, error) {
	if len(id) != 8 {
		return Lease{}, fmt.Errorf("lease row has an ID of %d bytes instead of 8: %w", len(id), engine.ErrCorrupt)
	}
	hasCheckpoint := len(value) == checkpointRowValueBytes && value[0] == checkpointRowFormatVersion
	isPlainRow := len(value) == rowValueBytes && value[0] == rowFormatVersion
	if !hasCheckpoint && !isPlainRow {
		return Lease{}, fmt.Errorf("lease row %x is not valid in format version %d or %d: %w", id, rowFormatVersion,
			checkpointRowFormatVersion, engine.ErrCorrupt)
	}
	l := Lease{ID: ID(binary.BigEndian.Uint64(id)), TTLSeconds: int64(binary.BigEndian.Uint64(value[1:]))}
	if hasCheckpoint {
		if l = l.WithCheckpoint(int64(binary.BigEndian.Uint64(value[rowValueBytes:]))); l.RemainingTTLSeconds == 0 {
			return Lease{}, fmt.Errorf("lease row %x has a remaining TTL that is out of range: %w", id, engine.ErrCorrupt)
		}
	}
	return l, nil
}

// Grant adds a lease to the registry and its row to b. A TTL below one second is raised to one second. On
// error, b is unchanged.
func (r *Registry) Grant(b *engine.Batch, id ID, ttlSeconds int64) error {
	if id == 0 {
		return ErrNotFound
	}
	if ttlSeconds > MaxTTLSeconds {
		return ErrTTLTooLarge
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, ok := r.leasesByID[id]; ok {
		return ErrExists
	}
	e := r.add(Lease{ID: id, TTLSeconds: max(ttlSeconds, 1)})
	if r.isPrimary {
		r.leasesAwaitingTimer[id] = e
	}
	e.Lease.WriteToBatch(b, r.prefix)
	r.observer.Granted(e.TTLSeconds)
	return nil
}

// Put adds a lease of a replica's source, or replaces its TTL and clears its checkpoint. The TTL is clamped to
// the valid range. The registry must be promoted again before the lease can expire.
func (r *Registry) Put(b *engine.Batch, id ID, ttlSeconds int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.add(Lease{ID: id, TTLSeconds: min(max(ttlSeconds, 1), MaxTTLSeconds)}).Lease.WriteToBatch(b, r.prefix)
}

// Revoke removes a lease from the registry and adds the deletion of its row to b. It returns the attached
// keys, which the caller must delete.
func (r *Registry) Revoke(b *engine.Batch, id ID) (KeySet, error) {
	e := r.remove(id)
	if e == nil {
		return nil, ErrNotFound
	}
	b.Delete(engine.MetaSpace, rowKey(r.prefix, id))
	return e.attachedKeys, nil // no lock is needed, because other goroutines can no longer find the lease
}

// remove removes a lease from the registry and returns it, or nil if it does not exist.
func (r *Registry) remove(id ID) *leaseEntry {
	r.mu.Lock()
	defer r.mu.Unlock()
	e := r.leasesByID[id]
	if e == nil {
		return nil
	}
	delete(r.leasesByID, id)
	delete(r.leasesAwaitingTimer, id)
	last := len(r.leaseList) - 1
	r.leaseList[e.listIndex] = r.leaseList[last]
	r.leaseList[last].listIndex = e.listIndex
	r.leaseList[last] = nil
	r.leaseList = r.leaseList[:last]
	r.pendingTimerCount = min(r.pendingTimerCount, last)
	if r.isTimerRunning(e) {
		r.expiryQueue.remove(e)
	}
	r.observer.Revoked()
	return e
}

// AttachKey attaches a key to a lease.
func (r *Registry) AttachKey(id ID, key []byte) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	e, ok := r.leasesByID[id]
	if !ok {
		return ErrNotFound
	}
	if e.attachedKeys == nil {
		e.attachedKeys = make(KeySet, 1)
	}
	e.attachedKeys[string(key)] = struct{}{}
	return nil
}

// DetachKey detaches a key from a lease. It does nothing if the lease does not exist or the key is not
// attached.
func (r *Registry) DetachKey(id ID, key []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e, ok := r.leasesByID[id]; ok {
		delete(e.attachedKeys, string(key))
	}
}

// Lookup returns the lease with the given ID.
func (r *Registry) Lookup(id ID) (Lease, bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leasesByID[id]
	if !ok {
		return Lease{}, false
	}
	return e.Lease, true
}

// AttachedKeys returns the sorted keys attached to a lease. Keys attached or detached during the call may be missing.
func (r *Registry) AttachedKeys(id ID) [][]byte { return sortKeys(r.unsortedKeys(id)) }

func (r *Registry) unsortedKeys(id ID) (keys [][]byte) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leasesByID[id]
	if !ok {
		return nil
	}
	keys = make([][]byte, 0, len(e.attachedKeys))
	for k := range e.attachedKeys {
		keys = append(keys, []byte(k))
		if len(keys)%1000 == 0 { // release the lock briefly, so that waiting writers can proceed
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
	if e, ok := r.leasesByID[id]; ok {
		return len(e.attachedKeys)
	}
	return 0
}

// FindAttachedKey returns an arbitrary key of the lease for which match returns true.
func (r *Registry) FindAttachedKey(id ID, match func(key []byte) bool) (key []byte, found bool) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	e, ok := r.leasesByID[id]
	if !ok {
		return nil, false
	}
	visited := 0
	for k := range e.attachedKeys {
		if key = append(key[:0], k...); match(key) {
			return key, true
		}
		if visited++; visited%1000 == 0 { // release the lock briefly, so that waiting writers can proceed
			r.mu.RUnlock()
			r.mu.RLock()
		}
	}
	return nil, false
}

// ListIDs returns the IDs of all leases in ascending order.
func (r *Registry) ListIDs() []ID {
	r.mu.RLock()
	defer r.mu.RUnlock()
	ids := make([]ID, 0, len(r.leasesByID))
	for id := range r.leasesByID {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return ids
}

// Len returns the number of leases.
func (r *Registry) Len() int {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return len(r.leasesByID)
}

// KeySet is the set of keys attached to a lease.
type KeySet map[string]struct{}

// Len returns the number of keys.
func (k KeySet) Len() int { return len(k) }

// Sorted returns the keys in order.
func (k KeySet) Sorted() [][]byte {
	keys := make([][]byte, 0, len(k))
	for key := range k {
		keys = append(keys, []byte(key))
	}
	return sortKeys(keys)
}

func sortKeys(keys [][]byte) [][]byte {
	slices.SortFunc(keys, bytes.Compare)
	return keys
}
