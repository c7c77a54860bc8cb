package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	sickWriteInterval   = 10 * time.Millisecond
	sickReadInterval    = 20 * time.Millisecond
	sickRequestTimeout  = 5 * time.Second
	sickLeaseTTLSeconds = 5
	// kube-apiserver has a client and a watch for each resource, and most are quiet. Only the first watches busyPrefix.
	watchClients = 20
	busyPrefix   = "/registry/"
)

// sickClients are etcd's Go clients with kube-apiserver's settings. They record what they see during a sickScenario.
type sickClients struct {
	writer, reader *clientv3.Client
	cancel         context.CancelFunc
	running        sync.WaitGroup

	canceledWatches, lostLeases atomic.Int64

	mu sync.Mutex
	// arrivalsByRevision holds the time at which each busy watch got an event, in order. It is guarded by mu.
	arrivalsByRevision map[int64][]time.Time
}

// startSickClients opens watchClients watches and keeps one lease alive on each of the members.
func startSickClients(ctx context.Context, members []*member) (*sickClients, error) {
	return startClients(ctx, members, func(s *sickClients) []streamOpener {
		streams := []streamOpener{s.keepAlive(func(clientv3.Lease) {}), s.watch(busyPrefix)}
		return append(streams, slices.Repeat([]streamOpener{s.watch("/quiet/")}, watchClients-1)...)
	})
}

// startClients opens each of the streams on each of the members.
func startClients(ctx context.Context, members []*member, streams func(*sickClients) []streamOpener) (_ *sickClients, err error) {
	s := &sickClients{arrivalsByRevision: map[int64][]time.Time{}}
	ctx, s.cancel = context.WithCancel(ctx)
	defer time.AfterFunc(recoveryTimeout, s.cancel).Stop()
	defer func() {
		if err != nil {
			s.close()
		}
	}()
	if s.writer, err = connectClient(ctx, members); err != nil {
		return nil, err
	}
	if s.reader, err = connectClient(ctx, members); err != nil {
		return nil, err
	}
	for _, open := range streams(s) {
		if err := s.openOnEachMember(ctx, members, open); err != nil {
			return nil, err
		}
	}
	return s, nil
}

func (s *sickClients) close() {
	s.cancel()
	s.running.Wait()
}

