package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/etcdsnap"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/sys/pace"
)

// A source that was recreated or restored can have the same cluster ID as before, and any revision. The replica may
// then have the only copy of the data, so each session first looks for evidence of a common history.

// replayedRevisions is how many of its last revisions a replica compares with the source's.
const replayedRevisions = 8

// divergence is the evidence that a source has lost data which its replica has. It is recorded durably, because the
// source's later writes and compactions can hide it.
type divergence struct{ error }

func diverged(format string, args ...any) error { return divergence{fmt.Errorf(format, args...)} }

func errHistoryDiffers(rev int64) error {
	return diverged("the source's history differs from the replica's at revision %d", rev)
}

// recordDivergence stops the replica k until an administrator acts, provided that isCurrent still holds for it.
func (s *session) recordDivergence(ctx context.Context, k keyspace, evidence error, isCurrent func(*state.Replication) bool) {
	err := k.update(ctx, func(r *state.Replication) error {
		if !r.IsReplica() || !isCurrent(r) {
			return errSessionEnded
		}
		if r.PromotionRequested {
			refusePromotion(r, evidence)
		}
		endSession(r)
		r.Divergence = errorText(evidence)
		r.Error = ""
		return nil
	})
	if err == nil { // otherwise, the next attempt finds the evidence again
		s.opts.Logger.Error("the replica has diverged from its source, and keeps its data", "keyspace", k.name(), "evidence", evidence)
	}
}

// errSourceReplaced ends a session whose source has replaced its data on the same connection, by becoming a replica or
// through a restore. The next session verifies the history.
var errSourceReplaced = errors.New("the source has replaced its data")

// snapshotCheck returns a divergence unless a snapshot may replace the replica's data.
type snapshotCheck func(context.Context, *etcdsnap.File) error

// positions holds what a replica and its source say about how far they have come.
type positions struct {
	replica           *state.Replication
	rev               int64
	authRev           uint64
	hasRows           bool
	source            *metastorepb.FenceUpdateResponse
	sourceAuthRev     uint64
	sourceCompactedTo int64
}

// nextCheck is the way to verify a history after its positions have shown no divergence.
type nextCheck uint8

const (
	// checkEvents compares the last revisions, which the source has not compacted.
	checkEvents nextCheck = iota
	// checkSnapshot compares the keys of a snapshot, and checkSnapshotStrictly also requires one that both sides have.
	checkSnapshot
	checkSnapshotStrictly
	// checkNothing loads a snapshot, because the replica has no keys to lose, or the source has replaced them on purpose.
	checkNothing
)

func (p positions) compare() (nextCheck, error) {
	r := p.replica
	incarnation := p.source.Incarnation
	isKnown := r.SourceIncarnation != 0 && incarnation != 0
	isSame := isKnown && r.SourceIncarnation == incarnation
	isCompacted := p.sourceCompactedTo > p.rev
	isBehind := p.source.Revision < p.rev
	lost := p.lostRevisions()
	// A move also changes the ID, but does not bump the revision.
	wasRestoredInPlace := isSame && r.SourceKeyspaceID != 0 && p.source.KeyspaceId > r.SourceKeyspaceID &&
		p.sourceCompactedTo-p.rev >= state.RevisionSafetyMargin && lost == 0
	switch {
	case isBehind && p.hasRows:
		return 0, diverged("the source is at revision %d, behind the replica's revision %d, so it was recreated or has lost data",
			p.source.Revision, p.rev)
	case wasRestoredInPlace:
		return checkNothing, nil
	case p.sourceAuthRev < p.authRev:
		return 0, diverged("the source's users and roles are older than the replica's, so it was recreated or has lost data")
	case !isCompacted && !isBehind:
		return checkEvents, nil
	case !p.hasRows:
		return checkNothing, nil
	case lost > 0:
		return 0, diverged("the source was recovered without the replica's last %d revisions", lost)
	case isSame:
		return checkSnapshot, nil
	case isKnown || p.sourceCompactedTo-p.rev > state.ForcedClusterRevisionBump/2:
		return 0, diverged("the source was restored or recreated since the replica's revision %d", p.rev)
	}
	return checkSnapshotStrictly, nil
}

