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

// KeyspaceInfo is what the catalogue says of a keyspace.
type KeyspaceInfo struct {
	ID   KeyspaceID
	Name string
	// Filling says that an import is still writing to the keyspace. Until it ends, clients are refused.
	Filling bool
	// Group is the group that has its keys; 0 is the group that has this catalogue.
	Group GroupID
	// From is the keyspace that this one is to replace, see MoveKeyspace; 0 is none. Once this
	// keyspace was itself replaced, From is its own ID.
	From KeyspaceID
	// Origin is the ID that the keyspace had before it moved for the first time; 0 if it never moved.
	// TermBase is added to the term of its group, so that clients never see the term fall.
	Origin   KeyspaceID
	TermBase uint64
	// Frozen is the target of a move. Until the move ends, the keyspace refuses commands. 0 means
	// that it accepts them. The keyspace's own ID means that it is about to be deleted.
	Frozen   KeyspaceID
	Settings KeyspaceSettings
	// DeletedAt is when a keyspace was deleted that can still come back, in milliseconds since 1970.
	// 0: it is not deleted. It needs RetiringLevel.
	DeletedAt int64
}

// Rows of the catalogue. The key follows rowKeyspace:
//
//	"last"                 the newest ID that was given (8 B)
//	"info/" | ID (8 B)     flags (1 B) | name | quota (8 B) | requests (8 B) | watchers (8 B) | client CA
//	"gone/" | ID (8 B)     nothing: the keyspace was deleted, and some of its rows are left
//	"displaced"            Machine.DisplacedAt (8 B)
//	"former/" | ID (8 B)   revision (8 B) | applied index of the deletion (8 B) | name
//
// Bit 0 of the flags is Filling. Each of the next ones says that something follows the client
// CA, in this order: 1 Group (4 B), 2 From (4 B), 3 Origin (4 B) and TermBase (8 B), 4 Frozen
// (4 B), 5 HistorySeconds (8 B), which needs HostingLevel, 6 DeletedAt (8 B), which needs
// RetiringLevel. The last one is 0.
const (
	rowKeyspaceLast = rowKeyspace + "last"
	rowKeyspaceInfo = rowKeyspace + "info/"
	rowKeyspaceGone = rowKeyspace + "gone/"
	// rowKeyspaceFormer needs HostingLevel.
	rowKeyspaceFormer = rowKeyspace + formerName
	formerName        = "former/"
	// rowKeyspaceDisplaced is there in further groups only.
	rowKeyspaceDisplaced = rowKeyspace + "displaced"

	keyspaceFilling = 1
	keyspacePlaced  = 2
	keyspaceTarget  = 4
	keyspaceMoved   = 8
	keyspaceFrozen  = 16
	keyspaceHistory = 32
	keyspaceRetired = 64
)

func putKeyspace(b *engine.Batch, prefix engine.Prefix, i *KeyspaceInfo) {
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceInfo, uint64(i.ID)), appendKeyspace([]byte{rowVersion}, i))
}

// appendKeyspace appends what a row of the catalogue says.
func appendKeyspace(b []byte, i *KeyspaceInfo) []byte {
	at := len(b)
	b = appendSettings(appendString(append(b, 0), i.Name), i.Settings)
	if i.Filling {
		b[at] |= keyspaceFilling
	}
	if i.Group != 0 {
		b[at] |= keyspacePlaced
		b = appendID(b, i.Group)
	}
	if i.From != 0 {
		b[at] |= keyspaceTarget
		b = appendID(b, i.From)
	}
	if i.Origin != 0 {
		b[at] |= keyspaceMoved
		b = binary.BigEndian.AppendUint64(appendID(b, i.Origin), i.TermBase)
	}
	if i.Frozen != 0 {
		b[at] |= keyspaceFrozen
		b = appendID(b, i.Frozen)
	}
	if i.Settings.HistorySeconds != 0 {
		b[at] |= keyspaceHistory
		b = binary.BigEndian.AppendUint64(b, uint64(i.Settings.HistorySeconds))
	}
	if i.DeletedAt != 0 {
		b[at] |= keyspaceRetired
		b = binary.BigEndian.AppendUint64(b, uint64(i.DeletedAt))
	}
	return b
}

func (d *decoder) keyspace(i *KeyspaceInfo) {
	flags := d.byte()
	if flags >= 2*keyspaceRetired {
		d.fail("unknown keyspace flags %#x", flags)
	}
	i.Filling = flags&keyspaceFilling != 0
	i.Name, i.Settings = string(d.bytes()), d.settings()
	if flags&keyspacePlaced != 0 {
		i.Group = GroupID(d.uint32())
	}
	if flags&keyspaceTarget != 0 {
		i.From = KeyspaceID(d.uint32())
	}
	if flags&keyspaceMoved != 0 {
		i.Origin, i.TermBase = KeyspaceID(d.uint32()), d.uint64()
	}
	if flags&keyspaceFrozen != 0 {
		i.Frozen = KeyspaceID(d.uint32())
	}
	if flags&keyspaceHistory != 0 {
		i.Settings.HistorySeconds = int64(d.uint64())
	}
	if flags&keyspaceRetired != 0 {
		i.DeletedAt = int64(d.uint64())
	}
}

