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

// expiredLeaseTTLSeconds is the TTL that an exported snapshot gives to a lease whose real TTL is unknown,
// because the lease had already expired when its keys were read.
const expiredLeaseTTLSeconds = 60

// Replayer reconstructs the contents of keyspaces by applying the responses of ReadChanges, keeping the
// newest row of each key. Its memory does not grow with the number of keys, because rows are sorted on disk:
// first by key to drop the superseded ones, and then by revision to export a snapshot. Its temporary files
// take up to about three times the largest size that the live rows had during the replay, regardless of the
// volume of changes. After an error, only Close may be called.
type Replayer struct {
	Cursor
	opts ReplayerOptions
	// generationByOriginalKeyspaceID holds the current rowGeneration of each retained keyspace, keyed by the
	// ID that the keyspace was created with.
	generationByOriginalKeyspaceID map[uint32]*rowGeneration
	lastGenerationID               uint32
	// keySorter sorts the rows of all keyspaces by key, encoded in the format described in record.go.
	keySorter externalSorter
	// compactedRecords holds the live rows, sorted by key, as of the last call to dropObsoleteRows.
	compactedRecords       *recordSpool
	changedSinceCompaction bool
	// revisionSorter holds the rows of the keyspace that ExportKeyspace last exported, sorted by revision.
	revisionSorter externalSorter
}

// ReplayerOptions configures what a Replayer retains.
type ReplayerOptions struct {
	// ShouldRetainKeyspace reports whether to retain the keys of a keyspace, given the ID that the keyspace
	// was created with. If the function is nil, all keyspaces are retained.
	ShouldRetainKeyspace func(originalID uint32) bool
	// TempDir is the directory for temporary files, or empty for the system default. No files are created as
	// long as the data is small enough for the sort buffers.
	TempDir string
	// TrackSizesOnly makes the Replayer retain only a hash of each key and the size of its row, which is
	// enough for KeyspaceSize. ExportKeyspace must not be called in this mode.
	TrackSizesOnly bool
}

// rowGeneration identifies the set of rows that the Replayer has stored for one keyspace. A new generation
// begins whenever the keyspace's change feed starts over.
//
// Every stored row is tagged with its generation's ID. Discarding an old generation is therefore cheap:
// dropObsoleteRows later removes the rows whose ID is no longer in use.
type rowGeneration struct {
	id uint32
	// firstRecordOffset is where the generation's rows start in Replayer.compactedRecords. keyCount is the
	// number of those rows, and totalRowBytes is their total size.
	firstRecordOffset, keyCount, totalRowBytes int64
}

// NewReplayer returns an empty Replayer. The caller must close it.
func NewReplayer(o ReplayerOptions) *Replayer {
	empty := externalSorter{tempDir: o.TempDir, maxBufferBytes: sortBufferBytes}
	return &Replayer{
		opts: o, generationByOriginalKeyspaceID: map[uint32]*rowGeneration{}, keySorter: empty,
		compactedRecords: &recordSpool{}, revisionSorter: empty,
	}
}

// Close releases the buffers and temporary files.
func (c *Replayer) Close() error { return errors.Join(c.keySorter.close(), c.revisionSorter.close()) }

// ApplyResponse applies the next change feed response to the reconstructed keyspaces.
func (c *Replayer) ApplyResponse(r *metastorepb.ChangesResponse) error {
	if r.ClusterId != c.ClusterID {
		clear(c.generationByOriginalKeyspaceID)
	}
	if err := c.Cursor.ApplyResponse(r); err != nil {
		return err
	}
	for _, originalID := range r.Deleted {
		delete(c.generationByOriginalKeyspaceID, originalID)
	}
	for _, changed := range r.Keyspaces {
		if RestartsChangeFeed(changed) {
			delete(c.generationByOriginalKeyspaceID, changed.Position.Origin)
		}
		if err := c.addRows(changed, math.MaxInt64); err != nil {
			return err
		}
	}
	return nil
}

// ApplyUpToRevision is like ApplyResponse, but applies only one keyspace's changes, up to revision rev. It
// reports whether rev was reached. It returns an error if the response does not continue from the last
// revision that was applied.
func (c *Replayer) ApplyUpToRevision(r *metastorepb.ChangesResponse, originalID uint32, rev int64) (reached bool, err error) {
	k := c.KeyspaceByOriginalID(originalID)
	for _, changed := range r.Keyspaces {
		if changed.GetPosition().GetOrigin() != originalID {
			continue
		}
		if RestartsChangeFeed(changed) || changed.AfterRevision != k.Position.Revision {
			return false, fmt.Errorf("%w: the change feed has a gap or restarts after revision %d", ErrCorrupt, k.Position.Revision)
		}
		k.Position = proto.CloneOf(k.Position)
		k.Position.Revision = min(changed.GetPosition().GetRevision(), rev)
		err = c.addRows(changed, rev)
	}
	return k.Position.Revision == rev, err
}

// KeyspaceSize returns the number of keys in a keyspace and the total size of their rows.
func (c *Replayer) KeyspaceSize(originalID uint32) (keys, rowBytes int64, err error) {
	g, err := c.compactAndGetGeneration(originalID)
	return g.keyCount, g.totalRowBytes, err
}

