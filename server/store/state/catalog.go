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

// KeyspaceInfo is a keyspace's entry in the catalog.
type KeyspaceInfo struct {
	ID   KeyspaceID
	Name string
	// Importing is set while an import is writing to the keyspace. Client requests are rejected until the
	// import finishes.
	Importing bool
	// Group is the Raft group that stores the keys. 0 means the group that holds this catalog.
	Group GroupID
	// ReplacesID is the ID of the source keyspace if this one is the target of a move or an in-place restore
	// (see move.go), and 0 otherwise. In a source that has already been replaced, it is the source's own ID.
	Replaces KeyspaceID
	// OriginalID is the ID that the keyspace had before its first move, or 0 if it never moved.
	// RaftTermOffset is added to the Raft term in responses, so that clients never see the term decrease
	// after a move.
	Origin   KeyspaceID
	TermBase uint64
	// FrozenFor is the ID of the move target for which the keyspace is frozen, or 0. A frozen keyspace
	// rejects commands. The keyspace's own ID means that it is about to be deleted.
	FrozenFor KeyspaceID
	Settings  KeyspaceSettings
	// DeletedAt is the time of the soft deletion in Unix milliseconds, or 0 if the keyspace is not deleted.
	// It requires SoftDeleteLevel.
	DeletedAt int64
}

// The catalog is stored in these rows, whose keys follow rowKeyspace:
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
//	3  OriginalID (4 B) and TermBase (8 B)
//	4  FrozenFor (4 B)
//	5  HistorySeconds (8 B), requires HostingLevel
//	6  DeletedAt (8 B), requires SoftDeleteLevel
//	7  reserved, always 0
const (
	rowKeyspaceLast = rowKeyspace + "last"
	rowKeyspaceInfo = rowKeyspace + "info/"
	rowKeyspaceGone = rowKeyspace + "gone/"
	// rowKeyspaceFormer requires HostingLevel.
	rowKeyspaceFormer = rowKeyspace + formerRowName
	formerRowName     = "former/"
	// rowKeyspaceDisplaced exists only in Raft groups other than the first.
	rowKeyspaceDisplaced = rowKeyspace + "displaced"

	flagImporting   = 1
	flagGroup       = 2
	flagReplaces    = 4
	flagOrigin      = 8
	flagFrozen      = 16
	flagHistory     = 32
	flagSoftDeleted = 64
)

func putKeyspace(b *engine.Batch, prefix engine.Prefix, i *KeyspaceInfo) {
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceInfo, uint64(i.ID)), appendKeyspace([]byte{rowVersion}, i))
}

// appendKeyspace appends the encoding of a catalog entry.
func appendKeyspace(b []byte, i *KeyspaceInfo) []byte {
	at := len(b)
	b = appendSettings(appendString(append(b, 0), i.Name), i.Settings)
	if i.Importing {
		b[at] |= flagImporting
	}
	if i.Group != 0 {
		b[at] |= flagGroup
		b = appendID(b, i.Group)
	}
	if i.Replaces != 0 {
		b[at] |= flagReplaces
		b = appendID(b, i.Replaces)
	}
	if i.Origin != 0 {
		b[at] |= flagOrigin
		b = binary.BigEndian.AppendUint64(appendID(b, i.Origin), i.TermBase)
	}
	if i.FrozenFor != 0 {
		b[at] |= flagFrozen
		b = appendID(b, i.FrozenFor)
	}
	if i.Settings.HistorySeconds != 0 {
		b[at] |= flagHistory
		b = binary.BigEndian.AppendUint64(b, uint64(i.Settings.HistorySeconds))
	}
	if i.DeletedAt != 0 {
		b[at] |= flagSoftDeleted
		b = binary.BigEndian.AppendUint64(b, uint64(i.DeletedAt))
	}
	return b
}

func (d *decoder) keyspace(i *KeyspaceInfo) {
	flags := d.byte()
	if flags >= 2*flagSoftDeleted {
		d.fail("unknown keyspace flags %#x", flags)
	}
	i.Importing = flags&flagImporting != 0
	i.Name, i.Settings = string(d.bytes()), d.settings()
	if flags&flagGroup != 0 {
		i.Group = GroupID(d.uint32())
	}
	if flags&flagReplaces != 0 {
		i.Replaces = KeyspaceID(d.uint32())
	}
	if flags&flagOrigin != 0 {
		i.Origin, i.TermBase = KeyspaceID(d.uint32()), d.uint64()
	}
	if flags&flagFrozen != 0 {
		i.FrozenFor = KeyspaceID(d.uint32())
	}
	if flags&flagHistory != 0 {
		i.Settings.HistorySeconds = int64(d.uint64())
	}
	if flags&flagSoftDeleted != 0 {
		i.DeletedAt = int64(d.uint64())
	}
}

func putLastKeyspaceID(b *engine.Batch, prefix engine.Prefix, id KeyspaceID) {
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceLast), binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(id)))
}

// catalogRows is the catalog as loaded from the engine.
type catalogRows struct {
	lastID     KeyspaceID
	infos      []KeyspaceInfo
	purgeQueue []KeyspaceID
	// deletedByName records the names of deleted keyspaces.
	deletedNames deletedNames
	// placementFence is the stored value of Machine.MinPlacementIndex.
	placementFence uint64
}

