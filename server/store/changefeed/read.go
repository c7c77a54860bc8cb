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

// Source is a keyspace on a member that has applied all of the keyspace's acknowledged writes.
type Source struct {
	// Origin is the ID that the keyspace was created with. It is stable across moves and restores.
	Origin   state.KeyspaceID
	Name     string
	Settings state.KeyspaceSettings
	// Keyspace is nil if the member does not have the keyspace yet or has just replaced it. OriginalID may
	// then be wrong.
	Keyspace *state.Keyspace
}

// ReadOptions configures ReadChanges.
type ReadOptions struct {
	ClusterID uint64
	// MaxBytes is the approximate maximum size of a response.
	MaxBytes int
	Now      time.Time
}

// Read builds the response to a request. sources lists all keyspaces that the client reads. The rows of the
// response may be passed to mvcc.ReleaseResponseBuffer.
func Read(sources []Source, r *metastorepb.ChangesRequest, o ReadOptions) (*metastorepb.ChangesResponse, error) {
	resp := &metastorepb.ChangesResponse{ClusterId: o.ClusterID}
	if r.ClusterId != o.ClusterID {
		resp.More = true
		return resp, nil
	}
	positions := make(map[uint32]*metastorepb.ChangesPosition, len(r.Positions))
	for _, p := range r.Positions {
		positions[p.Origin] = p
	}
	a := &responseBudget{remainingBytes: o.MaxBytes}
	var all []*keyspaceReader
	for _, s := range sources {
		k := &keyspaceReader{responseBudget: a, Source: s, requested: positions[uint32(s.Origin)]}
		delete(positions, uint32(s.Origin))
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
			resp.More = resp.More || !k.upToDate
			all = append(all, k)
		}
	}
	for _, k := range all { // base snapshots get the space that the changes have left
		err := k.readCopy()
		if k.Keyspace.IsDeleted() {
			resp.More = true
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("copy keyspace %q: %w", k.Name, err)
		}
		k.Keyspace.HoldChanges(state.ChangesReader{ID: r.Caller, ClusterWide: k.Origin != state.DefaultKeyspace}, k.out.Position.Revision+1, o.Now)
		if len(k.out.Rows) > 0 || !proto.Equal(k.out.Position, k.requested) || k.out.Beginning != metastorepb.ChangesBeginning_CHANGES_GO_ON {
			resp.Keyspaces = append(resp.Keyspaces, k.out)
		}
	}
	// A requested position that matches no source may still belong to a source whose OriginalID is wrong
	// because its Keyspace is nil.
	if !slices.ContainsFunc(sources, func(s Source) bool { return s.Keyspace == nil }) {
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
	Source
	// requested is the position in the request, or nil if the client does not know the keyspace.
	requested *metastorepb.ChangesPosition
	out       *metastorepb.KeyspaceChanges
	// reachedLatestRevision is true if responseChanges reaches the latest revision.
	upToDate bool
}

// readChanges reads the changes after the requested position. If they are unavailable, it restarts the
// keyspace's change stream.
func (k *keyspaceReader) readChanges() error {
	kv, beginning := k.Keyspace.KV(), metastorepb.ChangesBeginning_CHANGES_BEGIN_NEW
	latest := kv.Rev()
	if k.requested != nil {
		k.out = &metastorepb.KeyspaceChanges{Position: proto.CloneOf(k.requested), AfterRevision: k.requested.Revision}
		err := k.readFromPosition(latest)
		if !errors.Is(err, mvcc.ErrCompacted) && !errors.Is(err, errHistoryDiverged) {
			return errors.Join(err, k.describe())
		}
		beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP
		if k.requested.Id != uint32(k.Keyspace.ID()) && kv.OldestRetainedRev()-k.requested.Revision >= state.RevisionGap {
			beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_RESTORED
		}
	}
	k.out = &metastorepb.KeyspaceChanges{
		Position:  &metastorepb.ChangesPosition{Origin: uint32(k.Origin), Revision: latest, Copying: true},
		Beginning: beginning,
	}
	k.upToDate = true
	var err error
	k.out.Position.Sum, err = k.checksumAt(latest)
	return errors.Join(err, k.describe())
}

// errHistoryDiverged means that the keyspace's revisions differ from those that the client has read. This
// happens after a new cluster is forced from a member that was missing some revisions.
var errHistoryDiverged = errors.New("changes: the history has diverged")

