package replication

import (
	"context"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"metastore.io/metastore/server/store/lease"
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
	queue := make(chan queuedEvents, maxQueuedResponses)
	space := semaphore.NewWeighted(maxQueuedBytes)
	// Start at a revision that the replica already has, because etcd before v3.5.16 omits the deletes of the revision
	// that it has compacted to.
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
				q.events = append(q.events, next.events...)
				q.sizeBytes += next.sizeBytes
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

// applyEvents proposes the events of whole revisions, in commands of limited size.
func (s *session) applyEvents(ctx context.Context, events []*mvccpb.Event) error {
	for len(events) > 0 {
		rev := s.k.rev()
		first := eventRev(events[0])
		n := 1
		sizeBytes := proto.Size(events[0])
		for ; n < len(events); n++ {
			if startsRevision := eventRev(events[n]) != eventRev(events[n-1]); startsRevision {
				canBatch := first > rev && sizeBytes < commandBytes && eventRev(events[n]) == eventRev(events[n-1])+1
				if !canBatch {
					break
				}
			}
			sizeBytes += proto.Size(events[n])
		}
		var err error
		switch {
		case first <= rev:
			err = checkAppliedEvents(s.k.Keyspace().KV(), events[:n])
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

func (s *session) proposeEvents(ctx context.Context, events []*mvccpb.Event, sizeBytes int) (err error) {
	k := s.k.Keyspace()
	hasPut := false
	unknown := map[lease.ID]bool{}
	for _, ev := range events {
		hasPut = hasPut || ev.Type == mvccpb.Event_PUT
		if id := lease.ID(ev.Kv.GetLease()); id != 0 {
			if _, known := k.Leases().Lookup(id); !known {
				unknown[id] = true
			}
		}
	}
	if m := k.IndexMemory(); hasPut && m.IsFull() {
		return fmt.Errorf("the key index has reached its memory limit of %d bytes; "+
			"give the members more memory, or compact the source", m.LimitBytes)
	}
	if quota := s.quotaBytes(); hasPut {
		exceedsQuota := quota >= 0 && k.Size().QuotaUsageBytes()+int64(sizeBytes) >= quota
		if exceedsQuota || k.IsOutOfSpace() || k.KV().IsKeyLimitReached() {
			return fmt.Errorf(
				"the source's next changes exceed the quota of %d bytes, or a NOSPACE alarm is active; "+
					"raise the quota, or compact the source", quota)
		}
	}
	c := state.ReplicaChanges{Events: events}
	if c.Leases, err = s.src.fetchLeases(ctx, slices.Collect(maps.Keys(unknown))); err != nil {
		return err
	}
	if err := s.proposeChanges(ctx, c); err != nil {
		return err
	}
	if rev := s.k.rev(); rev < eventRev(events[len(events)-1]) {
		return errHistoryDiffers(rev + 1)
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
