package changefeed

import (
	"errors"
	"fmt"
	"hash/crc32"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

// KeyspaceSource is a keyspace on a member that has applied all of the keyspace's acknowledged writes.
type KeyspaceSource struct {
	// OriginalID is the ID that the keyspace was created with. It is stable across moves and restores.
	OriginalID state.KeyspaceID
	Name       string
	Settings   state.KeyspaceSettings
	// Keyspace is nil if the member does not have the keyspace yet or has just replaced it. OriginalID may
	// then be wrong.
	Keyspace *state.Keyspace
}

// ReadOptions configures ReadChanges.
type ReadOptions struct {
	ClusterID uint64
	// MaxResponseBytes is the approximate maximum size of a response.
	MaxResponseBytes int
	Now              time.Time
}

// ReadChanges builds the response to a request. sources lists all keyspaces that the client reads. The rows of the
// response may be passed to mvcc.ReleaseResponseBuffer.
func ReadChanges(sources []KeyspaceSource, r *metastorepb.ChangesRequest, o ReadOptions) (*metastorepb.ChangesResponse, error) {
	resp := &metastorepb.ChangesResponse{ClusterId: o.ClusterID}
	if r.ClusterId != o.ClusterID {
		resp.More = true
		return resp, nil
	}
	positions := make(map[uint32]*metastorepb.ChangesPosition, len(r.Positions))
	for _, p := range r.Positions {
		positions[p.Origin] = p
	}
	a := &responseBudget{remainingBytes: o.MaxResponseBytes}
	var all []*keyspaceReader
	for _, s := range sources {
		k := &keyspaceReader{responseBudget: a, KeyspaceSource: s, requestedPosition: positions[uint32(s.OriginalID)]}
		delete(positions, uint32(s.OriginalID))
		if a.remainingBytes <= 0 || s.Keyspace == nil {
			resp.More = true
			continue
		}
		switch err := k.readChanges(); {
		case k.Keyspace.IsDeleted(): // its rows may have been removed meanwhile, which also explains an error
			resp.More = true
		case err != nil:
			return nil, fmt.Errorf("read the changes of keyspace %q: %w", s.Name, err)
		default:
			resp.More = resp.More || !k.reachedLatestRevision
			all = append(all, k)
		}
	}
	for _, k := range all { // base snapshots get the space that the changes have left
		err := k.readBaseSnapshotChunk()
		if k.Keyspace.IsDeleted() {
			resp.More = true
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("copy keyspace %q: %w", k.Name, err)
		}
		k.Keyspace.HoldCompactionForReader(state.ChangeFeedReader{ID: r.Caller, FollowsAllKeyspaces: k.OriginalID != state.DefaultKeyspace}, k.responseChanges.Position.Revision+1, o.Now)
		if len(k.responseChanges.Rows) > 0 || !proto.Equal(k.responseChanges.Position, k.requestedPosition) || k.responseChanges.Beginning != metastorepb.ChangesBeginning_CHANGES_GO_ON {
			resp.Keyspaces = append(resp.Keyspaces, k.responseChanges)
		}
	}
	// A requested position that matches no source may still belong to a source whose OriginalID is wrong
	// because its Keyspace is nil.
	if !slices.ContainsFunc(sources, func(s KeyspaceSource) bool { return s.Keyspace == nil }) {
		resp.Deleted = slices.Sorted(maps.Keys(positions))
	}
	return resp, nil
}

// responseBudget tracks the remaining space in a response.
type responseBudget struct {
	remainingBytes int
}

// keyspaceReader reads one keyspace for a response.
type keyspaceReader struct {
	*responseBudget
	KeyspaceSource
	// requestedPosition is the position in the request, or nil if the client does not know the keyspace.
	requestedPosition *metastorepb.ChangesPosition
	responseChanges   *metastorepb.KeyspaceChanges
	// reachedLatestRevision is true if responseChanges reaches the latest revision.
	reachedLatestRevision bool
}

// readChanges reads the changes after the requested position. If they are unavailable, it restarts the
// keyspace's change stream.
func (k *keyspaceReader) readChanges() error {
	kv, beginning := k.Keyspace.KV(), metastorepb.ChangesBeginning_CHANGES_BEGIN_NEW
	latest := kv.Rev()
	if k.requestedPosition != nil {
		k.responseChanges = &metastorepb.KeyspaceChanges{Position: proto.CloneOf(k.requestedPosition), AfterRevision: k.requestedPosition.Revision}
		err := k.readFromPosition(latest)
		if !errors.Is(err, mvcc.ErrCompacted) && !errors.Is(err, errHistoryDiverged) {
			return errors.Join(err, k.addKeyspaceDescription())
		}
		beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP
		if k.requestedPosition.Id != uint32(k.Keyspace.ID()) && kv.OldestRetainedRev()-k.requestedPosition.Revision >= state.RevisionSafetyMargin {
			beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_RESTORED
		}
	}
	k.responseChanges = &metastorepb.KeyspaceChanges{
		Position:  &metastorepb.ChangesPosition{Origin: uint32(k.OriginalID), Revision: latest, Copying: true},
		Beginning: beginning,
	}
	k.reachedLatestRevision = true
	var err error
	k.responseChanges.Position.Sum, err = k.checksumAtRevision(latest)
	return errors.Join(err, k.addKeyspaceDescription())
}

// errHistoryDiverged means that the keyspace's revisions differ from those that the client has read. This
// happens after a new cluster is forced from a member that was missing some revisions.
var errHistoryDiverged = errors.New("changes: the history has diverged")

// readFromPosition reads the changes after the requested position, up to revision latest.
func (k *keyspaceReader) readFromPosition(latest int64) error {
	p := k.responseChanges.Position
	if p.Revision < 0 || p.Revision > latest || p.Revision == latest && p.Sub > 0 {
		return errHistoryDiverged
	}
	switch sum, err := k.checksumAtRevision(p.Revision); {
	case err != nil:
		return err
	case sum != 0 && p.Sum != 0 && sum != p.Sum:
		return errHistoryDiverged
	}
	full, rows := false, mvcc.NewResponseBuffer(k.estimateRowBufferBytes(latest-p.Revision))
	last, err := k.Keyspace.KV().ScanChanges(mvcc.Revision{Main: p.Revision + 1, Sub: p.Sub}, latest, func(at mvcc.Revision, row []byte) bool {
		if full = len(rows) > 0 && len(rows)+maxRowHeaderBytes+len(row) > k.remainingBytes; full {
			p.Revision, p.Sub = at.Main-1, at.Sub
			return false
		}
		rows = appendRow(rows, at.Main, at.Tombstone, row)
		return true
	})
	if err != nil {
		return err
	}
	if !full && last > p.Revision {
		p.Revision, p.Sub = last, 0
	}
	k.reachedLatestRevision = p.Revision == latest
	k.responseChanges.Rows = rows
	if k.remainingBytes -= len(rows); full {
		k.remainingBytes = 0
	}
	if p.Revision != k.requestedPosition.Revision {
		if p.Sum, err = k.checksumAtRevision(p.Revision); err != nil {
			return err
		}
	}
	return k.addLeaseTTLs(rows)
}

// typicalRowBytes is an estimate of the size of one revision's rows.
const typicalRowBytes = 384

// estimateRowBufferBytes returns the buffer size to preallocate for the given number of revisions. Growing the buffer
// instead would double the CPU cost.
func (k *keyspaceReader) estimateRowBufferBytes(revisions int64) int {
	return min(int(min(revisions, int64(k.remainingBytes)))*typicalRowBytes, k.remainingBytes)
}

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// checksumAtRevision returns ChangesPosition.Sum for a revision.
func (k *keyspaceReader) checksumAtRevision(rev int64) (sum uint32, err error) {
	_, err = k.Keyspace.KV().ScanChanges(mvcc.Revision{Main: rev}, rev, func(_ mvcc.Revision, row []byte) bool {
		sum = crc32.Checksum(row, crc32cTable)
		return false
	})
	if errors.Is(err, mvcc.ErrCompacted) {
		return 0, nil
	}
	return sum, err
}

// addLeaseTTLs adds the TTLs of the leases that the rows refer to to the response.
func (k *keyspaceReader) addLeaseTTLs(rows []byte) error {
	leases := k.Keyspace.Leases()
	if leases.Len() == 0 {
		return nil
	}
	var kv mvccpb.KeyValue
	return forEachRow(rows, func(_ int64, _ bool, row []byte) error {
		if err := decodeRow(row, &kv); err != nil || kv.Lease == 0 || k.responseChanges.Leases[kv.Lease] != 0 {
			return err
		}
		if l, ok := leases.Lookup(lease.ID(kv.Lease)); ok {
			if k.responseChanges.Leases == nil {
				k.responseChanges.Leases = map[int64]int64{}
			}
			k.responseChanges.Leases[kv.Lease] = l.TTLSeconds
		}
		return nil
	})
}

// addKeyspaceDescription adds the keyspace's description, unless the client already has it.
func (k *keyspaceReader) addKeyspaceDescription() error {
	p, users, s := k.responseChanges.Position, k.Keyspace.Auth(), k.Settings
	p.Id = uint32(k.Keyspace.ID())
	h := fnv.New64a()
	_, _ = fmt.Fprintln(h, k.Name, s.QuotaBytes, s.RequestsPerSecond, s.MaxWatchers, s.HistoryRetentionSeconds, users.Enabled(), users.Revision()) // writing to a hash never fails
	_, _ = h.Write(s.ClientCA)
	if p.Description == h.Sum64()|1 {
		return nil
	}
	p.Description = h.Sum64() | 1
	d := &metastorepb.KeyspaceDescription{
		Name: k.Name, AuthEnabled: users.Enabled(), AuthRevision: users.Revision(),
		Settings: &metastorepb.KeyspaceSettings{
			QuotaBytes: &s.QuotaBytes, RequestsPerSecond: &s.RequestsPerSecond, Watchers: &s.MaxWatchers,
			ClientCa: s.ClientCA, HistorySeconds: &s.HistoryRetentionSeconds,
		},
	}
	var errs [2]error
	d.Users, errs[0] = marshalAll(users.Users())
	d.Roles, errs[1] = marshalAll(users.Roles())
	k.responseChanges.Description = d
	k.remainingBytes -= proto.Size(d)
	return errors.Join(errs[:]...)
}

func marshalAll[M proto.Message](all []M) (encoded [][]byte, err error) {
	for _, m := range all {
		b, err := proto.Marshal(m)
		if err != nil {
			return nil, err
		}
		encoded = append(encoded, b)
	}
	return encoded, nil
}

// maxSnapshotKeysPerRange is the maximum number of keys that one Range call reads for a base snapshot.
const maxSnapshotKeysPerRange = 256

var errResponseTooLarge = errors.New("changes: the range exceeds the response size")

// readBaseSnapshotChunk adds the next chunk of the base snapshot, with the keys as of the position's revision.
func (k *keyspaceReader) readBaseSnapshotChunk() error {
	p := k.responseChanges.Position
	for limit := int64(maxSnapshotKeysPerRange); p.Copying && k.reachedLatestRevision && k.remainingBytes > 0; {
		bytes := 0
		o := mvcc.RangeOptions{Rev: p.Revision, Limit: limit, SkipCount: true, ReserveBytes: func(n int) error {
			if bytes += n; limit > 1 && bytes > k.remainingBytes {
				return errResponseTooLarge
			}
			return nil
		}}
		from := p.CopyFrom
		if len(from) == 0 {
			from = []byte{0}
		}
		result, err := k.Keyspace.KV().Range(from, []byte{0}, o)
		switch {
		case errors.Is(err, errResponseTooLarge):
			limit = max(limit/4, 1)
			continue
		case errors.Is(err, mvcc.ErrCompacted): // the next response will use a newer revision
			return nil
		case err != nil:
			return err
		}
		if err := k.addBaseSnapshotRows(result.KVs); err != nil {
			return err
		}
		if n := len(result.KVs); int64(n) < limit {
			p.Copying, p.CopyFrom, k.responseChanges.Copied = false, nil, true
		} else {
			p.CopyFrom = append(slices.Clone(result.KVs[n-1].Key), 0)
		}
	}
	return nil
}

func (k *keyspaceReader) addBaseSnapshotRows(kvs []*mvccpb.KeyValue) (err error) {
	var row []byte
	before := len(k.responseChanges.Rows)
	for _, kv := range kvs {
		if row, err = (proto.MarshalOptions{}).MarshalAppend(row[:0], kv); err != nil {
			return err
		}
		k.responseChanges.Rows = appendRow(k.responseChanges.Rows, kv.ModRevision, false, row)
	}
	k.remainingBytes -= len(k.responseChanges.Rows) - before
	return k.addLeaseTTLs(k.responseChanges.Rows[before:])
}
