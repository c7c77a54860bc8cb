package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/lease"
	"metastore.io/metastore/server/store/mvcc"
	"metastore.io/metastore/server/store/state"
)

const (
	// commandBytes is the approximate size of a Raft command with events or rows.
	commandBytes = 512 << 10
	// maxRevisionBytes limits the events of one revision, which must be applied as one command. After a larger
	// delete, the replica resynchronizes instead.
	maxRevisionBytes = 8 << 20
	// maxQueuedResponses and maxQueuedBytes limit the watch responses that wait to be proposed.
	maxQueuedResponses, maxQueuedBytes = 4096, 8 << 20
)

// follow applies the source's events until it fails. Whatever arrives during one proposal forms the next.
func (s *session) follow(ctx context.Context) error {
	type queuedEvents struct {
		events    []*mvccpb.Event
		sizeBytes int64
	}
	g, ctx := errgroup.WithContext(ctx)
	queue, space := make(chan queuedEvents, maxQueuedResponses), semaphore.NewWeighted(maxQueuedBytes)
	// Start at a revision that the replica already has. Its events show whether the source has the same history,
	// and etcd before v3.5.16 omits the deletes of the revision that it has compacted to.
	stream, err := s.src.watch(ctx, &pb.WatchCreateRequest{Key: []byte{0}, RangeEnd: []byte{0}, StartRevision: s.k.rev()})
	if err != nil {
		return fmt.Errorf("watch the source: %w", err)
	}
	g.Go(func() error {
		for {
			r, err := stream.Recv()
			switch {
			case status.Code(err) == codes.ResourceExhausted:
				return fmt.Errorf("%w: %w", errMustResync, err)
			case err != nil:
				return fmt.Errorf("watch the source: %w", err)
			case r.CompactRevision != 0:
				return fmt.Errorf("%w: the source has compacted revision %d", errMustResync, s.k.rev())
			case r.Canceled:
				return fmt.Errorf("the source canceled the watch: %s", r.CancelReason)
			}
			q := queuedEvents{r.Events, min(int64(proto.Size(r)), maxQueuedBytes)}
			if err := space.Acquire(ctx, q.sizeBytes); err != nil {
				return err
			}
			select {
			case queue <- q:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	g.Go(func() error {
		for {
			var q queuedEvents
			select {
			case q = <-queue:
			case <-ctx.Done():
				return ctx.Err()
			}
			for range len(queue) {
				next := <-queue
				q.events, q.sizeBytes = append(q.events, next.events...), q.sizeBytes+next.sizeBytes
			}
			if err := s.applyEvents(ctx, q.events); err != nil {
				return err
			}
			space.Release(q.sizeBytes)
		}
	})
	return g.Wait()
}

func (s *source) watch(ctx context.Context, r *pb.WatchCreateRequest) (pb.Watch_WatchClient, error) {
	stream, err := pb.NewWatchClient(s).Watch(ctx)
	if err == nil {
		// If Send fails, Recv returns the cause.
		_ = stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}})
	}
	return stream, err
}

func eventRev(ev *mvccpb.Event) int64 { return ev.Kv.GetModRevision() }

func errDiverged(rev int64) error {
	return refuse(
		"the source's history differs from the replica's at revision %d; start the replica again and discard its data, "+
			"or force its promotion", rev)
}

// applyEvents proposes the events of whole revisions, in commands of limited size.
func (s *session) applyEvents(ctx context.Context, events []*mvccpb.Event) error {
	for len(events) > 0 {
		rev, first := s.k.rev(), eventRev(events[0])
		n, sizeBytes := 1, proto.Size(events[0])
		for ; n < len(events) && (eventRev(events[n]) == eventRev(events[n-1]) ||
			first > rev && sizeBytes < commandBytes && eventRev(events[n]) == eventRev(events[n-1])+1); n++ {
			sizeBytes += proto.Size(events[n])
		}
		var err error
		switch {
		case first <= rev:
			err = s.checkAppliedEvent(events[n-1])
		case first > rev+1:
			err = fmt.Errorf("%w: the source sent no events for revision %d", errMustResync, rev+1)
		case sizeBytes > maxRevisionBytes:
			err = fmt.Errorf("%w: the events of revision %d exceed %d bytes", errMustResync, eventRev(events[n-1]), maxRevisionBytes)
		default:
			err = s.proposeEvents(ctx, events[:n], sizeBytes)
		}
		if err != nil {
			return err
		}
		events = events[n:]
	}
	return nil
}

// checkAppliedEvent verifies the last event of the replica's current revision.
func (s *session) checkAppliedEvent(ev *mvccpb.Event) error {
	res, err := s.k.Keyspace().KV().Range(ev.Kv.GetKey(), nil, mvcc.RangeOptions{})
	if err != nil {
		return err
	}
	if ev.Type == mvccpb.Event_DELETE && len(res.KVs) == 0 || len(res.KVs) == 1 && proto.Equal(res.KVs[0], ev.Kv) {
		return nil
	}
	return errDiverged(eventRev(ev))
}

func (s *session) proposeEvents(ctx context.Context, events []*mvccpb.Event, sizeBytes int) (err error) {
	k, hasPut, unknown := s.k.Keyspace(), false, map[lease.ID]bool{}
	for _, ev := range events {
		hasPut = hasPut || ev.Type == mvccpb.Event_PUT
		if id := lease.ID(ev.Kv.GetLease()); id != 0 {
			if _, known := k.Leases().Lookup(id); !known {
				unknown[id] = true
			}
		}
	}
	if quota := s.quotaBytes(); hasPut &&
		(quota >= 0 && k.Size().QuotaUsageBytes()+int64(sizeBytes) >= quota || k.IsOutOfSpace() || k.KV().IsKeyLimitReached()) {
		return fmt.Errorf(
			"the source's next changes exceed the quota of %d bytes, or a NOSPACE alarm is active; raise the quota, "+
				"or compact the source", quota)
	}
	c := state.ReplicaChanges{Events: events}
	if c.Leases, err = s.src.fetchLeases(ctx, slices.Collect(maps.Keys(unknown))); err != nil {
		return err
	}
	if err := s.proposeChanges(ctx, c); err != nil {
		return err
	}
	if rev := s.k.rev(); rev < eventRev(events[len(events)-1]) {
		return errDiverged(rev + 1)
	}
	return nil
}

func (s *session) proposeChanges(ctx context.Context, changes state.ReplicaChanges) error {
	c, err := state.NewReplicaChangesCommand(s.id, changes)
	if err != nil {
		return err
	}
	return s.k.propose(ctx, c)
}

// quotaBytes returns the keyspace's quota, which is negative if there is none.
func (s *session) quotaBytes() int64 {
	if s.k.tenant != nil {
		return s.k.tenant.QuotaBytes()
	}
	return s.opts.QuotaBytes
}

// trackLag polls the source's revision, and records the time of a poll once the replica has reached its revision.
// It also notices a source that has stopped responding or sending events.
func (s *session) trackLag(ctx context.Context) error {
	var targetRev int64
	var targetAt time.Time
	lastRev, lastProgressAt := s.k.rev(), time.Now()
	for {
		polledAt := time.Now()
		sourceRev, err := s.src.revision(ctx)
		if err != nil && !isFencedError(err) {
			return fmt.Errorf("read the source's revision: %w", err)
		}
		if targetRev == 0 {
			targetRev, targetAt = sourceRev, polledAt
		}
		wait, cancel := context.WithTimeout(ctx, pollInterval)
		_ = s.k.Hub().AwaitRev(wait, targetRev) // the revision is compared below
		cancel()
		rev := s.k.rev()
		if rev >= targetRev || rev != lastRev {
			lastRev, lastProgressAt = rev, time.Now()
		} else if time.Since(lastProgressAt) > stallTimeout {
			return errors.New("the source has stopped sending events")
		}
		if rev >= targetRev && targetRev != 0 {
			err := s.update(ctx, func(r *state.Replication) error {
				r.SyncedAtUnixMillis, r.SourceRevision = targetAt.UnixMilli(), max(sourceRev, rev)
				return nil
			})
			if targetRev = 0; err != nil {
				return err
			}
		}
		if err := sleep(ctx, time.Until(polledAt.Add(pollInterval))); err != nil {
			return err
		}
	}
}
