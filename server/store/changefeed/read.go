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

// KeyspaceSource is a keyspace whose changes ReadChanges reads. The local member must have applied all of the
// keyspace's acknowledged writes.
type KeyspaceSource struct {
	// OriginalID is the ID that the keyspace was created with. It is stable across moves and restores.
	OriginalID state.KeyspaceID
	Name       string
	Settings   state.KeyspaceSettings
	// Keyspace is nil if the keyspace cannot be read right now, because its data has not arrived on this
	// member yet or is being replaced. OriginalID may be wrong in that case.
	Keyspace *state.Keyspace
}

// ReadOptions configures ReadChanges.
type ReadOptions struct {
	ClusterID uint64
	// MaxResponseBytes is the approximate maximum size of a response.
	MaxResponseBytes int
	Now              time.Time
}

// ReadChanges returns the changes that follow the positions in request r. sources lists all keyspaces that
// the client reads. Once the response has been sent, its row buffers may be recycled with
// mvcc.ReleaseResponseBuffer.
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
		switch s.Keyspace.Availability() {
		case state.Absent:
			resp.More = true
			continue
		case state.Reloading:
			if s.Name != DefaultKeyspaceName {
				if err := k.addReloadingTenant(resp); err != nil {
					return nil, fmt.Errorf("describe keyspace %q: %w", s.Name, err)
				}
				continue
			}
		case state.Forwarding, state.Fenced, state.Paused, state.Writable:
		}
		switch err := k.readChanges(); {
		case k.Keyspace.IsDeleted():
			// The keyspace was deleted during the read, so its rows may be incomplete. Ignore the result and
			// any error.
			resp.More = true
		case err != nil:
			return nil, fmt.Errorf("read the changes of keyspace %q: %w", s.Name, err)
		default:
			resp.More = resp.More || !k.reachedLatestRevision
			all = append(all, k)
		}
	}
	// Fill the space that is left in the response with chunks of base snapshots (full copies of the keys).
	for _, k := range all {
		err := k.readBaseSnapshotChunk()
		if k.Keyspace.IsDeleted() {
			resp.More = true
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("copy keyspace %q: %w", k.Name, err)
		}
		k.Keyspace.HoldCompactionForReader(state.ChangeFeedReader{
			ID: r.Caller, FollowsAllKeyspaces: k.OriginalID != state.DefaultKeyspace,
		}, k.changesToSend.Position.Revision+1, o.Now)
		if len(k.changesToSend.Rows) > 0 || !proto.Equal(k.changesToSend.Position, k.requestedPosition) ||
			k.changesToSend.Beginning != metastorepb.ChangesBeginning_CHANGES_GO_ON {
			resp.Keyspaces = append(resp.Keyspaces, k.changesToSend)
		}
	}
	// A keyspace that the client requested but that is not in sources has been deleted. Report deletions only
	// if every source is readable, because an unreadable one may have a wrong OriginalID and would be falsely
	// reported.
	if !slices.ContainsFunc(sources, func(s KeyspaceSource) bool { return s.Keyspace == nil }) {
		resp.Deleted = slices.Sorted(maps.Keys(positions))
	}
	return resp, nil
}

// responseBudget tracks how many more bytes fit in the response that ReadChanges is building.
type responseBudget struct {
	remainingBytes int
}

// keyspaceReader collects one keyspace's part of a ReadChanges response.
type keyspaceReader struct {
	*responseBudget
	KeyspaceSource
	// requestedPosition is how far the client has already read this keyspace, or nil if the client does not
	// know the keyspace yet.
	requestedPosition *metastorepb.ChangesPosition
	changesToSend     *metastorepb.KeyspaceChanges
	// reachedLatestRevision is true if the response includes all changes up to the keyspace's latest
	// revision.
	reachedLatestRevision bool
}

