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

// A keyspace moves to another group by a copy, its target, which has an ID of its own:
//
//	MoveKeyspace      in the first group: makes the target, which nobody can use yet
//	FillKeyspace      in the target's group, while the source is in use
//	FreezeKeyspace    in the source's group: nobody can write to the source any more
//	FillKeyspace      with what is left
//	OpenKeyspace      in the target's group
//	SwitchKeyspace    in the first group: the target gets the name, the source is deleted
//
// Before the last step, AbandonKeyspace gives up the target. The leader of the source's group
// then ends the freeze, because it sees that the target was deleted.

// MoveKeyspace is the command that makes the target for a keyspace. Its body is the keyspace and
// the group, 4 bytes each, big endian.
func MoveKeyspace(id KeyspaceID, to GroupID) Command {
	return Command{Kind: KindKeyspaceMove, Body: appendID(appendID(nil, id), to)}
}

// SwitchKeyspace is the command that puts the target in place of its source. Its body is the ID
// (4 bytes, big endian) and KeyspaceInfo.TermBase (8 bytes).
func SwitchKeyspace(target KeyspaceID, termBase uint64) Command {
	return Command{Kind: KindKeyspaceSwitch, Body: binary.BigEndian.AppendUint64(appendID(nil, target), termBase)}
}

// termSlack is more than the number of elections while a keyspace changes its place.
const termSlack = 100

// TermBase returns KeyspaceInfo.TermBase for a new place. Clients may have seen terms up to seen, and the group there
// has the term now.
func TermBase(seen, now uint64) uint64 { return max(seen+termSlack, now) - now }

// FreezeKeyspace is the command that makes a keyspace refuse commands while it moves to target,
// or accept them again. Its body is both IDs (4 bytes each, big endian), and 1 or 0.
func FreezeKeyspace(id, target KeyspaceID, on bool) Command {
	b := append(appendID(appendID(nil, id), target), 0)
	if on {
		b[len(b)-1] = 1
	}
	return Command{Kind: KindKeyspaceFreeze, Body: b}
}

// AbandonKeyspace is the command that deletes a keyspace which is still being filled. Members
// propose it by themselves. Its body is the ID (4 bytes, big endian).
func AbandonKeyspace(id KeyspaceID) Command {
	return Command{Kind: KindKeyspaceAbandon, Body: appendID(nil, id)}
}

// Target returns the keyspace that is to replace source, nil if there is none.
func (m *Machine) Target(source KeyspaceID) *Keyspace {
	for _, k := range m.Keyspaces() {
		if k.Info().From == source && k.id != source {
			return k
		}
	}
	return nil
}

// Current returns the keyspace that clients know by the ID origin, nil if there is none. It had
// this ID before it moved for the first time.
func (m *Machine) Current(origin KeyspaceID) *Keyspace {
	m.catalog.mu.RLock()
	defer m.catalog.mu.RUnlock()
	return m.catalog.current(origin)
}

// current is Machine.Current. The caller holds mu.
func (c *catalog) current(origin KeyspaceID) *Keyspace {
	if k := c.origins[origin]; k != nil {
		return k
	}
	if k := c.ids[origin]; k != nil && k.Info().From == 0 {
		return k
	}
	return nil
}

// HasKeys tells whether this group has the keys of the keyspace, even if they are only left over
// from before a move.
func (k *Keyspace) HasKeys() bool { return k.kv != nil }