// decodeRow adds one stored row. name is the part of its key after rowKeyspace.
func (c *catalogRows) decodeRow(name, v *decoder) {
	const info, gone, last, displaced = "info/", "gone/", "last", "displaced"
	if string(name.b) == displaced {
		name.take(len(displaced))
		c.placementFence = v.uint64()
		return
	}
	if bytes.HasPrefix(name.b, []byte(formerRowName)) {
		name.take(len(formerRowName))
		c.deletedNames = c.deletedNames.with(deletedName{id: name.keyspaceID(name.uint64()), rev: int64(v.uint64()), deleteIndex: v.uint64(), name: string(v.bytes())})
		return
	}
	switch kind := string(name.b[:min(len(name.b), len(info))]); kind {
	case last:
		name.take(len(last))
		c.lastID = v.keyspaceID(v.uint64())
	case info:
		name.take(len(info))
		i := KeyspaceInfo{ID: name.keyspaceID(name.uint64())}
		v.keyspace(&i)
		c.infos = append(c.infos, i)
	case gone:
		name.take(len(gone))
		c.purgeQueue = append(c.purgeQueue, name.keyspaceID(name.uint64()))
	default:
		name.fail("unknown catalog row %q", kind)
	}
}

// catalog is the readers' view of all keyspaces except the default one.
type catalog struct {
	mu sync.RWMutex
	// keyspacesByName and keyspacesByID include keyspaces that are still importing and have no key store yet.
	names map[string]*Keyspace
	ids   map[KeyspaceID]*Keyspace
	// softDeleted holds the keyspaces that can still be undeleted. The map is replaced, never modified.
	softDeleted map[KeyspaceID]*Keyspace
	// origins indexes moved keyspaces by KeyspaceInfo.OriginalID.
	origins map[KeyspaceID]*Keyspace
	// changes is incremented when keyspacesByID or settings change, and when a keyspace is frozen or
	// unfrozen.
	changes atomic.Uint64
	// deletedByName records the names of deleted keyspaces.
	deletedNames deletedNames
	// lastDeletion is the applied index of the latest deletion in deletedByName.
	lastDeletion uint64
}

func (c *catalog) put(k *Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := k.Info()
	if c.ids[k.id] = k; i.Replaces == 0 {
		c.names[i.Name] = k
	}
	if i.Origin != 0 {
		c.origins[i.Origin] = k
	}
	c.changes.Add(1)
}

func (c *catalog) remove(k *Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if name := k.Info().Name; c.names[name] == k { // the same batch may have created a new keyspace with this name
		delete(c.names, name)
	}
	if origin := k.Info().Origin; c.origins[origin] == k {
		delete(c.origins, origin)
	}
	if c.ids[k.id] == k {
		delete(c.ids, k.id)
	}
	c.changes.Add(1)
}

func (c *catalog) find(name string) *Keyspace {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.names[name]
}

func (c *catalog) list() []*Keyspace {
	c.mu.RLock()
	defer c.mu.RUnlock()
	all := slices.Collect(maps.Values(c.ids))
	slices.SortFunc(all, func(a, b *Keyspace) int { return int(int64(a.id) - int64(b.id)) })
	return all
}

// Info returns the keyspace's catalog entry, which is empty for the default keyspace. The caller must not
// modify it.
func (k *Keyspace) Info() *KeyspaceInfo {
	if i := k.info.Load(); i != nil {
		return i
	}
	return &KeyspaceInfo{}
}

// IsServable reports whether this Raft group can serve the keyspace: the group stores its keys, and no import
// or move is writing to it.
func (k *Keyspace) Ready() bool {
	i := k.Info()
	return !i.Importing && i.Group == 0 && i.Replaces == 0
}

// Find returns the keyspace with the given name, or nil. The keyspace may not be IsServable.
func (m *Machine) Find(name string) *Keyspace { return m.catalog.find(name) }

// FindID returns the keyspace with the given ID, including the default keyspace, or nil.
func (m *Machine) FindID(id KeyspaceID) *Keyspace {
	if id == DefaultKeyspace {
		return m.Keyspace
	}
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.ids[id]
}

// CatalogChanges returns a counter that increases whenever a keyspace is opened, deleted, frozen or unfrozen,
// or its settings change.
func (m *Machine) CatalogChanges() uint64 { return m.catalog.changes.Load() }

// CatalogIndex returns an applied index at or after the latest catalog change. It is updated before the
// change becomes visible to readers.
func (m *Machine) CatalogIndex() uint64 { return m.catalogIndex.Load() }

// Deleted reports whether the keyspace once existed and has been deleted permanently.
func (m *Machine) Deleted(id KeyspaceID) bool {
	if id == DefaultKeyspace || id > KeyspaceID(m.publishedLastID.Load()) {
		return false
	}
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.ids[id] == nil && m.catalog.softDeleted[id] == nil
}

// Keyspaces returns all keyspaces except the default one, sorted by ID.
func (m *Machine) Keyspaces() []*Keyspace { return m.catalog.list() }

// MaxKeyspaceName is the maximum length of a keyspace name, which is used as a DNS label.
const MaxKeyspaceName = 63

// CheckKeyspaceName rejects names that are not valid DNS labels, and the name of the default keyspace.
func CheckKeyspaceName(name string) error {
	valid := name != "" && len(name) <= MaxKeyspaceName && name[0] != '-' && name[len(name)-1] != '-'
	for _, c := range []byte(name) {
		valid = valid && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-')
	}
	if !valid {
		return fmt.Errorf("%w: %q: use up to %d lowercase letters, digits and hyphens, and do not start or end with a hyphen", ErrKeyspaceName, name, MaxKeyspaceName)
	}
	if name == "default" {
		return fmt.Errorf("%w: %q is reserved for the default keyspace", ErrKeyspaceName, name)
	}
	return nil
}
