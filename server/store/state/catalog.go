package state

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"metastore.io/metastore/server/store/engine"
)

// KeyspaceInfo is a keyspace's entry in the catalog, the replicated list of keyspaces. Use Stage instead of
// interpreting Importing, ReplacesID, FrozenForTargetID and DeletedAtUnixMillis.
type KeyspaceInfo struct {
	ID   KeyspaceID
	Name string
	// Importing is set while an import is writing to the keyspace. Client requests are rejected until the
	// import finishes.
	Importing bool
	// Group is the Raft group that stores the keyspace's data. 0 means the same group that stores this
	// catalog entry.
	Group GroupID
	// ReplacesID is the ID of the keyspace that this one will replace when a keyspace move or in-place
	// restore completes (see move.go). In a keyspace that has already been replaced, it equals the keyspace's
	// own ID. Otherwise it is 0.
	ReplacesID KeyspaceID
	// OriginalID is the ID that the keyspace had before its first move to another Raft group, or 0 if it
	// never moved.
	OriginalID KeyspaceID
	// RaftTermOffset is added to the Raft term in responses, so that clients never see the term decrease
	// after the keyspace has moved to another Raft group.
	RaftTermOffset uint64
	// FrozenForTargetID is nonzero while the keyspace is frozen and rejects all writes. During a move, it is
	// the ID of the target keyspace. Before a deletion, it is the keyspace's own ID.
	FrozenForTargetID KeyspaceID
	Settings          KeyspaceSettings
	// DeletedAtUnixMillis is the time of the soft deletion in Unix milliseconds, or 0 if the keyspace is not deleted.
	// It requires FeatureLevelSoftDelete.
	DeletedAtUnixMillis int64
}

// The catalog is stored in these rows, whose keys follow catalogRowPrefix:
//
//	"last"                 the last allocated ID (8 B)
//	"info/" | ID (8 B)     flags (1 B) | name | quota (8 B) | requests (8 B) | watchers (8 B) | client CA
//	"gone/" | ID (8 B)     empty: the keyspace is deleted, but not all of its rows are purged
//	"displaced"            Machine.MinPlacementIndex (8 B)
//	"former/" | ID (8 B)   revision (8 B) | applied index of the deletion (8 B) | name
//
// Bit 0 of the flags is Importing. Each higher bit announces an optional field after the client CA, in this
// order:
//
//	1  Group (4 B)
//	2  ReplacesID (4 B)
//	3  OriginalID (4 B) and RaftTermOffset (8 B)
//	4  FrozenForTargetID (4 B)
//	5  HistoryRetentionSeconds (8 B), requires FeatureLevelHostedControlPlanes
//	6  DeletedAtUnixMillis (8 B), requires FeatureLevelSoftDelete
//	7  extended flags (uvarint), requires FeatureLevelExtendedSettings
//
// Each bit of the extended flags announces an optional field after them. A new bit requires a new feature level.
//
//	0  QuotaProtection (8 B)
const (
	lastKeyspaceIDRowName = catalogRowPrefix + "last"
	keyspaceInfoRowPrefix = catalogRowPrefix + "info/"
	pendingPurgeRowPrefix = catalogRowPrefix + "gone/"
	// Rows under deletedNameRowPrefix record the names of deleted keyspaces. They require
	// FeatureLevelHostedControlPlanes.
	deletedNameRowPrefix  = catalogRowPrefix + deletedNameRowSegment
	deletedNameRowSegment = "former/"
	// minPlacementIndexRowName names the row that stores Machine.MinPlacementIndex. FirstGroup has no such
	// row.
	minPlacementIndexRowName = catalogRowPrefix + "displaced"

	keyspaceFlagImporting         = 1
	keyspaceFlagHasGroup          = 2
	keyspaceFlagHasReplacesID     = 4
	keyspaceFlagHasOriginalID     = 8
	keyspaceFlagFrozen            = 16
	keyspaceFlagHasHistorySeconds = 32
	keyspaceFlagSoftDeleted       = 64
	keyspaceFlagHasExtendedFlags  = 128

	extendedFlagHasQuotaProtection = 1
)

