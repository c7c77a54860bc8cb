package state

import (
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

// MoveKeyspace returns the command that creates the target of a keyspace move. The body is the keyspace ID
// and the target group ID, 4 bytes each, big endian.
func MoveKeyspace(id KeyspaceID, to GroupID) Command {
	return Command{Kind: KindKeyspaceMove, Body: appendID(appendID(nil, id), to)}
}

// SwitchKeyspace returns the command that replaces a source keyspace with its target. The body is the
// target's ID (4 bytes) and KeyspaceInfo.RaftTermOffset (8 bytes), both big endian.
func SwitchKeyspace(target KeyspaceID, termBase uint64) Command {
	return Command{Kind: KindKeyspaceSwitch, Body: binary.BigEndian.AppendUint64(appendID(nil, target), termBase)}
}

// termSlack exceeds the number of elections that can plausibly happen while a moved keyspace is switched to
// its target Raft group.
const termSlack = 100

// TermBase returns the KeyspaceInfo.RaftTermOffset for a target keyspace, given the highest term that clients
// may have seen and the current term of the target group.
func TermBase(seenTerm, targetTerm uint64) uint64 {
	return max(seenTerm+termSlack, targetTerm) - targetTerm
}

// FreezeKeyspace returns the command that freezes a keyspace for a move to target, or unfreezes it. The body
// is both IDs (4 bytes each, big endian) and one byte: 1 to freeze, 0 to unfreeze.
func FreezeKeyspace(id, target KeyspaceID, on bool) Command {
	b := append(appendID(appendID(nil, id), target), 0)
	if on {
		b[len(b)-1] = 1
	}
	return Command{Kind: KindKeyspaceFreeze, Body: b}
}

// AbortImport returns the command that deletes a keyspace whose import, move or restore has not finished.
// Members propose it on their own. The body is the ID (4 bytes, big endian).
func AbortImport(id KeyspaceID) Command {
	return Command{Kind: KindImportAbort, Body: appendID(nil, id)}
}

// Target returns the keyspace that is going to replace source, or nil.
func (m *Machine) Target(source KeyspaceID) *Keyspace {
	for _, k := range m.Keyspaces() {
		if k.Info().Replaces == source && k.id != source {
			return k
		}
	}
	return nil
}

// FindByOrigin returns the keyspace whose ID before its first move was origin, or nil. Clients know a
// keyspace by that ID.
func (m *Machine) FindByOrigin(origin KeyspaceID) *Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.findByOrigin(origin)
}

// findByOrigin implements Machine.KeyspaceByOriginalID. The caller must hold mu.
func (c *catalog) findByOrigin(origin KeyspaceID) *Keyspace {
	if k := c.origins[origin]; k != nil {
		return k
	}
	if k := c.ids[origin]; k != nil && k.Info().Replaces == 0 {
		return k
	}
	return nil
}

// HasKeys reports whether this Raft group has a key store for the keyspace, even one that is only left over
// from a move.
func (k *Keyspace) HasKeys() bool { return k.kv != nil }

func (a *applier) moveKeyspace(body []byte) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.caller); err != nil {
		return nil, err
	}
	d := decoder{b: body}
	source, to := a.m.byID[KeyspaceID(d.uint32())], GroupID(d.uint32())
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if source == nil || source.Info().Replaces != 0 {
		return nil, ErrKeyspaceNotFound
	}
	from := source.Info()
	switch {
	case from.Importing || a.targetOf(source.id) != nil:
		return nil, ErrKeyspaceMoving
	case to == FirstGroup:
		to = 0
	case !a.cluster.hasGroup(to):
		return nil, ErrGroupNotFound
	}
	if to == from.Group {
		return nil, ErrKeyspaceExists
	}
	return a.addTarget(source, to)
}