func (a *applier) moveKeyspace(body []byte) (proto.Message, error) {
	if err := a.auth.CheckAdmin(a.by); err != nil {
		return nil, err
	}
	d := decoder{b: body}
	source, to := a.m.byID[KeyspaceID(d.uint32())], GroupID(d.uint32())
	if err := d.ended(); err != nil {
		return nil, err
	}
	if source == nil || source.Info().From != 0 {
		return nil, ErrKeyspaceNotFound
	}
	from := source.Info()
	switch {
	case from.Filling || a.targetOf(source.id) != nil:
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

// addTarget makes the keyspace that is to replace source.
func (a *applier) addTarget(source *Keyspace, in GroupID) (proto.Message, error) {
	from := source.Info()
	if err := a.addKeyspace(&KeyspaceInfo{Name: from.Name, Settings: from.Settings, Filling: true, Group: in, From: source.id}); err != nil {
		return nil, err
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

// targetOf is Machine.Target, also for one that readers do not know of yet.
func (a *applier) targetOf(source KeyspaceID) *Keyspace {
	for _, k := range a.m.byID {
		if k.Info().From == source {
			return k
		}
	}
	return nil
}

func (a *applier) switchKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k, base := a.m.byID[KeyspaceID(d.uint32())], d.uint64()
	if err := d.ended(); err != nil {
		return nil, err
	}
	if k == nil || k.Info().From == 0 || a.m.filling[k.id] != nil {
		return nil, ErrKeyspaceNotFound
	}
	i := *k.Info()
	source := a.m.byID[i.From]
	if source == nil {
		return nil, ErrKeyspaceNotFound
	}
	was := source.Info()
	i.Settings, i.Filling, i.From, i.TermBase = was.Settings, false, 0, base
	if i.Origin = was.Origin; i.Origin == 0 {
		i.Origin = source.id
	}
	k.info.Store(&i)
	putKeyspace(a.batch, a.prefix, &i)
	a.created = append(a.created, k) // readers find it by its name now
	if was.Group != 0 {
		a.dropKeyspace(source)
	} else { // its rows stay until all members can have heard of this
		gone := *was
		gone.From = source.id
		a.m.catalog.put(k) // so that Current always finds one of the two
		source.info.Store(&gone)
		putKeyspace(a.batch, a.prefix, &gone)
	}
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) freezeKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k, target, on := a.m.byID[KeyspaceID(d.uint32())], KeyspaceID(d.uint32()), d.byte() == 1
	if err := d.ended(); err != nil {
		return nil, err
	}
	if k == nil || !k.Ready() {
		return nil, ErrKeyspaceNotFound
	}
	i := *k.Info()
	if i.Frozen != 0 && i.Frozen != target {
		return nil, ErrKeyspaceMoving
	}
	if i.Frozen = 0; on {
		i.Frozen = target
	}
	k.info.Store(&i)
	a.m.catalog.changes.Add(1) // the leader may have to end the freeze
	putKeyspace(a.batch, a.prefix, &i)
	return &pb.StatusResponse{Header: a.header()}, nil
}

func (a *applier) abandonKeyspace(body []byte) (proto.Message, error) {
	d := decoder{b: body}
	k := a.m.byID[KeyspaceID(d.uint32())]
	if err := d.ended(); err != nil {
		return nil, err
	}
	if k == nil || !k.Info().Filling && k.Info().From == 0 {
		return nil, ErrKeyspaceNotFound
	}
	a.dropKeyspace(k)
	return &pb.StatusResponse{Header: a.header()}, nil
}

// Hold keeps compactions on this member from removing rows until release is called.
func (k *Keyspace) Hold() (release func()) {
	k.held.Add(1)
	return func() { k.held.Add(-1) }
}

// CopyRevisions passes on the rows of all revisions after the given one, in parts of about
// partBytes, and returns the newest revision. Several calls give all rows of a keyspace that is
// in use, if Hold came before the first one. The rows are valid only during the call of put.
// If the error is mvcc.ErrDeleting, nothing was passed on, see RetryWhileDeleting.
func (k *Keyspace) CopyRevisions(after int64, partBytes int, put func(Filling) error) (last int64, err error) {
	last = k.kv.Rev()
	view, err := k.engine.Snapshot()
	if err != nil {
		return after, err
	}
	defer func() { _ = view.Close() }() // it was only read from
	if err := mvcc.CheckDeletesWritten(view, k.prefix); err != nil {
		return after, err
	}
	p := parts{size: partBytes, put: put}
	err = mvcc.EachRow(view, k.prefix, after+1, last, func(r mvcc.Row) error { return p.add(&p.now.Revisions, r) })
	if err == nil {
		err = p.flush()
	}
	return last, err
}

// CopyOthers passes on the rest of a frozen keyspace for a keyspace with another ID: its leases,
// users, alarms and its compaction.
func (k *Keyspace) CopyOthers(target KeyspaceID, partBytes int, put func(Filling) error) error {
	view, err := k.engine.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = view.Close() }() // it was only read from
	compacted, err := mvcc.ReadCompaction(view, k.prefix)
	if err != nil {
		return err
	}
	compacted.Finished = -1 // the copy has rows that are gone here
	b, p := engine.NewBatch(), parts{size: partBytes, put: put}
	compacted.Stage(b, prefixOf(k.group, target))
	if p.now.Others, err = FillBatch(b); err != nil {
		return err
	}
	prefix, own := k.prefix.Key(), string(rowKey(k.prefix, rowApplied))
	err = view.Scan(engine.Meta, prefix, engine.PrefixEnd(prefix), func(key, value []byte) (bool, error) {
		if string(key) == own || mvcc.IsMarker(key[len(prefix):]) {
			return true, nil
		}
		return true, p.add(&p.now.Others, mvcc.Row{Key: prefixOf(k.group, target).Key(key[len(prefix):]), Value: value})
	})
	if err != nil {
		return fmt.Errorf("copy leases and users: %w", err)
	}
	return p.flush()
}

// parts gathers rows.
type parts struct {
	size, bytes int
	now         Filling
	put         func(Filling) error
}

func (p *parts) add(to *[]mvcc.Row, r mvcc.Row) error {
	*to = append(*to, mvcc.Row{Key: slices.Clone(r.Key), Value: slices.Clone(r.Value)})
	if p.bytes += len(r.Key) + len(r.Value); p.bytes < p.size {
		return nil
	}
	return p.flush()
}

func (p *parts) flush() error {
	if len(p.now.Revisions)+len(p.now.Others) == 0 {
		return nil
	}
	err := p.put(p.now)
	p.now, p.bytes = Filling{}, 0
	return err
}
