package state

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/etcd/api/v3/authpb"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
)

// These commands copy the data of a source into its replica. A load replaces all keys and leases:
//
//	KindReplicaDiscard     enters PhaseLoading; repeated until no old row is left
//	KindReplicaAuth        replaces the users and roles
//	KindReplicaChanges     adds the leases
//	KindReplicaRows        adds the snapshot's rows
//	KindReplicaFinishLoad  enters PhaseFollowing
//
// After that, KindReplicaChanges and KindReplicaAuth keep the replica current. Each body starts with
// Replication.Session (8 bytes), so that the commands of a deposed leader have no effect. Integers are big endian,
// and lists and byte strings have a uvarint length.

func newReplicaCommand(kind CommandKind, session uint64, fields ...int64) Command {
	b := binary.BigEndian.AppendUint64(nil, session)
	for _, f := range fields {
		b = binary.BigEndian.AppendUint64(b, uint64(f))
	}
	return Command{Kind: kind, Body: b}
}

// NewReplicaDiscardCommand returns the command that deletes all leases, and the rows in from <= revision < to.
// compactRev is the compact revision of the snapshot to load. The body has these three, 8 bytes each.
func NewReplicaDiscardCommand(session uint64, from, to, compactRev int64) Command {
	return newReplicaCommand(KindReplicaDiscard, session, from, to, compactRev)
}

// NewReplicaRowsCommand returns the command that adds the next rows of a snapshot. The body has the list of their
// keys and values.
func NewReplicaRowsCommand(session uint64, rows []mvcc.Row) Command {
	c := newReplicaCommand(KindReplicaRows, session)
	c.Body = appendRows(c.Body, rows)
	return c
}

// NewReplicaFinishLoadCommand returns the command that makes the loaded rows readable.
func NewReplicaFinishLoadCommand(session uint64) Command {
	return newReplicaCommand(KindReplicaFinishLoad, session)
}

// NewReplicaAuthCommand returns the command that replaces all users and roles. The body has the auth revision (8
// bytes), the enabled flag (1 byte), and the lists of the marshaled users and roles.
func NewReplicaAuthCommand(
	session uint64, enabled bool, revision uint64, users []*authpb.User, roles []*authpb.Role,
) (c Command, err error) {
	c = newReplicaCommand(KindReplicaAuth, session, int64(revision))
	if c.Body = append(c.Body, 0); enabled {
		c.Body[len(c.Body)-1] = 1
	}
	if c.Body, err = appendMessages(c.Body, users); err == nil {
		c.Body, err = appendMessages(c.Body, roles)
	}
	return c, err
}

// ReplicaChanges are changes of a source. They are applied in the order of the fields.
type ReplicaChanges struct {
	// Leases are added, or get a new TTL.
	Leases []lease.Lease
	// Events are those of whole revisions. They are applied up to the first revision that does not continue the
	// replica's history; the response's revision shows how far that was.
	Events []*mvccpb.Event
	// RevokedLeases are removed, unless they still have keys, whose delete events have yet to arrive.
	RevokedLeases []lease.ID
	// CompactRev is the source's compact revision, or nil.
	CompactRev *int64
}

// NewReplicaChangesCommand returns the command that applies c. The body has the compact revision (8 bytes, -1 for
// none), the list of lease IDs and TTLs (8 bytes each), the list of marshaled events, and the list of revoked
// lease IDs.
func NewReplicaChangesCommand(session uint64, c ReplicaChanges) (Command, error) {
	compactRev := int64(-1)
	if c.CompactRev != nil {
		compactRev = *c.CompactRev
	}
	b := binary.AppendUvarint(newReplicaCommand(KindReplicaChanges, session, compactRev).Body, uint64(len(c.Leases)))
	for _, l := range c.Leases {
		b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(l.ID)), uint64(l.TTLSeconds))
	}
	b, err := appendMessages(b, c.Events)
	b = binary.AppendUvarint(b, uint64(len(c.RevokedLeases)))
	for _, id := range c.RevokedLeases {
		b = binary.BigEndian.AppendUint64(b, uint64(id))
	}
	return Command{Kind: KindReplicaChanges, Body: b}, err
}