func putKeyspaceInfo(b *engine.Batch, prefix engine.KeyPrefix, i *KeyspaceInfo) {
	b.Put(engine.MetaSpace, rowKey(prefix, keyspaceInfoRowPrefix, uint64(i.ID)), appendKeyspaceInfo([]byte{rowFormatVersion}, i))
}

// appendKeyspaceInfo appends the encoding of a catalog entry.
func appendKeyspaceInfo(b []byte, i *KeyspaceInfo) []byte {
	at := len(b)
	b = appendSettings(appendString(append(b, 0), i.Name), i.Settings)
	if i.Importing {
		b[at] |= keyspaceFlagImporting
	}
	if i.Group != 0 {
		b[at] |= keyspaceFlagHasGroup
		b = appendUint32ID(b, i.Group)
	}
	if i.ReplacesID != 0 {
		b[at] |= keyspaceFlagHasReplacesID
		b = appendUint32ID(b, i.ReplacesID)
	}
	if i.OriginalID != 0 {
		b[at] |= keyspaceFlagHasOriginalID
		b = binary.BigEndian.AppendUint64(appendUint32ID(b, i.OriginalID), i.RaftTermOffset)
	}
	if i.FrozenForTargetID != 0 {
		b[at] |= keyspaceFlagFrozen
		b = appendUint32ID(b, i.FrozenForTargetID)
	}
	if i.Settings.HistoryRetentionSeconds != 0 {
		b[at] |= keyspaceFlagHasHistorySeconds
		b = binary.BigEndian.AppendUint64(b, uint64(i.Settings.HistoryRetentionSeconds))
	}
	if i.DeletedAtUnixMillis != 0 {
		b[at] |= keyspaceFlagSoftDeleted
		b = binary.BigEndian.AppendUint64(b, uint64(i.DeletedAtUnixMillis))
	}
	if i.Settings.QuotaProtection != 0 {
		b[at] |= keyspaceFlagHasExtendedFlags
		b = binary.AppendUvarint(b, extendedFlagHasQuotaProtection)
		b = binary.BigEndian.AppendUint64(b, uint64(i.Settings.QuotaProtection))
	}
	return b
}

func (d *decoder) readKeyspaceInfo(i *KeyspaceInfo) {
	flags := d.readByte()
	i.Importing = flags&keyspaceFlagImporting != 0
	i.Name = string(d.readBytes())
	i.Settings = d.readKeyspaceSettings()
	if flags&keyspaceFlagHasGroup != 0 {
		i.Group = GroupID(d.readUint32())
	}
	if flags&keyspaceFlagHasReplacesID != 0 {
		i.ReplacesID = KeyspaceID(d.readUint32())
	}
	if flags&keyspaceFlagHasOriginalID != 0 {
		i.OriginalID = KeyspaceID(d.readUint32())
		i.RaftTermOffset = d.readUint64()
	}
	if flags&keyspaceFlagFrozen != 0 {
		i.FrozenForTargetID = KeyspaceID(d.readUint32())
	}
	if flags&keyspaceFlagHasHistorySeconds != 0 {
		i.Settings.HistoryRetentionSeconds = int64(d.readUint64())
	}
	if flags&keyspaceFlagSoftDeleted != 0 {
		i.DeletedAtUnixMillis = int64(d.readUint64())
	}
	if flags&keyspaceFlagHasExtendedFlags != 0 {
		if extended := d.readUvarint(); extended != extendedFlagHasQuotaProtection {
			d.setError("unknown extended keyspace flags %#x", extended)
		}
		i.Settings.QuotaProtection = int64(d.readUint64())
	}
}

