package state

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/server/store/engine"
	"metastore.io/metastore/server/store/mvcc"
)

// A keyspace moves to another Raft group by being copied into a target keyspace with a new ID:
//
//	KindKeyspaceMove    first group:  creates the target, which is not usable yet
//	KindImportRows      target group: copies rows while the source stays in use
//	KindKeyspaceFreeze  source group: the source stops accepting writes
//	KindImportRows      target group: copies the remaining rows
//	KindImportFinish    target group: opens the target
//	KindKeyspaceSwitch  first group:  the target takes over the name, and the source is deleted
//
// Until the last step, KindImportAbort can delete the target. The leader of the source group then notices the
// deletion and unfreezes the source.

// NewMoveKeyspaceCommand returns the command that creates the target of a keyspace move. The body is the keyspace ID
// and the target group ID, 4 bytes each, big endian.
func NewMoveKeyspaceCommand(id KeyspaceID, to GroupID) Command {
	return Command{Kind: KindKeyspaceMove, Body: appendUint32ID(appendUint32ID(nil, id), to)}
}

// NewSwitchKeyspaceCommand returns the command that completes a move or restore by replacing the source
// keyspace with the target keyspace. The body is the target's ID (4 bytes) and KeyspaceInfo.RaftTermOffset (8
// bytes), both big endian.
func NewSwitchKeyspaceCommand(target KeyspaceID, termBase uint64) Command {
	return Command{Kind: KindKeyspaceSwitch, Body: binary.BigEndian.AppendUint64(appendUint32ID(nil, target), termBase)}
}

// raftTermSafetyMargin exceeds the number of elections that can plausibly happen while a moved keyspace is switched to
// its target Raft group.
const raftTermSafetyMargin = 100

// ComputeRaftTermOffset returns the offset that keeps the Raft term in responses from decreasing when a
// keyspace moves to another Raft group. seenTerm is the highest term that clients may have seen, and
// targetTerm the current term of the target group.
func ComputeRaftTermOffset(seenTerm, targetTerm uint64) uint64 {
	return max(seenTerm+raftTermSafetyMargin, targetTerm) - targetTerm
}

// NewFreezeKeyspaceCommand returns the command that freezes or unfreezes a keyspace that is being moved to
// target. A frozen keyspace rejects writes. The body is both IDs (4 bytes each, big endian) and one byte: 1
// to freeze, 0 to unfreeze.
func NewFreezeKeyspaceCommand(id, target KeyspaceID, on bool) Command {
	b := append(appendUint32ID(appendUint32ID(nil, id), target), 0)
	if on {
		b[len(b)-1] = 1
	}
	return Command{Kind: KindKeyspaceFreeze, Body: b}
}

// NewAbortImportCommand returns the command that deletes a keyspace whose import, move or restore has not
// finished. Members propose it without a client request. The body is the ID (4 bytes, big endian).
func NewAbortImportCommand(id KeyspaceID) Command {
	return Command{Kind: KindImportAbort, Body: appendUint32ID(nil, id)}
}

// ReplacementKeyspace returns the keyspace that will replace source when a move or restore in progress
// completes, or nil.
func (m *Machine) ReplacementKeyspace(source KeyspaceID) *Keyspace {
	for _, k := range m.Keyspaces() {
		if k.Info().ReplacesID == source && k.id != source {
			return k
		}
	}
	return nil
}

// KeyspaceByOriginalID returns the keyspace that was created with the ID origin, or nil. A keyspace gets a
// new ID when it moves to another Raft group, but clients keep using the original one.
func (m *Machine) KeyspaceByOriginalID(origin KeyspaceID) *Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.findByOriginalID(origin)
}

// findByOriginalID implements Machine.KeyspaceByOriginalID. The caller must hold mu.
func (c *keyspaceCatalog) findByOriginalID(origin KeyspaceID) *Keyspace {
	if k := c.keyspacesByOriginalID[origin]; k != nil {
		return k
	}
	if k := c.keyspacesByID[origin]; k != nil && !k.Stage().IsDuplicate() {
		return k
	}
	return nil
}