func putKeyspaceLast(b *engine.Batch, prefix engine.Prefix, id KeyspaceID) {
	b.Put(engine.Meta, rowKey(prefix, rowKeyspaceLast), binary.BigEndian.AppendUint64([]byte{rowVersion}, uint64(id)))
}

// catalogRows are the rows of the catalogue.
type catalogRows struct {
	last  KeyspaceID
	infos []KeyspaceInfo
	gone  []KeyspaceID
	// former are the names of deleted keyspaces.
	former formerNames
	// displacedAt is Machine.DisplacedAt.
	displacedAt uint64
}

// row takes a row in. name is the rest of its key behind rowKeyspace.
func (c *catalogRows) row(name, v *decoder) {
	const info, gone, last, displaced = "info/", "gone/", "last", "displaced"
	if string(name.b) == displaced {
		name.take(len(displaced))
		c.displacedAt = v.uint64()
		return
	}
	if bytes.HasPrefix(name.b, []byte(formerName)) {
		name.take(len(formerName))
		c.former = c.former.with(former{id: name.keyspaceOf(name.uint64()), rev: int64(v.uint64()), deletedAt: v.uint64(), name: string(v.bytes())})
		return
	}
	switch kind := string(name.b[:min(len(name.b), len(info))]); kind {
	case last:
		name.take(len(last))
		c.last = v.keyspaceOf(v.uint64())
	case info:
		name.take(len(info))
		i := KeyspaceInfo{ID: name.keyspaceOf(name.uint64())}
		v.keyspace(&i)
		c.infos = append(c.infos, i)
	case gone:
		name.take(len(gone))
		c.gone = append(c.gone, name.keyspaceOf(name.uint64()))
	default:
		name.fail("unknown name %q", kind)
	}
}

// catalog has the keyspaces beside the default one, as readers see them.
type catalog struct {
	mu sync.RWMutex
	// names and ids also have keyspaces that are being filled, which have no keys yet.
	names map[string]*Keyspace
	ids   map[KeyspaceID]*Keyspace
	// retired has the deleted keyspaces that can come back. The map is immutable.
	retired map[KeyspaceID]*Keyspace
	// origins has the keyspaces that have moved, by KeyspaceInfo.Origin.
	origins map[KeyspaceID]*Keyspace
	// changes counts the changes of ids and of settings, and each beginning and end of a freeze.
	changes atomic.Uint64
	// former has the names of deleted keyspaces.
	former formerNames
	// lastDeletion is the applied index of the last deletion that former has.
	lastDeletion uint64
}

func (c *catalog) put(k *Keyspace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	i := k.Info()
	if c.ids[k.id] = k; i.From == 0 {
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
	if name := k.Info().Name; c.names[name] == k { // the same batch may have made another one with this name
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

// Info is what the catalogue says of the keyspace; it is empty for the default one. It must
// not be changed.
func (k *Keyspace) Info() *KeyspaceInfo {
	if i := k.info.Load(); i != nil {
		return i
	}
	return &KeyspaceInfo{}
}

// Ready tells whether the keyspace can be used here: no import is writing to it, and this
// group has its keys.
func (k *Keyspace) Ready() bool {
	i := k.Info()
	return !i.Filling && i.Group == 0 && i.From == 0
}

// Find returns the keyspace with a name, nil if there is none. It may not be Ready.
func (m *Machine) Find(name string) *Keyspace { return m.catalog.find(name) }

// FindID returns the keyspace with an ID, nil if there is none. It finds the default one, too.
func (m *Machine) FindID(id KeyspaceID) *Keyspace {
	if id == DefaultKeyspace {
		return m.Keyspace
	}
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.ids[id]
}

// CatalogChanges grows with each keyspace that is opened, deleted, frozen, or no longer frozen, and
// with each change of settings.
func (m *Machine) CatalogChanges() uint64 { return m.catalog.changes.Load() }

// CatalogAt is the applied index of the newest change of the catalogue, or a later one. Whoever
// has seen a change finds at least its index here.
func (m *Machine) CatalogAt() uint64 { return m.catalogAt.Load() }

// Deleted tells whether the catalogue had a keyspace and has it no more, so that it cannot come back.
func (m *Machine) Deleted(id KeyspaceID) bool {
	if id == DefaultKeyspace || id > KeyspaceID(m.newest.Load()) {
		return false
	}
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.ids[id] == nil && m.catalog.retired[id] == nil
}

// Keyspaces lists all keyspaces but the default one, by ID.
func (m *Machine) Keyspaces() []*Keyspace { return m.catalog.list() }

// MaxKeyspaceName is how long a name may be: it is a label in DNS.
const MaxKeyspaceName = 63

// CheckKeyspaceName refuses names that cannot be part of a host name, and the name of the default
// keyspace.
func CheckKeyspaceName(name string) error {
	valid := name != "" && len(name) <= MaxKeyspaceName && name[0] != '-' && name[len(name)-1] != '-'
	for _, c := range []byte(name) {
		valid = valid && (c >= 'a' && c <= 'z' || c >= '0' && c <= '9' || c == '-')
	}
	if !valid {
		return fmt.Errorf("%w: %q: up to %d of a to z, 0 to 9 and - are allowed, with - not at an end", ErrKeyspaceName, name, MaxKeyspaceName)
	}
	if name == "default" {
		return fmt.Errorf("%w: %q is the keyspace that is always there", ErrKeyspaceName, name)
	}
	return nil
}