func appendMessages[M proto.Message](b []byte, all []M) (_ []byte, err error) {
	b = binary.AppendUvarint(b, uint64(len(all)))
	for _, m := range all {
		if b, err = (proto.MarshalOptions{}).MarshalAppend(binary.AppendUvarint(b, uint64(proto.Size(m))), m); err != nil {
			return nil, err
		}
	}
	return b, nil
}

func readMessages[T any, M interface {
	*T
	proto.Message
}](d *decoder) []M {
	all := make([]M, d.readListLen(1))
	for i := range all {
		all[i] = new(T)
		if err := proto.Unmarshal(d.readBytes(), all[i]); err != nil {
			d.setError("%T: %v", all[i], err)
		}
	}
	return all
}

// inReplicaSession adapts a function for a command whose body starts with the replica's current session.
func inReplicaSession(apply func(*applier, *decoder) error) applyFunc {
	return withDecoder(func(a *applier, d *decoder) error {
		session := d.readUint64()
		if r := a.replication; session == 0 || session != r.Session || !r.IsReplica() {
			return ErrStaleReplication
		}
		return apply(a, d)
	})
}

func (a *applier) discardReplicaRows(d *decoder) error {
	from := int64(d.readUint64())
	to := int64(d.readUint64())
	compactRev := int64(d.readUint64())
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	k := a.keyspace
	k.KV().Retire(0)
	k.replicaImporter = nil
	k.permissionChecksByLease = nil
	for _, id := range a.leases.ListIDs() {
		_, _ = a.leases.Revoke(a.engineBatch, id) // it fails only for a lease that does not exist
	}
	next := *a.replication
	next.Phase = PhaseLoading
	next.Cancelable = false
	next.Promotion = nil
	next.Fences = nil
	a.setReplication(next)
	return k.KV().DiscardRows(a.engineBatch, from, to, compactRev)
}

// ensureReplicaImporter creates the importer of the current load. After a restart, it indexes the rows that were
// loaded before.
func (a *applier) ensureReplicaImporter() (err error) {
	if k := a.keyspace; k.replicaImporter == nil {
		memory := &a.machine.sharedWriterMemory
		if k.id == DefaultKeyspace {
			memory = nil
		}
		k.replicaImporter, err = mvcc.NewImporter(k.engine, k.keyPrefix, memory)
	}
	return err
}

func (a *applier) loadReplicaRows(d *decoder) error {
	if a.replication.Phase != PhaseLoading {
		return ErrStaleReplication
	}
	rows := d.readRows()
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	if err := a.ensureReplicaImporter(); err != nil {
		return err
	}
	k := a.keyspace
	if err := k.replicaImporter.AddRows(a.engineBatch, rows, func([]byte, int64, int64) {}); err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedCommand, err)
	}
	k.KV().Retire(k.replicaImporter.RowBytes())
	return nil
}

func (a *applier) finishReplicaLoad(*decoder) error {
	if a.replication.Phase != PhaseLoading {
		return ErrStaleReplication
	}
	if err := a.ensureReplicaImporter(); err != nil {
		return err
	}
	k := a.keyspace
	kv, err := k.replicaImporter.Finish()
	if err != nil {
		return err
	}
	kv.ForEachLeasedKey(func(id int64, key []byte) {
		// In etcd, a key whose lease is missing never expires. Detaching it would change the replica's hash.
		a.ensureLease(lease.ID(id), lease.MaxTTLSeconds)
		_ = a.leases.AttachKey(lease.ID(id), key) // it fails only for a lease that does not exist
	})
	a.kvWriter.Publish()
	k.replicaImporter = nil
	a.kvWriter = kv.BeginBatch(a.engineBatch)
	k.setKeyStore(kv, a.machine.opts)
	a.kvWriter.InvalidateCheckpoints(a.entryIndex)
	a.announceNewHistory()
	next := *a.replication
	next.Phase = PhaseFollowing
	next.Error = ""
	a.setReplication(next)
	return nil
}

