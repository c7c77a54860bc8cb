package changefeed

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"

	"go.etcd.io/etcd/api/v3/authpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/lease"
)

// unknownTTLSeconds is the TTL given to a lease that had already expired when its keys were read.
const unknownTTLSeconds = 60

// Replayer replays the responses of ReadChanges and keeps the newest row of each key. Its memory does not
// grow with the number of keys: rows are sorted externally, first by key to drop the superseded ones, and
// then by revision for a snapshot. Its temporary files take up to about three times the largest size that the
// live rows had during the replay, regardless of the volume of changes. After an error, only Close may be
// called.
type Contents struct {
	Cursor
	opts ContentsOptions
	// generationByKeyspaceOrigin holds the current generation of each selected keyspace, by the ID that the
	// keyspace was created with.
	generations    map[uint32]*generation
	lastGeneration uint32
	// byKey holds the rows of all keyspaces, in the format described in record.go.
	byKey sorter
	// compactedRecords is the result of the last compaction of keySorter.
	compacted *spool
	dirty     bool
	// revisionSorter holds the rows of the last call to ExportKeyspace.
	byRevision sorter
}

// ReplayerOptions configures what a Replayer retains.
type ContentsOptions struct {
	// Filter reports whether to retain the keys of a keyspace. If it is nil, all keyspaces are retained.
	Filter func(origin uint32) bool
	// Dir is the directory for temporary files, or empty for the system default. Small contents need no
	// files.
	Dir string
	// TrackSizesOnly retains only a hash of each key and the size of its row. ExportKeyspace must not be
	// called.
	SizesOnly bool
}

// generation holds a keyspace's rows since its change stream last restarted. Dropping a generation discards
// its rows without touching them: the next compaction skips unknown generation IDs.
type generation struct {
	id uint32
	// firstRecordOffset is the offset of the generation's records in Replayer.compactedRecords. keyCount and
	// totalRowBytes are their count and size.
	start, keys, rowBytes int64
}

// NewReplayer returns an empty Replayer. The caller must close it.
func NewContents(o ContentsOptions) *Contents {
	empty := sorter{dir: o.Dir, bufferBytes: sortBufferBytes}
	return &Contents{opts: o, generations: map[uint32]*generation{}, byKey: empty, compacted: &spool{}, byRevision: empty}
}

// Close releases the buffers and temporary files.
func (c *Contents) Close() error { return errors.Join(c.byKey.close(), c.byRevision.close()) }

// Add applies the next response.
func (c *Contents) Add(r *metastorepb.ChangesResponse) error {
	if r.ClusterId != c.ClusterID {
		clear(c.generations)
	}
	if err := c.Cursor.Add(r); err != nil {
		return err
	}
	for _, origin := range r.Deleted {
		delete(c.generations, origin)
	}
	for _, changed := range r.Keyspaces {
		if Restarts(changed) {
			delete(c.generations, changed.Position.Origin)
		}
		if err := c.addRows(changed, math.MaxInt64); err != nil {
			return err
		}
	}
	return nil
}

// AddUpTo applies only one keyspace's rows from the next response, up to revision rev, and reports whether
// rev was reached. The keyspace's change stream must not restart before rev.
func (c *Contents) AddUpTo(r *metastorepb.ChangesResponse, origin uint32, rev int64) (reached bool, err error) {
	k := c.Get(origin)
	for _, changed := range r.Keyspaces {
		if changed.GetPosition().GetOrigin() != origin {
			continue
		}
		if Restarts(changed) || changed.AfterRevision != k.Position.Revision {
			return false, fmt.Errorf("%w: the changes end at revision %d", ErrCorrupt, k.Position.Revision)
		}
		k.Position = proto.CloneOf(k.Position)
		k.Position.Revision = min(changed.GetPosition().GetRevision(), rev)
		err = c.addRows(changed, rev)
	}
	return k.Position.Revision == rev, err
}

// Size returns the number of keys in a keyspace and the total size of their rows.
func (c *Contents) Size(origin uint32) (keys, rowBytes int64, err error) {
	g, err := c.compactedGeneration(origin)
	return g.keys, g.rowBytes, err
}