// readChanges reads the keyspace's changes after the client's position. If the client has no position, or
// those changes are no longer available, it tells the client to start over with a full copy of the keys.
func (k *keyspaceReader) readChanges() error {
	kv := k.Keyspace.KV()
	beginning := metastorepb.ChangesBeginning_CHANGES_BEGIN_NEW
	latest := kv.Rev()
	if k.requestedPosition != nil {
		k.changesToSend = &metastorepb.KeyspaceChanges{
			Position: proto.CloneOf(k.requestedPosition), AfterRevision: k.requestedPosition.Revision,
		}
		err := k.readFromPosition(latest)
		if !errors.Is(err, mvcc.ErrCompacted) && !errors.Is(err, errHistoryDiverged) {
			return errors.Join(err, k.addKeyspaceDescription())
		}
		beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_GAP
		if k.requestedPosition.Id != uint32(k.Keyspace.ID()) &&
			kv.OldestRetainedRev()-k.requestedPosition.Revision >= state.RevisionSafetyMargin {
			beginning = metastorepb.ChangesBeginning_CHANGES_BEGIN_RESTORED
		}
	}
	k.changesToSend = &metastorepb.KeyspaceChanges{
		Position:  &metastorepb.ChangesPosition{Origin: uint32(k.OriginalID), Revision: latest, Copying: true},
		Beginning: beginning,
	}
	k.reachedLatestRevision = true
	var err error
	k.changesToSend.Position.Sum, err = k.checksumAtRevision(latest)
	return errors.Join(err, k.addKeyspaceDescription())
}

// addReloadingTenant accounts for a replica whose keys cannot be read. A client that knows the keyspace keeps its last
// contents, so that one tenant's load does not hold up the recovery points of all others. No response may pass for a
// recovery point if the client would not know that the keyspace exists.
func (k *keyspaceReader) addReloadingTenant(resp *metastorepb.ChangesResponse) error {
	switch p := k.requestedPosition; {
	case p == nil:
		resp.More = true
	case p.Description == 0: // as at the start of a base snapshot, which must list the keyspace as incomplete
		k.changesToSend = &metastorepb.KeyspaceChanges{Position: proto.CloneOf(p), AfterRevision: p.Revision}
		resp.Keyspaces = append(resp.Keyspaces, k.changesToSend)
		return k.addKeyspaceDescription()
	}
	return nil
}

// errHistoryDiverged means that the keyspace's revisions differ from those that the client has read. This
// happens after --force-new-cluster on a member that was missing some revisions, because their numbers are
// then reused.
var errHistoryDiverged = errors.New("changes: the keyspace's revision history differs from the one that the client has read")