// addTarget creates the keyspace that is going to replace source.
func (a *applier) addTarget(source *Keyspace, in GroupID) (proto.Message, error) {
	from := source.Info()
	if err := a.addKeyspace(&KeyspaceInfo{Name: from.Name, Settings: from.Settings, Importing: true, Group: in, Replaces: source.id}); err != nil {
		return nil, err
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

// targetOf is like Machine.ReplacementKeyspace, but also finds a target created by the current batch.
func (a *applier) targetOf(source KeyspaceID) *Keyspace {
	for _, k := range a.m.byID {
		if k.Info().Replaces == source {
			return k
		}
	}
	return nil
}

func (a *applier) switchKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k, base := a.m.byID[KeyspaceID(d.uint32())], d.uint64()
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if k == nil || k.Info().Replaces == 0 || a.m.importing[k.id] != nil {
		return nil, ErrKeyspaceNotFound
	}
	i := *k.Info()
	source := a.m.byID[i.Replaces]
	if source == nil {
		return nil, ErrKeyspaceNotFound
	}
	sourceInfo := source.Info()
	i.Settings, i.Importing, i.Replaces, i.TermBase = sourceInfo.Settings, false, 0, base
	if i.Origin = sourceInfo.Origin; i.Origin == 0 {
		i.Origin = source.id
	}
	k.info.Store(&i)
	putKeyspace(a.batch, a.prefix, &i)
	a.created = append(a.created, k) // publishes the target under its name
	if sourceInfo.Group != 0 {
		a.dropKeyspace(source)
	} else { // keep the source's rows until all members can have learned of the switch
		replaced := *sourceInfo
		replaced.Replaces = source.id
		a.m.catalog.put(k) // so that FindByOrigin always finds the source or the target
		source.info.Store(&replaced)
		putKeyspace(a.batch, a.prefix, &replaced)
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) freezeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k, target, on := a.m.byID[KeyspaceID(d.uint32())], KeyspaceID(d.uint32()), d.byte() == 1
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if k == nil || !k.Ready() {
		return nil, ErrKeyspaceNotFound
	}
	i := *k.Info()
	if i.FrozenFor != 0 && i.FrozenFor != target {
		return nil, ErrKeyspaceMoving
	}
	if i.FrozenFor = 0; on {
		i.FrozenFor = target
	}
	k.info.Store(&i)
	a.m.catalog.changes.Add(1) // the leader may have to unfreeze the keyspace
	putKeyspace(a.batch, a.prefix, &i)
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) abortImport(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k := a.m.byID[KeyspaceID(d.uint32())]
	if err := d.endCommand(); err != nil {
		return nil, err
	}
	if k == nil || !k.Info().Importing && k.Info().Replaces == 0 {
		return nil, ErrKeyspaceNotFound
	}
	a.dropKeyspace(k)
	return &pb.StatusResponse{Header: a.header()}, nil
}

// PauseCompaction stops compactions on this member from removing the keyspace's rows until release is called.
func (k *Keyspace) PauseCompaction() (release func()) {
	k.compactionPauses.Add(1)
	return func() { k.compactionPauses.Add(-1) }
}

// CopyRevisions passes the rows of all revisions newer than after to put, in chunks of about chunkBytes, and
// returns the latest revision. Repeated calls copy all rows of a keyspace that is in use, provided that
// PauseCompaction was called first. The rows are valid only during the call to put.
//
// If the error is mvcc.ErrDeletePending, put was not called; see RetryWhileDeleting.
func (k *Keyspace) CopyRevisions(after int64, chunkBytes int, put func(ImportChunk) error) (last int64, err error) {
	last = k.kv.Rev()
	view, err := k.engine.Snapshot()
	if err != nil {
		return after, err
	}
	defer func() { _ = view.Close() }() // read-only, so the error does not matter
	if err := mvcc.CheckDeletesWritten(view, k.prefix); err != nil {
		return after, err
	}
	p := chunker{maxBytes: chunkBytes, put: put}
	err = mvcc.EachRow(view, k.prefix, after+1, last, func(r mvcc.Row) error { return p.add(&p.chunk.Revisions, r) })
	if err == nil {
		err = p.flush()
	}
	return last, err
}

// CopyMeta passes the leases, users, alarms and compaction state of a frozen keyspace to put, with their keys
// rewritten for the target keyspace.
func (k *Keyspace) CopyMeta(target KeyspaceID, chunkBytes int, put func(ImportChunk) error) error {
	view, err := k.engine.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = view.Close() }() // read-only, so the error does not matter
	compacted, err := mvcc.ReadCompaction(view, k.prefix)
	if err != nil {
		return err
	}
	compacted.Finished = -1 // the copy may still have rows that were compacted away here
	b, p := engine.NewBatch(), chunker{maxBytes: chunkBytes, put: put}
	compacted.Stage(b, prefixOf(k.group, target))
	if p.chunk.Meta, err = MetaRows(b); err != nil {
		return err
	}
	prefix, appliedKey := k.prefix.Key(), string(rowKey(k.prefix, rowApplied))
	err = view.Scan(engine.Meta, prefix, engine.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
		if string(key) == appliedKey || mvcc.IsCompactionMarker(key[len(prefix):]) {
			return true, nil
		}
		return true, p.add(&p.chunk.Meta, mvcc.Row{Key: prefixOf(k.group, target).Key(key[len(prefix):]), Value: value})
	})
	if err != nil {
		return fmt.Errorf("copy leases and users: %w", err)
	}
	return p.flush()
}

// chunker groups rows into ImportChunks of limited size.
type chunker struct {
	maxBytes, bytes int
	chunk           ImportChunk
	put             func(ImportChunk) error
}

func (p *chunker) add(to *[]mvcc.Row, r mvcc.Row) error {
	*to = append(*to, mvcc.Row{Key: slices.Clone(r.Key), Value: slices.Clone(r.Value)})
	if p.bytes += len(r.Key) + len(r.Value); p.bytes < p.maxBytes {
		return nil
	}
	return p.flush()
}

func (p *chunker) flush() error {
	if len(p.chunk.Revisions)+len(p.chunk.Meta) == 0 {
		return nil
	}
	err := p.put(p.chunk)
	p.chunk, p.bytes = ImportChunk{}, 0
	return err
}