// ExportKeyspace returns a complete keyspace in the form that package etcdsnap writes. It has no history, and
// only the leases that have keys. Its row iterator can be called repeatedly, until the next call to
// ExportKeyspace or Close.
func (c *Contents) Export(origin uint32) (p etcdsnap.KeyspaceData, err error) {
	k := c.Get(origin)
	d := k.Description
	p = etcdsnap.KeyspaceData{Revision: k.Position.Revision, AuthEnabled: d.GetAuthEnabled(), AuthRevision: d.GetAuthRevision()}
	if p.Users, err = decodeAll[authpb.User](d.GetUsers()); err != nil {
		return p, err
	}
	if p.Roles, err = decodeAll[authpb.Role](d.GetRoles()); err != nil {
		return p, err
	}
	ttls, err := c.sortByRevision(origin)
	if err != nil {
		return p, err
	}
	for id, ttl := range ttls {
		p.Leases = append(p.Leases, lease.Lease{ID: lease.ID(id), TTLSeconds: cmp.Or(ttl, unknownTTLSeconds)})
	}
	p.Rows = func(put func(rev int64, row []byte) error) error {
		return c.byRevision.each(func(key, row []byte) error { return put(int64(binary.BigEndian.Uint64(key)), row) })
	}
	return p, nil
}

// compactionSlack is the number of sort buffers by which byKey may exceed twice its compacted size.
const compactionSlack = 4

func (c *Contents) addRows(changed *metastorepb.KeyspaceChanges, upTo int64) error {
	origin := changed.GetPosition().GetOrigin()
	if c.opts.Filter != nil && !c.opts.Filter(origin) {
		return nil
	}
	g := c.generations[origin]
	if g == nil {
		c.lastGeneration++
		g = &generation{id: c.lastGeneration}
		c.generations[origin] = g
	}
	var kv mvccpb.KeyValue
	var key, value []byte
	err := eachRow(changed.Rows, func(rev int64, deleted bool, row []byte) error {
		if err := decodeRow(row, &kv); err != nil || rev > upTo {
			return err
		}
		key, value = appendRecordKey(key[:0], g.id, kv.Key, c.opts.SizesOnly), value[:0]
		if !deleted {
			value = appendRecordValue(value, rev, changed.Leases[kv.Lease], row, kv.Key, c.opts.SizesOnly)
		}
		c.dirty = true
		return c.byKey.add(key, value)
	})
	if err != nil || c.byKey.runBytes() <= 2*c.compacted.sizeBytes+compactionSlack*int64(c.byKey.bufferBytes) {
		return err
	}
	return c.compact()
}

// compact drops the superseded rows, the tombstones and the old generations, and measures the current generations.
func (c *Contents) compact() (err error) {
	current := make(map[uint32]*generation, len(c.generations))
	for _, g := range c.generations {
		*g = generation{id: g.id}
		current[g.id] = g
	}
	c.dirty = false
	c.compacted, err = c.byKey.compact(func(key, value []byte, offset int64) bool {
		g := current[recordGeneration(key)]
		if g == nil || len(value) == 0 {
			return false
		}
		if g.keys++; g.keys == 1 {
			g.start = offset
		}
		g.rowBytes += recordRowBytes(value)
		return true
	})
	return err
}

// compactedGeneration returns the generation of a keyspace with up-to-date counts; an empty one if there is none.
func (c *Contents) compactedGeneration(origin uint32) (g *generation, err error) {
	if c.dirty {
		err = c.compact()
	}
	return cmp.Or(c.generations[origin], &generation{}), err
}

// sortByRevision fills byRevision with the rows of a keyspace, and returns the TTLs of their leases. Rows of one
// revision stay in key order: each member restores by itself, and all must get the same rows.
func (c *Contents) sortByRevision(origin uint32) (ttls map[int64]int64, err error) {
	g, err := c.compactedGeneration(origin)
	if err = errors.Join(err, c.byRevision.close()); err != nil {
		return nil, err
	}
	ttls = map[int64]int64{}
	var kv mvccpb.KeyValue
	var key, row []byte
	records := c.compacted.read(g.start)
	for i := range uint64(g.keys) {
		if !records.next() {
			return nil, cmp.Or(records.err, io.ErrUnexpectedEOF)
		}
		var rev, ttlSeconds int64
		rev, ttlSeconds, row = decodeRecord(row[:0], records.key, records.value)
		if err := decodeRow(row, &kv); err != nil {
			return nil, err
		}
		if kv.Lease != 0 {
			ttls[kv.Lease] = max(ttls[kv.Lease], ttlSeconds)
		}
		key = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(key[:0], uint64(rev)), i)
		if err := c.byRevision.add(key, row); err != nil {
			return nil, err
		}
	}
	return ttls, nil
}

func decodeAll[M any, P interface {
	*M
	proto.Message
}](encoded [][]byte) (all []P, err error) {
	for _, b := range encoded {
		m := P(new(M))
		if err := proto.Unmarshal(b, m); err != nil {
			return nil, fmt.Errorf("%w: decode a user or role: %w", ErrCorrupt, err)
		}
		all = append(all, m)
	}
	return all, nil
}