// readFromPosition reads the changes after the requested position, up to revision latest.
func (k *keyspaceReader) readFromPosition(latest int64) error {
	p := k.changesToSend.Position
	isInsideNextRevision := p.Revision == latest && p.Sub > 0
	if p.Revision < 0 || p.Revision > latest || isInsideNextRevision {
		return errHistoryDiverged
	}
	switch sum, err := k.checksumAtRevision(p.Revision); {
	case err != nil:
		return err
	case sum != 0 && p.Sum != 0 && sum != p.Sum:
		return errHistoryDiverged
	}
	full := false
	rows := mvcc.NewResponseBuffer(k.estimateRowBufferBytes(latest - p.Revision))
	last, err := k.Keyspace.KV().ScanChanges(mvcc.Revision{Main: p.Revision + 1, Sub: p.Sub}, latest,
		func(at mvcc.Revision, row []byte) bool {
			if full = len(rows) > 0 && len(rows)+maxRowHeaderBytes+len(row) > k.remainingBytes; full {
				p.Revision = at.Main - 1
				p.Sub = at.Sub
				return false
			}
			rows = appendRow(rows, at.Main, at.Tombstone, row)
			return true
		})
	if err != nil {
		return err
	}
	if !full && last > p.Revision {
		p.Revision = last
		p.Sub = 0
	}
	k.reachedLatestRevision = p.Revision == latest
	k.changesToSend.Rows = rows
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

// estimateRowBufferBytes returns the buffer size to preallocate for the given number of revisions. Growing
// the buffer instead would double the CPU cost.
func (k *keyspaceReader) estimateRowBufferBytes(revisions int64) int {
	return min(int(min(revisions, int64(k.remainingBytes)))*typicalRowBytes, k.remainingBytes)
}

var crc32cTable = crc32.MakeTable(crc32.Castagnoli)

// checksumAtRevision returns the CRC-32C of the first change in revision rev, or 0 if there is none or it has
// been compacted. A checksum that differs from the client's shows that the client has read a different
// history.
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

// addLeaseTTLs adds to the response the TTL of each lease that a key in rows is attached to.
func (k *keyspaceReader) addLeaseTTLs(rows []byte) error {
	leases := k.Keyspace.Leases()
	if leases.Len() == 0 {
		return nil
	}
	var kv mvccpb.KeyValue
	return forEachRow(rows, func(_ int64, _ bool, row []byte) error {
		if err := decodeRow(row, &kv); err != nil || kv.Lease == 0 || k.changesToSend.Leases[kv.Lease] != 0 {
			return err
		}
		if l, ok := leases.Lookup(lease.ID(kv.Lease)); ok {
			if k.changesToSend.Leases == nil {
				k.changesToSend.Leases = map[int64]int64{}
			}
			k.changesToSend.Leases[kv.Lease] = l.TTLSeconds
		}
		return nil
	})
}

// addKeyspaceDescription adds the keyspace's name, settings, users and roles to the response. It omits them
// if they match the hash that the client sent, which means that they have not changed.
func (k *keyspaceReader) addKeyspaceDescription() error {
	p := k.changesToSend.Position
	users := k.Keyspace.Auth()
	s := k.Settings
	p.Id = uint32(k.Keyspace.ID())
	h := fnv.New64a()
	// Writing to a hash never fails.
	_, _ = fmt.Fprintln(h, k.Name, s.QuotaBytes, s.RequestsPerSecond, s.MaxWatchers, s.HistoryRetentionSeconds,
		users.Enabled(), users.Revision())
	_, _ = h.Write(s.ClientCA)
	var protection *int64
	if s.QuotaProtection != 0 { // otherwise, members of older versions compute the same hash
		protection = &s.QuotaProtection
		_, _ = fmt.Fprintln(h, s.QuotaProtection)
	}
	if p.Description == h.Sum64()|1 {
		return nil
	}
	p.Description = h.Sum64() | 1
	d := &metastorepb.KeyspaceDescription{
		Name: k.Name, AuthEnabled: users.Enabled(), AuthRevision: users.Revision(),
		Settings: &metastorepb.KeyspaceSettings{
			QuotaBytes: &s.QuotaBytes, RequestsPerSecond: &s.RequestsPerSecond, Watchers: &s.MaxWatchers,
			ClientCa: s.ClientCA, HistorySeconds: &s.HistoryRetentionSeconds, QuotaProtection: protection,
		},
	}
	var errs [2]error
	d.Users, errs[0] = marshalAll(users.Users())
	d.Roles, errs[1] = marshalAll(users.Roles())
	k.changesToSend.Description = d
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

// baseSnapshotPageSizeKeys is the maximum number of keys that one Range call reads while copying all keys of a
// keyspace to a client.
const baseSnapshotPageSizeKeys = 256

var errPageExceedsResponseSize = errors.New("changes: the keys that were read do not fit in the response")

// readBaseSnapshotChunk adds the next keys of the base snapshot (the full copy of the keyspace) to the
// response, as many as fit. It reads them at the last revision in the response, and does nothing if the
// client already has all keys.
func (k *keyspaceReader) readBaseSnapshotChunk() error {
	p := k.changesToSend.Position
	for limit := int64(baseSnapshotPageSizeKeys); p.Copying && k.reachedLatestRevision && k.remainingBytes > 0; {
		bytes := 0
		o := mvcc.RangeOptions{Rev: p.Revision, Limit: limit, SkipCount: true, ReserveBytes: func(n int) error {
			if bytes += n; limit > 1 && bytes > k.remainingBytes {
				return errPageExceedsResponseSize
			}
			return nil
		}}
		from := p.CopyFrom
		if len(from) == 0 {
			from = []byte{0}
		}
		result, err := k.Keyspace.KV().Range(from, []byte{0}, o)
		switch {
		case errors.Is(err, errPageExceedsResponseSize):
			limit = max(limit/4, 1)
			continue
		case errors.Is(err, mvcc.ErrCompacted): // the client's next request retries at a newer revision
			return nil
		case err != nil:
			return err
		}
		if err := k.addBaseSnapshotRows(result.KVs); err != nil {
			return err
		}
		if n := len(result.KVs); int64(n) < limit {
			p.Copying = false
			p.CopyFrom = nil
			k.changesToSend.Copied = true
		} else {
			p.CopyFrom = append(slices.Clone(result.KVs[n-1].Key), 0)
		}
	}
	return nil
}

func (k *keyspaceReader) addBaseSnapshotRows(kvs []*mvccpb.KeyValue) (err error) {
	var row []byte
	before := len(k.changesToSend.Rows)
	for _, kv := range kvs {
		if row, err = (proto.MarshalOptions{}).MarshalAppend(row[:0], kv); err != nil {
			return err
		}
		k.changesToSend.Rows = appendRow(k.changesToSend.Rows, kv.ModRevision, false, row)
	}
	k.remainingBytes -= len(k.changesToSend.Rows) - before
	return k.addLeaseTTLs(k.changesToSend.Rows[before:])
}