func putLastKeyspaceID(b *engine.Batch, prefix engine.KeyPrefix, id KeyspaceID) {
	b.Put(engine.MetaSpace, rowKey(prefix, lastKeyspaceIDRowName), binary.BigEndian.AppendUint64([]byte{rowFormatVersion}, uint64(id)))
}

// catalogRows is the catalog as loaded from the engine.
type catalogRows struct {
	lastKeyspaceID     KeyspaceID
	keyspaceInfos      []KeyspaceInfo
	keyspaceIDsToPurge []KeyspaceID
	// deletedByName records the names of deleted keyspaces.
	deletedByName deletedKeyspacesByName
	// minPlacementIndex is the lowest index of the first Raft group that a keyspace placement command may
	// carry; see Machine.MinPlacementIndex.
	minPlacementIndex uint64
}

// decodeRow decodes one catalog row into c. name is the part of the row's key after catalogRowPrefix.
func (c *catalogRows) decodeRow(name, v *decoder) {
	const info, gone, last, displaced = "info/", "gone/", "last", "displaced"
	if string(name.remaining) == displaced {
		name.readN(len(displaced))
		c.minPlacementIndex = v.readUint64()
		return
	}
	if bytes.HasPrefix(name.remaining, []byte(deletedNameRowSegment)) {
		name.readN(len(deletedNameRowSegment))
		c.deletedByName = c.deletedByName.withRecord(deletedKeyspaceRecord{
			id: name.toKeyspaceID(name.readUint64()), lastRev: int64(v.readUint64()),
			deletionRaftIndex: v.readUint64(), name: string(v.readBytes()),
		})
		return
	}
	switch kind := string(name.remaining[:min(len(name.remaining), len(info))]); kind {
	case last:
		name.readN(len(last))
		c.lastKeyspaceID = v.toKeyspaceID(v.readUint64())
	case info:
		name.readN(len(info))
		i := KeyspaceInfo{ID: name.toKeyspaceID(name.readUint64())}
		v.readKeyspaceInfo(&i)
		c.keyspaceInfos = append(c.keyspaceInfos, i)
	case gone:
		name.readN(len(gone))
		c.keyspaceIDsToPurge = append(c.keyspaceIDsToPurge, name.toKeyspaceID(name.readUint64()))
	default:
		name.setError("unknown catalog row %q", kind)
	}
}

// keyspaceCatalog lists all keyspaces except the default one, for goroutines that read concurrently with
// Apply.
type keyspaceCatalog struct {
	mu sync.RWMutex
	// keyspacesByName and keyspacesByID also include keyspaces that are still being imported and have no MVCC
	// store yet.
	keyspacesByName map[string]*Keyspace
	keyspacesByID   map[KeyspaceID]*Keyspace
	// softDeletedByID holds the keyspaces that can still be undeleted. The map is replaced, never modified.
	softDeletedByID map[KeyspaceID]*Keyspace
	// keyspacesByOriginalID indexes moved keyspaces by KeyspaceInfo.OriginalID.
	keyspacesByOriginalID map[KeyspaceID]*Keyspace
	// changeCount is incremented when a keyspace is added, removed, frozen or unfrozen, or when its settings
	// change.
	changeCount atomic.Uint64
	// deletedByName records the names of deleted keyspaces.
	deletedByName deletedKeyspacesByName
	// lastDeletionIndex is the Raft index of the latest keyspace deletion recorded in deletedByName.
	lastDeletionIndex uint64
}

func (c *keyspaceCatalog) put(k *Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := k.Info()
	if c.keyspacesByID[k.id] = k; !i.Stage().IsDuplicate() {
		c.keyspacesByName[i.Name] = k
	}
	if i.OriginalID != 0 {
		c.keyspacesByOriginalID[i.OriginalID] = k
	}
	c.changeCount.Add(1)
}