// connectClient returns a client that is closed when ctx is canceled.
func connectClient(ctx context.Context, members []*member) (*clientv3.Client, error) {
	config := clientv3.Config{Logger: zap.NewNop(), DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	for _, m := range members {
		config.Endpoints = append(config.Endpoints, m.clientURL)
	}
	c, err := clientv3.New(config)
	if err == nil {
		context.AfterFunc(ctx, func() { _ = c.Close() })
	}
	return c, err
}

// streamOpener opens a stream on the member that the client chooses.
type streamOpener func(ctx context.Context, c *clientv3.Client) (openedStream, error)

type openedStream struct {
	memberID uint64
	// onKeep, if not nil, is called unless the member has such a stream already.
	onKeep func()
	// follow reads the stream until its context is canceled.
	follow func()
}

// openOnEachMember opens streams until it has one on each member. They may move later.
func (s *sickClients) openOnEachMember(ctx context.Context, members []*member, open streamOpener) error {
	c, err := connectClient(ctx, members)
	if err != nil {
		return err
	}
	for covered := map[uint64]bool{}; len(covered) < len(members); {
		ctx, cancel := context.WithCancel(ctx)
		stream, err := open(ctx, c)
		switch {
		case err != nil:
			cancel()
			return err
		case covered[stream.memberID]:
			cancel()
		default:
			covered[stream.memberID] = true
			if stream.onKeep != nil {
				stream.onKeep()
			}
			s.running.Go(func() {
				defer cancel()
				stream.follow()
			})
		}
	}
	return nil
}

// watch opens watches that require a leader.
func (s *sickClients) watch(prefix string) streamOpener {
	return func(ctx context.Context, c *clientv3.Client) (openedStream, error) {
		countCanceled := sync.OnceFunc(func() { s.canceledWatches.Add(1) })
		return watcher{prefix: prefix, requiresLeader: true, onEvent: s.recordEvent, onCancel: countCanceled}.open(ctx, c)
	}
}

// watcher is a watch that is reopened when it is canceled.
type watcher struct {
	prefix         string
	requiresLeader bool
	onEvent        func(revision int64)
	onCancel       func()
}

func (w watcher) open(ctx context.Context, c *clientv3.Client) (openedStream, error) {
	if w.requiresLeader {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	var next int64
	open := func() clientv3.WatchChan {
		return clientv3.NewWatcher(c).Watch(ctx, w.prefix,
			clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(next), clientv3.WithCreatedNotify())
	}
	responses := open()
	first := <-responses
	if !first.Created {
		return openedStream{}, errors.Join(errors.New("a watch was not created"), first.Err())
	}
	follow := func() {
		for ; ctx.Err() == nil; responses = open() {
			for r := range responses {
				for _, e := range r.Events {
					w.onEvent(e.Kv.ModRevision)
					next = e.Kv.ModRevision + 1
				}
			}
			w.onCancel()
			sleep(ctx, 100*time.Millisecond)
		}
	}
	return openedStream{memberID: first.Header.MemberId, follow: follow}, nil
}

// keepAlive opens streams that keep one lease alive. onKeep may add more.
func (s *sickClients) keepAlive(onKeep func(clientv3.Lease)) streamOpener {
	return func(ctx context.Context, c *clientv3.Client) (openedStream, error) {
		lease, err := s.writer.Grant(ctx, sickLeaseTTLSeconds)
		if err != nil {
			return openedStream{}, err
		}
		lessor := clientv3.NewLease(c)
		context.AfterFunc(ctx, func() { _ = lessor.Close() })
		responses, err := lessor.KeepAlive(ctx, lease.ID)
		if err != nil {
			return openedStream{}, err
		}
		first, ok := <-responses
		if !ok {
			return openedStream{}, errors.New("a lease was not renewed")
		}
		follow := func() {
			for range responses {
			}
			s.lostLeases.Add(1)
			<-ctx.Done() // The stream may hold other leases.
		}
		return openedStream{memberID: first.MemberId, onKeep: func() { onKeep(lessor) }, follow: follow}, nil
	}
}

func (s *sickClients) recordEvent(revision int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.arrivalsByRevision[revision] = append(s.arrivalsByRevision[revision], time.Now())
}

// eventLatencies returns the times from sending each successful write until all busy watches had its event.
func (s *sickClients) eventLatencies(writes outcomes) (all latencies) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, w := range writes {
		if arrivals := s.arrivalsByRevision[w.header.GetRevision()]; len(arrivals) == len(s.writer.Endpoints()) {
			all = append(all, arrivals[len(arrivals)-1].Sub(w.sent))
		} else if w.header != nil {
			all = append(all, time.Since(w.sent)) // the event is still missing
		}
	}
	if len(all) == 0 {
		return latencies{sickRequestTimeout}
	}
	slices.Sort(all)
	return all
}

// send sends writes and linearizable reads for some time, and waits for their outcomes.
func (s *sickClients) send(ctx context.Context, length time.Duration) (t traffic) {
	var reading sync.WaitGroup
	reading.Go(func() {
		t.reads = sendAtRate(ctx, length, sickReadInterval, func(ctx context.Context, key string) (*pb.ResponseHeader, error) {
			r, err := s.reader.Get(ctx, key)
			return (*pb.RangeResponse)(r).GetHeader(), err
		})
	})
	t.writes = sendAtRate(ctx, length, sickWriteInterval, func(ctx context.Context, key string) (*pb.ResponseHeader, error) {
		r, err := s.writer.Put(ctx, key, strings.Repeat("x", 1000))
		return (*pb.PutResponse)(r).GetHeader(), err
	})
	reading.Wait()
	return t
}

// sendAtRate starts a request at every interval, whether or not the earlier ones have returned.
func sendAtRate(ctx context.Context, length, interval time.Duration,
	request func(ctx context.Context, key string) (*pb.ResponseHeader, error),
) outcomes {
	all := make(outcomes, length/interval)
	var pending sync.WaitGroup
	began := time.Now()
	for i := range all {
		sleep(ctx, time.Duration(i)*interval-time.Since(began))
		pending.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, sickRequestTimeout)
			defer cancel()
			all[i] = outcome{sent: time.Now(), latency: sickRequestTimeout}
			if header, err := request(ctx, fmt.Sprint(busyPrefix, i)); err == nil {
				all[i].header = header
				all[i].latency = time.Since(all[i].sent)
			}
		})
	}
	pending.Wait()
	return all
}

// traffic holds the requests of one phase, in the order in which they were sent.
type traffic struct{ writes, reads outcomes }

// skip omits the beginning of the phase.
func (t traffic) skip(d time.Duration) traffic {
	return traffic{t.writes[d/sickWriteInterval:], t.reads[d/sickReadInterval:]}
}

// longestWritePause returns the longest time without an acknowledged write, while writes were being sent.
func (t traffic) longestWritePause() (longest time.Duration) {
	end := t.writes[len(t.writes)-1].sent
	times := []time.Time{t.writes[0].sent, end}
	for _, w := range t.writes {
		if at := w.sent.Add(w.latency); w.header != nil && at.Before(end) {
			times = append(times, at)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	for i, at := range times[1:] {
		longest = max(longest, at.Sub(times[i]))
	}
	return longest
}

// outcome describes a request. One that has failed has no header, and counts as taking sickRequestTimeout.
type outcome struct {
	sent    time.Time
	latency time.Duration
	header  *pb.ResponseHeader
}

type outcomes []outcome

func (all outcomes) latencies() (sorted latencies) {
	for _, o := range all {
		sorted = append(sorted, o.latency)
	}
	slices.Sort(sorted)
	return sorted
}

func (all outcomes) failures() (count float64) {
	for _, o := range all {
		if o.header == nil {
			count++
		}
	}
	return count
}

func (all outcomes) lastTerm() (term float64) {
	for _, o := range all {
		term = max(term, float64(o.header.GetRaftTerm()))
	}
	return term
}