// ExportKeyspace returns the contents of a keyspace in the form from which package etcdsnap writes a snapshot
// file. The result has no history, and only the leases that have keys. Its ForEachRow can be called
// repeatedly, until the next call to ExportKeyspace or Close.
func (c *Replayer) ExportKeyspace(originalID uint32) (p etcdsnap.KeyspaceData, err error) {
	k := c.KeyspaceByOriginalID(originalID)
	d := k.Description
	p = etcdsnap.KeyspaceData{Revision: k.Position.Revision, AuthEnabled: d.GetAuthEnabled(), AuthRevision: d.GetAuthRevision()}
	if p.Users, err = unmarshalAll[authpb.User](d.GetUsers()); err != nil {
		return p, err
	}
	if p.Roles, err = unmarshalAll[authpb.Role](d.GetRoles()); err != nil {
		return p, err
	}
	ttls, err := c.sortByRevision(originalID)
	if err != nil {
		return p, err
	}
	for id, ttl := range ttls {
		p.Leases = append(p.Leases, lease.Lease{ID: lease.ID(id), TTLSeconds: cmp.Or(ttl, expiredLeaseTTLSeconds)})
	}
	p.ForEachRow = func(put func(rev int64, row []byte) error) error {
		return c.revisionSorter.forEachRecord(func(key, row []byte) error { return put(int64(binary.BigEndian.Uint64(key)), row) })
	}
	return p, nil
}

// minSortBuffersBetweenCompactions keeps the Replayer from compacting its rows too often while there is
// little data. It compacts them when their size exceeds twice the size after the last compaction, plus this
// many sort buffers.
const minSortBuffersBetweenCompactions = 4

func (c *Replayer) addRows(changed *metastorepb.KeyspaceChanges, upTo int64) error {
	originalID := changed.GetPosition().GetOrigin()
	if c.opts.ShouldRetainKeyspace != nil && !c.opts.ShouldRetainKeyspace(originalID) {
		return nil
	}
	g := c.generationByOriginalKeyspaceID[originalID]
	if g == nil {
		c.lastGenerationID++
		g = &rowGeneration{id: c.lastGenerationID}
		c.generationByOriginalKeyspaceID[originalID] = g
	}
	var kv mvccpb.KeyValue
	var key, value []byte
	err := forEachRow(changed.Rows, func(rev int64, deleted bool, row []byte) error {
		if err := decodeRow(row, &kv); err != nil || rev > upTo {
			return err
		}
		key = appendRecordKey(key[:0], g.id, kv.Key, c.opts.TrackSizesOnly)
		value = value[:0]
		if !deleted {
			value = appendRecordValue(value, rev, changed.Leases[kv.Lease], row, kv.Key, c.opts.TrackSizesOnly)
		}
		c.changedSinceCompaction = true
		return c.keySorter.addRecord(key, value)
	})
	if err != nil ||
		c.keySorter.totalRunBytes() <= 2*c.compactedRecords.sizeBytes+minSortBuffersBetweenCompactions*int64(c.keySorter.maxBufferBytes) {
		return err
	}
	return c.dropObsoleteRows()
}

// dropObsoleteRows removes overwritten rows, tombstones and the rows of discarded generations from keySorter.
// It also recomputes the key count and size of each remaining generation.
func (c *Replayer) dropObsoleteRows() (err error) {
	current := make(map[uint32]*rowGeneration, len(c.generationByOriginalKeyspaceID))
	for _, g := range c.generationByOriginalKeyspaceID {
		*g = rowGeneration{id: g.id}
		current[g.id] = g
	}
	c.changedSinceCompaction = false
	c.compactedRecords, err = c.keySorter.mergeIntoSingleRun(func(key, value []byte, offset int64) bool {
		g := current[decodeGenerationID(key)]
		if g == nil || len(value) == 0 {
			return false
		}
		if g.keyCount++; g.keyCount == 1 {
			g.firstRecordOffset = offset
		}
		g.totalRowBytes += decodeRowSize(value)
		return true
	})
	return err
}

// compactAndGetGeneration drops obsolete rows and then returns the rowGeneration of a keyspace, with an
// up-to-date key count and size. For an unknown keyspace, it returns an empty one.
func (c *Replayer) compactAndGetGeneration(originalID uint32) (g *rowGeneration, err error) {
	if c.changedSinceCompaction {
		err = c.dropObsoleteRows()
	}
	return cmp.Or(c.generationByOriginalKeyspaceID[originalID], &rowGeneration{}), err
}

// sortByRevision fills revisionSorter with the rows of a keyspace, and returns the TTLs of their leases by
// lease ID. Rows of the same revision stay in key order, which makes the result deterministic. That matters
// because each member runs the restore independently, and all must end up with identical data.
func (c *Replayer) sortByRevision(originalID uint32) (ttls map[int64]int64, err error) {
	g, err := c.compactAndGetGeneration(originalID)
	if err = errors.Join(err, c.revisionSorter.close()); err != nil {
		return nil, err
	}
	ttls = map[int64]int64{}
	var kv mvccpb.KeyValue
	var key, row []byte
	records := c.compactedRecords.newReader(g.firstRecordOffset)
	for i := range uint64(g.keyCount) {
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
		if err := c.revisionSorter.addRecord(key, row); err != nil {
			return nil, err
		}
	}
	return ttls, nil
}

func unmarshalAll[M any, P interface {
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