func (c *keyspaceCatalog) remove(k *Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if name := k.Info().Name; c.keyspacesByName[name] == k {
		// The check above keeps the entry of a new keyspace that has reused the name in the same batch.
		delete(c.keyspacesByName, name)
	}
	if origin := k.Info().OriginalID; c.keyspacesByOriginalID[origin] == k {
		delete(c.keyspacesByOriginalID, origin)
	}
	if c.keyspacesByID[k.id] == k {
		delete(c.keyspacesByID, k.id)
	}
	c.changeCount.Add(1)
}

func (c *keyspaceCatalog) findByName(name string) *Keyspace {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.keyspacesByName[name]
}

func (c *keyspaceCatalog) list() []*Keyspace {
	c.mu.RLock()
	defer c.mu.RUnlock()
	all := slices.Collect(maps.Values(c.keyspacesByID))
	slices.SortFunc(all, func(a, b *Keyspace) int { return int(int64(a.id) - int64(b.id)) })
	return all
}

// Info returns the keyspace's catalog entry, which is empty for the default keyspace. The caller must not
// modify it.
func (k *Keyspace) Info() *KeyspaceInfo {
	if i := k.catalogEntry.Load(); i != nil {
		return i
	}
	return defaultKeyspaceInfo
}

var defaultKeyspaceInfo = &KeyspaceInfo{}

// KeyspaceByName returns the keyspace with the given name, or nil. The caller must check IsServable before
// serving requests from it.
func (m *Machine) KeyspaceByName(name string) *Keyspace { return m.catalog.findByName(name) }

// HasKeyspaces reports whether there is a keyspace besides the default one.
func (m *Machine) HasKeyspaces() bool {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return len(m.catalog.keyspacesByID) > 0
}

// KeyspaceByID returns the keyspace with the given ID, including the default keyspace, or nil.
func (m *Machine) KeyspaceByID(id KeyspaceID) *Keyspace {
	if id == DefaultKeyspace {
		return m.Keyspace
	}
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.keyspacesByID[id]
}

// CatalogChangeCount returns a counter that increases whenever a keyspace is opened, deleted, frozen or unfrozen,
// or its settings change.
func (m *Machine) CatalogChangeCount() uint64 { return m.catalog.changeCount.Load() }

// CatalogAppliedIndex returns a Raft index that is at least the index of the latest keyspace creation or
// deletion. The value is updated before readers can see that creation or deletion.
func (m *Machine) CatalogAppliedIndex() uint64 { return m.catalogAppliedIndex.Load() }

// IsPermanentlyDeleted reports whether the keyspace once existed and has been deleted permanently.
func (m *Machine) IsPermanentlyDeleted(id KeyspaceID) bool {
	if id == DefaultKeyspace || id > KeyspaceID(m.publishedLastKeyspaceID.Load()) {
		return false
	}
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.keyspacesByID[id] == nil && m.catalog.softDeletedByID[id] == nil
}

// Keyspaces returns all keyspaces except the default one, sorted by ID.
func (m *Machine) Keyspaces() []*Keyspace { return m.catalog.list() }

// MaxKeyspaceNameLen is the maximum length of a keyspace name, which is used as a DNS label.
const MaxKeyspaceNameLen = 63

// CheckKeyspaceName rejects names that are not valid DNS labels, and the name of the default keyspace.
func CheckKeyspaceName(name string) error {
	valid := name != "" && len(name) <= MaxKeyspaceNameLen && name[0] != '-' && name[len(name)-1] != '-'
	for _, c := range []byte(name) {
		isLetter := c >= 'a' && c <= 'z'
		isDigit := c >= '0' && c <= '9'
		if !isLetter && !isDigit && c != '-' {
			valid = false
		}
	}
	if !valid {
		return fmt.Errorf("%w: %q: use up to %d lowercase letters, digits and hyphens, and do not start or end with a hyphen",
			ErrInvalidKeyspaceName, name, MaxKeyspaceNameLen)
	}
	if name == "default" {
		return fmt.Errorf("%w: %q is reserved for the default keyspace", ErrInvalidKeyspaceName, name)
	}
	return nil
}