// lostRevisions returns how many of the replica's revisions the source has skipped. The first bump past the replica's
// revision decides that, whatever followed it.
//
// A member of 0.4.0 forces a new cluster without a record, so the revisions that no record explains are still
// checked for the size of that bump.
func (p positions) lostRevisions() int64 {
	for _, b := range p.source.Bumps {
		switch {
		case b.ToRevision <= p.rev:
		case b.FromRevision < p.rev:
			return p.rev - b.FromRevision
		default:
			return state.RevisionsLostInBump(p.rev, b.CompactRevision)
		}
	}
	return state.RevisionsLostInBump(p.rev, p.sourceCompactedTo)
}

// verifyHistory returns a divergence if the source lacks data of the replica. Unless the replica can continue with a
// watch, that is only certain once a snapshot has passed check, which may be nil.
func (s *session) verifyHistory(
	ctx context.Context, r *state.Replication, info *metastorepb.FenceUpdateResponse,
) (canContinue bool, check snapshotCheck, err error) {
	kv := s.k.Keyspace().KV()
	p := positions{replica: r, rev: kv.Rev(), authRev: s.k.Keyspace().Auth().Revision(), hasRows: kv.RowBytes() > 0, source: info}
	users, err := pb.NewAuthClient(s.src).AuthStatus(ctx, &pb.AuthStatusRequest{})
	if err != nil {
		return false, nil, fmt.Errorf("read the source's auth status: %w", err)
	}
	if p.sourceAuthRev = max(users.AuthRevision, 1); info.Revision >= p.rev {
		if p.sourceCompactedTo, err = s.src.compactRevisionAbove(ctx, max(kv.CompactRev(), 1)); err != nil {
			return false, nil, err
		}
	}
	next, err := p.compare()
	if err != nil {
		return false, nil, err
	}
	if next == checkEvents {
		err := s.compareLastRevisions(ctx, max(p.sourceCompactedTo, kv.CompactRev(), 1))
		switch {
		case errors.As(err, new(divergence)) && !p.hasRows:
			next = checkNothing
		case status.Code(err) == codes.ResourceExhausted: // a revision is too large to be received
			next = checkSnapshot
		default:
			return true, nil, err
		}
	}
	if next != checkNothing {
		check = func(ctx context.Context, file *etcdsnap.File) error {
			return compareWithSnapshot(ctx, kv, file.ExportRevisions, next == checkSnapshotStrictly)
		}
	}
	s.log.Warn("the replica cannot continue from its revision, and needs a new snapshot", "revision", p.rev)
	return false, check, nil
}

// wasSourceRestoredSince reports whether the source's keyspace has a newer ID than in info. The history may then
// have been compared with data from a restore that info does not explain, which proves no divergence.
func (s *session) wasSourceRestoredSince(ctx context.Context, r *state.Replication, info *metastorepb.FenceUpdateResponse) bool {
	now, err := removeOwnFences(ctx, s.src, r)
	return err == nil && now.Incarnation == info.Incarnation && now.KeyspaceId > info.KeyspaceId
}