// HasKeyStore reports whether this Raft group stores the keyspace's keys. It is also true for the leftover
// copy of a keyspace that has moved to another group.
func (k *Keyspace) HasKeyStore() bool { return k.KV() != nil }

func (a *applier) moveKeyspace(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	source := a.machine.keyspacesByID[KeyspaceID(d.readUint32())]
	to := GroupID(d.readUint32())
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if err := a.checkReplaceable(source); err != nil {
		return nil, err
	}
	switch {
	case to == FirstGroup:
		to = 0
	case !a.cluster.hasGroup(to):
		return nil, ErrGroupNotFound
	}
	if to == source.Info().Group {
		return nil, ErrKeyspaceExists
	}
	return a.addReplacementKeyspace(source, to)
}

// checkReplaceable returns the reason why no move or restore of source can start, or nil.
func (a *applier) checkReplaceable(source *Keyspace) error {
	switch {
	case source == nil || source.Stage().IsDuplicate():
		return ErrKeyspaceNotFound
	case source.Stage().IsFilling() || a.findReplacementKeyspace(source.id) != nil:
		return ErrKeyspaceMoving
	}
	return nil
}

// addReplacementKeyspace creates the target keyspace of a move or restore, which will replace source.
func (a *applier) addReplacementKeyspace(source *Keyspace, in GroupID) (proto.Message, error) {
	from := source.Info()
	if err := a.addKeyspace(&KeyspaceInfo{
		Name: from.Name, Settings: from.Settings, Importing: true, Group: in, ReplacesID: source.id,
	}); err != nil {
		return nil, err
	}
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

// findReplacementKeyspace is like Machine.ReplacementKeyspace, but also finds a keyspace that the current
// batch has created.
func (a *applier) findReplacementKeyspace(source KeyspaceID) *Keyspace {
	for _, k := range a.machine.keyspacesByID {
		if k.Info().ReplacesID == source {
			return k
		}
	}
	return nil
}

func (a *applier) applyKeyspaceSwitch(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	k := a.machine.keyspacesByID[KeyspaceID(d.readUint32())]
	base := d.readUint64()
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if k == nil {
		return nil, ErrKeyspaceNotFound
	}
	i, err := k.Info().transition(keyspaceChange{event: eventTakeOver})
	if err != nil {
		return nil, err
	}
	source := a.machine.keyspacesByID[k.Info().ReplacesID]
	if source == nil {
		return nil, ErrKeyspaceNotFound
	}
	replaced, err := source.Info().transition(keyspaceChange{event: eventSupersede})
	if err != nil {
		return nil, err
	}
	i.Settings = replaced.Settings
	i.OriginalID = cmp.Or(replaced.OriginalID, source.id)
	i.RaftTermOffset = base
	a.setCatalogEntry(k, i)
	a.createdKeyspaces = append(a.createdKeyspaces, k) // makes the target keyspace visible under its name when the batch is published
	if replaced.Group != 0 {
		a.dropKeyspace(source)
	} else {
		// The source keyspace is stored in this Raft group. Keep its rows until all members have had time to
		// learn that the target keyspace has replaced it.
		// Make the target keyspace visible to readers before marking the source keyspace as replaced, so that
		// KeyspaceByOriginalID always finds one of the two.
		a.machine.catalog.put(k)
		a.setCatalogEntry(source, replaced)
	}
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

func (a *applier) freezeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	k := a.machine.keyspacesByID[KeyspaceID(d.readUint32())]
	target := KeyspaceID(d.readUint32())
	on := d.readByte() == 1
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if k == nil {
		return nil, ErrKeyspaceNotFound
	}
	change := keyspaceChange{event: eventUnfreeze, targetID: target}
	if on {
		change.event = eventFreeze
	}
	i, err := k.Info().transition(change)
	if err != nil {
		return nil, err
	}
	a.setCatalogEntry(k, i)
	// Notify the leader of the catalog change, because it must make the keyspace writable again if the move
	// was aborted.
	a.machine.catalog.changeCount.Add(1)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

func (a *applier) abortImport(body []byte) (proto.Message, error) {
	d := decoder{remaining: body}
	k := a.machine.keyspacesByID[KeyspaceID(d.readUint32())]
	if err := d.checkCommandFullyRead(); err != nil {
		return nil, err
	}
	if k == nil || !k.Stage().IsProvisional() {
		return nil, ErrKeyspaceNotFound
	}
	a.dropKeyspace(k)
	return &pb.StatusResponse{Header: a.newResponseHeader()}, nil
}

// PauseCompaction stops compactions on this member from removing the keyspace's rows until release is called.
func (k *Keyspace) PauseCompaction() (release func()) {
	k.compactionPauseCount.Add(1)
	return func() { k.compactionPauseCount.Add(-1) }
}

// CopyRevisions passes the rows of all revisions greater than after to put, in chunks of about chunkBytes,
// and returns the latest revision. Repeated calls copy all rows of a keyspace that is in use, provided that
// PauseCompaction was called first. The rows are valid only during the call to put.
//
// If the error is mvcc.ErrDeletePending, put was not called; see RetryWhileDeletePending.
func (k *Keyspace) CopyRevisions(after int64, chunkBytes int, put func(ImportChunk) error) (last int64, err error) {
	last = k.KV().Rev()
	view, err := k.engine.Snapshot()
	if err != nil {
		return after, err
	}
	defer func() { _ = view.Close() }() // closing a read-only snapshot cannot lose data
	if err := mvcc.CheckNoPendingLargeDeletes(view, k.keyPrefix); err != nil {
		return after, err
	}
	p := importChunker{maxChunkBytes: chunkBytes, emitChunk: put}
	err = mvcc.ForEachRow(view, k.keyPrefix, after+1, last, func(r mvcc.Row) error { return p.addRow(&p.chunk.RevisionRows, r) })
	if err == nil {
		err = p.flush()
	}
	return last, err
}

// CopyMetadataRows passes the leases, users, alarms and compaction state of a frozen keyspace to put, with their keys
// rewritten for the target keyspace.
func (k *Keyspace) CopyMetadataRows(target KeyspaceID, chunkBytes int, put func(ImportChunk) error) error {
	view, err := k.engine.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = view.Close() }() // closing a read-only snapshot cannot lose data
	compacted, err := mvcc.ReadCompactionState(view, k.keyPrefix)
	if err != nil {
		return err
	}
	// Mark the compaction as unfinished, so that the target keyspace runs it again. The target may have
	// copied rows that the source has since compacted away.
	compacted.FinishedRev = -1
	b := engine.NewBatch()
	p := importChunker{maxChunkBytes: chunkBytes, emitChunk: put}
	compacted.WriteToBatch(b, keyspaceRowPrefix(k.group, target))
	if p.chunk.MetadataRows, err = MetadataRowsFromBatch(b); err != nil {
		return err
	}
	prefix := k.keyPrefix.NewKey()
	appliedKey := string(rowKey(k.keyPrefix, appliedIndexRowName))
	err = view.Scan(engine.MetaSpace, prefix, engine.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
		if string(key) == appliedKey || mvcc.IsCompactionStateKey(key[len(prefix):]) {
			return true, nil
		}
		return true, p.addRow(&p.chunk.MetadataRows,
			mvcc.Row{Key: keyspaceRowPrefix(k.group, target).NewKey(key[len(prefix):]), Value: value})
	})
	if err != nil {
		return fmt.Errorf("copy leases and users: %w", err)
	}
	return p.flush()
}

// importChunker groups rows into ImportChunks of limited size.
type importChunker struct {
	maxChunkBytes, chunkBytes int
	chunk                     ImportChunk
	emitChunk                 func(ImportChunk) error
}

func (p *importChunker) addRow(to *[]mvcc.Row, r mvcc.Row) error {
	*to = append(*to, mvcc.Row{Key: slices.Clone(r.Key), Value: slices.Clone(r.Value)})
	if p.chunkBytes += len(r.Key) + len(r.Value); p.chunkBytes < p.maxChunkBytes {
		return nil
	}
	return p.flush()
}

func (p *importChunker) flush() error {
	if len(p.chunk.RevisionRows)+len(p.chunk.MetadataRows) == 0 {
		return nil
	}
	err := p.emitChunk(p.chunk)
	p.chunk = ImportChunk{}
	p.chunkBytes = 0
	return err
}
