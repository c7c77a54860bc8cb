package main

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"golang.org/x/sync/errgroup"
)

const (
	// A stream loses some of leasesPerStream if each renewal takes a round trip of 17 ms or more.
	leasesPerStream         = 600
	scheduleLeaseTTLSeconds = 10
	leaseRequestConcurrency = 50

	bulkKeys       = 80
	bulkValueBytes = 100 << 10
	listInterval   = 200 * time.Millisecond
	lockInterval   = 200 * time.Millisecond
	lockClients    = 2
	// maxWatchSilence is how long a watch that requires a leader may stay open without an event, and how long any
	// watch may take to catch up after the recovery.
	maxWatchSilence = 12 * time.Second
)

// scheduleClients add lists, locks, many leases and watches that require no leader to sickClients.
type scheduleClients struct {
	*sickClients
	leaseIDs   []clientv3.LeaseID
	lostLeases atomic.Int64
	// lockName is new in each step, because a failed request may leave the lock taken.
	lockName string
	// watches holds two watches for each member, one of which requires a leader.
	watches []*watchProgress
}

type watchProgress struct {
	requiresLeader bool
	// activeAt is the time of the last event or cancellation, and revision that of the last event.
	activeAt atomic.Pointer[time.Time]
	revision atomic.Int64
}

func startScheduleClients(ctx context.Context, members []*member) (*scheduleClients, error) {
	s := &scheduleClients{lockName: "/lock/" + rand.Text()}
	var lessors []clientv3.Lease
	var err error
	s.sickClients, err = startClients(ctx, members, func(base *sickClients) []streamOpener {
		return []streamOpener{
			base.keepAlive(func(lessor clientv3.Lease) { lessors = append(lessors, lessor) }),
			s.trackWatch(true),
			s.trackWatch(false),
		}
	})
	if err != nil {
		return nil, err
	}
	if err := s.holdLeases(ctx, lessors); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *scheduleClients) holdLeases(ctx context.Context, lessors []clientv3.Lease) error {
	s.leaseIDs = make([]clientv3.LeaseID, leasesPerStream*len(lessors))
	return forEachLease(s.leaseIDs, func(i int) error {
		lease, err := s.writer.Grant(ctx, scheduleLeaseTTLSeconds)
		if err != nil {
			return err
		}
		s.leaseIDs[i] = lease.ID
		responses, err := lessors[i%len(lessors)].KeepAlive(context.WithoutCancel(ctx), lease.ID)
		if err == nil {
			s.running.Go(func() {
				for range responses {
				}
				s.lostLeases.Add(1)
			})
		}
		return err
	})
}

func forEachLease(ids []clientv3.LeaseID, do func(i int) error) error {
	var requests errgroup.Group
	requests.SetLimit(leaseRequestConcurrency)
	for i := range ids {
		requests.Go(func() error { return do(i) })
	}
	return requests.Wait()
}

func (s *scheduleClients) trackWatch(requiresLeader bool) streamOpener {
	return func(ctx context.Context, c *clientv3.Client) (openedStream, error) {
		p := &watchProgress{requiresLeader: requiresLeader}
		markActive := func() { p.activeAt.Store(new(time.Now())) }
		markActive()
		stream, err := watcher{
			prefix:         busyPrefix,
			requiresLeader: requiresLeader,
			onCancel:       markActive,
			onEvent: func(revision int64) {
				p.revision.Store(revision)
				markActive()
			},
		}.open(ctx, c)
		stream.onKeep = func() { s.watches = append(s.watches, p) }
		return stream, err
	}
}

// sendAll sends all kinds of requests for stepTime.
func (s *scheduleClients) sendAll(ctx context.Context, bulkInterval time.Duration) (counts stepCounts) {
	var mu sync.Mutex
	var sending sync.WaitGroup
	count := func(send func() outcomes) {
		sending.Go(func() {
			all := send()
			mu.Lock()
			defer mu.Unlock()
			counts.Requests += len(all)
			counts.FailedRequests += int(all.failures())
		})
	}
	count(func() outcomes {
		t := s.send(ctx, stepTime)
		return slices.Concat(t.writes, t.reads)
	})
	count(func() outcomes { return sendAtRate(ctx, stepTime, listInterval, s.list) })
	count(func() outcomes { return sendAtRate(ctx, stepTime, listInterval, s.listAsStream) })
	for range lockClients {
		count(func() outcomes { return s.lockRepeatedly(ctx) })
	}
	if bulkInterval > 0 {
		var next atomic.Int64
		count(func() outcomes {
			return sendAtRate(ctx, stepTime, bulkInterval, func(ctx context.Context, _ string) (*pb.ResponseHeader, error) {
				return putBulk(ctx, s.writer, int(next.Add(1)))
			})
		})
	}
	sleep(ctx, stepTime)
	silent := s.countWatches(func(p *watchProgress) bool {
		return p.requiresLeader && time.Since(*p.activeAt.Load()) > maxWatchSilence
	})
	sending.Wait()
	counts.SilentWatches = silent
	return counts
}