// compareLastRevisions replays the replica's last revisions from the source. Both sides have those after compactRev.
func (s *session) compareLastRevisions(ctx context.Context, compactRev int64) error {
	kv := s.k.Keyspace().KV()
	rev := kv.Rev()
	if rev <= compactRev {
		return s.compareKeyCounts(ctx)
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	stream, err := s.src.watch(ctx, &pb.WatchCreateRequest{
		Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: max(compactRev, rev-replayedRevisions) + 1,
	})
	for err == nil {
		var r *pb.WatchResponse
		if r, err = stream.Recv(); r.GetCanceled() || r.GetCompactRevision() != 0 {
			return fmt.Errorf("the source canceled the watch: %s", r.CancelReason)
		}
		events := r.GetEvents()
		isLast := len(events) > 0 && eventRev(events[len(events)-1]) >= rev
		events = slices.DeleteFunc(events, func(ev *mvccpb.Event) bool { return eventRev(ev) > rev })
		if err := checkAppliedEvents(kv, events); err != nil || isLast {
			return err
		}
	}
	return fmt.Errorf("watch the source: %w", err)
}

// compareKeyCounts is the check for a replica that has no revision left to replay.
func (s *session) compareKeyCounts(ctx context.Context) error {
	all := []byte{0}
	ours, err := s.k.Keyspace().KV().Range(all, all, mvcc.RangeOptions{CountOnly: true})
	if err != nil {
		return err
	}
	theirs, err := pb.NewKVClient(s.src).Range(ctx, &pb.RangeRequest{
		Key: all, RangeEnd: all, Revision: s.k.rev(), CountOnly: true, Serializable: true,
	})
	if err != nil {
		return fmt.Errorf("count the source's keys: %w", err)
	}
	if theirs.Count != ours.Count {
		return errHistoryDiffers(s.k.rev())
	}
	return nil
}

// keyReader reads the replica's keys.
type keyReader interface {
	Rev() int64
	Range(key, end []byte, o mvcc.RangeOptions) (mvcc.RangeResult, error)
}

// readKey returns a key as of a revision, or nil if it did not exist.
func readKey(kv keyReader, key []byte, rev int64) (*mvccpb.KeyValue, error) {
	res, err := kv.Range(key, nil, mvcc.RangeOptions{Rev: rev})
	if err != nil || len(res.KVs) == 0 {
		return nil, err
	}
	return res.KVs[0], nil
}

// checkAppliedEvents verifies that the replica has made the same changes at the events' revisions.
func checkAppliedEvents(kv keyReader, events []*mvccpb.Event) error {
	// A transaction may change a key twice, and only its result is visible.
	type change struct {
		key string
		rev int64
	}
	results := map[change]*mvccpb.Event{}
	isRepeated := map[change]bool{}
	for _, ev := range events {
		c := change{string(ev.Kv.GetKey()), eventRev(ev)}
		isRepeated[c] = results[c] != nil
		results[c] = ev
	}
	for c, ev := range results {
		after, err := readKey(kv, ev.Kv.GetKey(), c.rev)
		isSame := proto.Equal(after, ev.Kv)
		if ev.Type == mvccpb.Event_DELETE && err == nil {
			var before *mvccpb.KeyValue
			if before, err = readKey(kv, ev.Kv.GetKey(), c.rev-1); errors.Is(err, mvcc.ErrCompacted) {
				before = ev.Kv
				err = nil
			}
			existed := before != nil || isRepeated[c]
			isSame = after == nil && existed
		}
		if err != nil {
			return err
		} else if !isSame {
			return errHistoryDiffers(c.rev)
		}
	}
	return nil
}

// compareWithSnapshot verifies that a snapshot can be a later state of the replica: each key that it claims to be as
// old as the replica's revision must be one of the replica's. If needsCommonKey is set, there must be such a key.
func compareWithSnapshot(
	ctx context.Context, kv keyReader, export func(chunkBytes int, put func([]mvcc.Row) error) error, needsCommonKey bool,
) error {
	// A row that an unfinished compaction has left behind looks like a conflict, so a key's later rows overrule it.
	conflicts := map[string]bool{}
	rev := kv.Rev()
	pacer := pace.New()
	err := export(commandBytes, func(rows []mvcc.Row) error {
		for _, row := range rows {
			var theirs mvccpb.KeyValue
			if err := mvcc.DecodeRow(row.Value, &theirs); err != nil {
				return err
			}
			delete(conflicts, string(theirs.Key))
			if isTombstone := theirs.CreateRevision == 0; isTombstone || theirs.CreateRevision > rev {
				continue
			}
			ours, err := readKey(kv, theirs.Key, rev)
			if err != nil {
				return err
			}
			isLaterVersion := theirs.ModRevision > rev && ours.GetCreateRevision() == theirs.CreateRevision &&
				ours.GetVersion() < theirs.Version
			if proto.Equal(ours, &theirs) || isLaterVersion {
				needsCommonKey = false
			} else {
				conflicts[string(theirs.Key)] = true
			}
		}
		return pacer.Pause(ctx)
	})
	if err != nil {
		return fmt.Errorf("compare the replica with the source's snapshot: %w", err)
	}
	if len(conflicts) > 0 {
		return diverged("the source's history differs from the replica's in %d keys, such as %.200q",
			len(conflicts), slices.Min(slices.Collect(maps.Keys(conflicts))))
	}
	ours, err := kv.Range([]byte{0}, []byte{0}, mvcc.RangeOptions{CountOnly: true})
	if err == nil && needsCommonKey && ours.Count > 0 {
		return diverged("the source has none of the replica's %d keys, and has compacted the history that could explain why", ours.Count)
	}
	return err
}