// readFromPosition reads the changes after the requested position, up to revision latest.
func (k *keyspaceReader) readFromPosition(latest int64) error {
	p := k.out.Position
	if p.Revision < 0 || p.Revision > latest || p.Revision == latest && p.Sub > 0 {
		return errHistoryDiverged
	}
	switch sum, err := k.checksumAt(p.Revision); {
	case err != nil:
		return err
	case sum != 0 && p.Sum != 0 && sum != p.Sum:
		return errHistoryDiverged
	}
	full, rows := false, mvcc.NewResponseBuffer(k.estimateBytes(latest-p.Revision))
	last, err := k.Keyspace.KV().Changes(mvcc.Revision{Main: p.Revision + 1, Sub: p.Sub}, latest, func(at mvcc.Revision, row []byte) bool {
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
	k.upToDate = p.Revision == latest
	k.out.Rows = rows
	if k.remainingBytes -= len(rows); full {
		k.remainingBytes = 0
	}
	if p.Revision != k.requested.Revision {
		if p.Sum, err = k.checksumAt(p.Revision); err != nil {
			return err
		}
	}
	return k.addLeases(rows)
}

// typicalRowBytes is an estimate of the size of one revision's rows.
const typicalRowBytes = 384

// estimateBytes returns the buffer size to preallocate for the given number of revisions. Growing the buffer
// instead would double the CPU cost.
func (k *keyspaceReader) estimateBytes(revisions int64) int {
	return min(int(min(revisions, int64(k.remainingBytes)))*typicalRowBytes, k.remainingBytes)
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// checksumAt returns ChangesPosition.Sum for a revision.
func (k *keyspaceReader) checksumAt(rev int64) (sum uint32, err error) {
	_, err = k.Keyspace.KV().Changes(mvcc.Revision{Main: rev}, rev, func(_ mvcc.Revision, row []byte) bool {
		sum = crc32.Checksum(row, castagnoli)
		return false
	})
	if errors.Is(err, mvcc.ErrCompacted) {
		return 0, nil
	}
	return sum, err
}

// addLeases adds the TTLs of the leases that the rows refer to to the response.
func (k *keyspaceReader) addLeases(rows []byte) error {
	leases := k.Keyspace.Leases()
	if leases.Len() == 0 {
		return nil
	}
	var kv mvccpb.KeyValue
	return eachRow(rows, func(_ int64, _ bool, row []byte) error {
		if err := decodeRow(row, &kv); err != nil || kv.Lease == 0 || k.out.Leases[kv.Lease] != 0 {
			return err
		}
		if l, ok := leases.Lookup(lease.ID(kv.Lease)); ok {
			if k.out.Leases == nil {
				k.out.Leases = map[int64]int64{}
			}
			k.out.Leases[kv.Lease] = l.TTLSeconds
		}
		return nil
	})
}

// describe adds the keyspace's description, unless the client already has it.
func (k *keyspaceReader) describe() error {
	p, users, s := k.out.Position, k.Keyspace.Auth(), k.Settings
	p.Id = uint32(k.Keyspace.ID())
	h := fnv.New64a()
	_, _ = fmt.Fprintln(h, k.Name, s.QuotaBytes, s.RequestsPerSecond, s.Watchers, s.HistorySeconds, users.Enabled(), users.Revision()) // writing to a hash never fails
	_, _ = h.Write(s.ClientCA)
	if p.Description == h.Sum64()|1 {
		return nil
	}
	p.Description = h.Sum64() | 1
	d := &metastorepb.KeyspaceDescription{
		Name: k.Name, AuthEnabled: users.Enabled(), AuthRevision: users.Revision(),
		Settings: &metastorepb.KeyspaceSettings{
			QuotaBytes: &s.QuotaBytes, RequestsPerSecond: &s.RequestsPerSecond, Watchers: &s.Watchers,
			ClientCa: s.ClientCA, HistorySeconds: &s.HistorySeconds,
		},
	}
	var errs [2]error
	d.Users, errs[0] = encodeAll(users.Users())
	d.Roles, errs[1] = encodeAll(users.Roles())
	k.out.Description = d
	k.remainingBytes -= proto.Size(d)
	return errors.Join(errs[:]...)
}

func encodeAll[M proto.Message](all []M) (encoded [][]byte, err error) {
	for _, m := range all {
		b, err := proto.Marshal(m)
		if err != nil {
			return nil, err
		}
		encoded = append(encoded, b)
	}
	return encoded, nil
}

// maxCopyKeys is the maximum number of keys that one Range call reads for a base snapshot.
const maxCopyKeys = 256

var errTooLarge = errors.New("changes: the range exceeds the response size")

// readCopy adds the next chunk of the base snapshot, with the keys as of the position's revision.
func (k *keyspaceReader) readCopy() error {
	p := k.out.Position
	for limit := int64(maxCopyKeys); p.Copying && k.upToDate && k.remainingBytes > 0; {
		bytes := 0
		o := mvcc.RangeOptions{Rev: p.Revision, Limit: limit, SkipCount: true, Reserve: func(n int) error {
			if bytes += n; limit > 1 && bytes > k.remainingBytes {
				return errTooLarge
			}
			return nil
		}}
		from := p.CopyFrom
		if len(from) == 0 {
			from = []byte{0}
		}
		result, err := k.Keyspace.KV().Range(from, []byte{0}, o)
		switch {
		case errors.Is(err, errTooLarge):
			limit = max(limit/4, 1)
			continue
		case errors.Is(err, mvcc.ErrCompacted): // the next response will use a newer revision
			return nil
		case err != nil:
			return err
		}
		if err := k.addCopy(result.KVs); err != nil {
			return err
		}
		if n := len(result.KVs); int64(n) < limit {
			p.Copying, p.CopyFrom, k.out.Copied = false, nil, true
		} else {
			p.CopyFrom = append(slices.Clone(result.KVs[n-1].Key), 0)
		}
	}
	return nil
}

func (k *keyspaceReader) addCopy(kvs []*mvccpb.KeyValue) (err error) {
	var row []byte
	before := len(k.out.Rows)
	for _, kv := range kvs {
		if row, err = (proto.MarshalOptions{}).MarshalAppend(row[:0], kv); err != nil {
			return err
		}
		k.out.Rows = appendRow(k.out.Rows, kv.ModRevision, false, row)
	}
	k.remainingBytes -= len(k.out.Rows) - before
	return k.addLeases(k.out.Rows[before:])
}