// finish counts the watches that have not caught up and the lost leases, and cleans up for the next step.
func (s *scheduleClients) finish(ctx context.Context, counts *stepCounts) error {
	var last int64
	err := retry(ctx, func(ctx context.Context) error {
		r, err := s.writer.Put(ctx, busyPrefix, "")
		last = (*pb.PutResponse)(r).GetHeader().GetRevision()
		return err
	})
	if err != nil {
		return err
	}
	isBehind := func(p *watchProgress) bool { return p.revision.Load() < last }
	for began := time.Now(); s.countWatches(isBehind) > 0 && time.Since(began) < maxWatchSilence && sleep(ctx, pollInterval); {
	}
	counts.SilentWatches += s.countWatches(isBehind)
	counts.LostLeases = int(s.lostLeases.Load())

	_ = forEachLease(s.leaseIDs, func(i int) error { // A lease that is not revoked has expired, or soon does.
		_, err := s.writer.Revoke(ctx, s.leaseIDs[i])
		return err
	})
	_, err = s.writer.Compact(ctx, last)
	return err
}

func (s *scheduleClients) countWatches(matches func(*watchProgress) bool) (n int) {
	for _, p := range s.watches {
		if matches(p) {
			n++
		}
	}
	return n
}

var listOptions = []clientv3.OpOption{clientv3.WithPrefix(), clientv3.WithLimit(50)}

func (s *scheduleClients) list(ctx context.Context, _ string) (*pb.ResponseHeader, error) {
	r, err := s.reader.Get(ctx, busyPrefix, listOptions...)
	return (*pb.RangeResponse)(r).GetHeader(), err
}

func (s *scheduleClients) listAsStream(ctx context.Context, _ string) (*pb.ResponseHeader, error) {
	chunks, err := s.reader.GetStream(ctx, busyPrefix, listOptions...)
	if err != nil {
		return nil, err
	}
	r, err := clientv3.GetStreamToGetResponse(chunks)
	return (*pb.RangeResponse)(r).GetHeader(), err
}

// lockRepeatedly takes and releases a lock for which another client competes.
func (s *scheduleClients) lockRepeatedly(ctx context.Context) (all outcomes) {
	var session *concurrency.Session
	lockOnce := func() (_ *pb.ResponseHeader, err error) {
		ctx, cancel := context.WithTimeout(ctx, sickRequestTimeout)
		defer cancel()
		if session == nil {
			lease, err := s.writer.Grant(ctx, int64(2*stepTime/time.Second))
			if err != nil {
				return nil, err
			}
			if session, err = concurrency.NewSession(s.writer, concurrency.WithLease(lease.ID)); err != nil {
				return nil, err
			}
		}
		lock := concurrency.NewMutex(session, s.lockName)
		if err := lock.Lock(ctx); err != nil {
			return nil, err
		}
		return lock.Header(), lock.Unlock(ctx)
	}
	for began := time.Now(); time.Since(began) < stepTime && sleep(ctx, lockInterval); {
		header, err := lockOnce()
		if err != nil {
			header = nil
		}
		all = append(all, outcome{header: header})
	}
	return all
}

// putBulk writes a value that cannot be compressed.
func putBulk(ctx context.Context, c *clientv3.Client, n int) (*pb.ResponseHeader, error) {
	value := make([]byte, bulkValueBytes)
	_, _ = rand.Read(value) // It never fails.
	r, err := c.Put(ctx, fmt.Sprint("/bulk/", n%bulkKeys), string(value))
	return (*pb.PutResponse)(r).GetHeader(), err
}