func (a *applier) ensureLease(id lease.ID, ttlSeconds int64) {
	if _, ok := a.leases.Lookup(id); !ok && id != 0 {
		a.leases.Put(a.engineBatch, id, ttlSeconds)
	}
}

func (a *applier) replaceAuth(d *decoder) error {
	revision := d.readUint64()
	enabled := d.readByte() == 1
	users := readMessages[authpb.User](d)
	roles := readMessages[authpb.Role](d)
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	next, err := a.authState.Replace(a.engineBatch, enabled, revision, users, roles)
	if err != nil {
		return fmt.Errorf("%w: %w", ErrMalformedCommand, err)
	}
	a.authState = next
	a.keyspace.permissionChecksByLease = nil
	if !enabled {
		a.tokens.Clear()
	}
	return nil
}

func (a *applier) applyReplicaChanges(d *decoder) error {
	compactRev := int64(d.readUint64())
	leases := make([]lease.Lease, d.readListLen(16))
	for i := range leases {
		leases[i] = lease.Lease{ID: lease.ID(d.readUint64()), TTLSeconds: int64(d.readUint64())}
	}
	events := readMessages[mvccpb.Event](d)
	revoked := make([]lease.ID, d.readListLen(8))
	for i := range revoked {
		revoked[i] = lease.ID(d.readUint64())
	}
	if err := d.checkCommandFullyRead(); err != nil {
		return err
	}
	for _, l := range leases {
		a.leases.Put(a.engineBatch, l.ID, l.TTLSeconds)
	}
	if a.replication.Phase == PhaseLoading {
		return nil
	}
	for n := a.countNextRevisionEvents(events); n > 0; n = a.countNextRevisionEvents(events) {
		if err := a.applySourceRevision(events[:n]); err != nil {
			return err
		}
		events = events[n:]
	}
	for _, id := range revoked {
		if a.leases.KeyCount(id) == 0 {
			delete(a.keyspace.permissionChecksByLease, id)
			_, _ = a.leases.Revoke(a.engineBatch, id) // it fails only if the lease is already gone
		}
	}
	if compactRev >= 0 && a.kvWriter.Compact(compactRev) == nil { // it fails only for a revision that is out of range
		a.compactRev = compactRev
	}
	return nil
}

// countNextRevisionEvents returns how many of the leading events belong to the keyspace's next revision. It returns
// 0 if applying them would not produce the source's rows, which means that the two histories differ.
func (a *applier) countNextRevisionEvents(events []*mvccpb.Event) (n int) {
	type keyVersion struct{ createRev, version int64 } // zero for a key that does not exist
	rev := a.currentRev + 1
	changed := map[string]keyVersion{}
	for ; n < len(events) && events[n].Kv.GetModRevision() == rev; n++ {
		kv := events[n].Kv
		v, ok := changed[string(kv.Key)]
		if !ok {
			a.kvWriter.ForEachKey(kv.Key, nil, func(current *mvccpb.KeyValue) bool {
				v = keyVersion{current.CreateRevision, current.Version}
				return false
			})
		}
		switch isDelete := events[n].Type == mvccpb.Event_DELETE; {
		case len(kv.Key) == 0:
			return 0
		case isDelete && v.version == 0:
			return 0
		case isDelete:
			v = keyVersion{}
		case v.version == 0:
			v = keyVersion{rev, 1}
		default:
			v.version++
		}
		if v != (keyVersion{kv.CreateRevision, kv.Version}) {
			return 0
		}
		changed[string(kv.Key)] = v
	}
	return n
}

func (a *applier) applySourceRevision(events []*mvccpb.Event) error {
	c := a.beginWriteTxn()
	defer c.finish()
	for _, ev := range events {
		if ev.Type == mvccpb.Event_DELETE {
			c.deleteKeys(ev.Kv.Key, nil)
			continue
		}
		// A lease that is still unknown has since been revoked on the source, so it gets the shortest TTL.
		a.ensureLease(lease.ID(ev.Kv.Lease), 1)
		if _, err := c.put(&pb.PutRequest{Key: ev.Kv.Key, Value: ev.Kv.Value, Lease: ev.Kv.Lease}); err != nil {
			return err
		}
	}
	return nil
}
