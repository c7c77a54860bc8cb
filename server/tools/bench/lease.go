package bench

import (
	"context"
	"errors"
	"time"

	"github.com/spf13/pflag"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

func leaseScenarios() []Scenario {
	return []Scenario{
		{
			Name: "lease-grant", ShortHelp: "Grant leases",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.newAddTTLFlagFunc(60)} },
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &closedLoopScenario{
					run: r, workload: leaseGrantWorkload{run: r, nextTTLSeconds: func() int64 { return r.config.LeaseTTLSeconds }},
					opKindNames: []string{"grant"},
				}
			},
		},
		{
			Name: "lease-keepalive", ShortHelp: "Send lease keep-alives, on one stream per concurrent request",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) {
				return []func(*pflag.FlagSet){c.addLeaseFlags, c.newAddTTLFlagFunc(3600)}
			},
			newRunner: func(r *benchmarkRun) scenarioRunner { return newLeaseKeepAliveScenario(r) },
		},
		{
			Name: "lease-expiry", ShortHelp: "Expire many leases, each with one key, in the same second during other writes, and measure " +
				"how late the keys are deleted",
			addFlagFuncs: func(c *Config) []func(*pflag.FlagSet) {
				return []func(*pflag.FlagSet){c.addLeaseFlags, c.newAddTTLFlagFunc(10)}
			},
			newRunner: func(r *benchmarkRun) scenarioRunner {
				return &leaseExpiryScenario{run: r, watches: newWatchStreamSet(r)}
			},
		},
	}
}

// leaseGrantWorkload grants leases. If onGranted is not nil, it is called for each granted lease.
type leaseGrantWorkload struct {
	run            *benchmarkRun
	nextTTLSeconds func() int64
	onGranted      func(s *worker, id, ttl int64)
}

func (g leaseGrantWorkload) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.LeaseGrantRequest, pb.LeaseGrantResponse](s)
	c.request.TTL = g.nextTTLSeconds()
	s.rpcMethod = pb.Lease_LeaseGrant_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}

func (g leaseGrantWorkload) checkResponse(s *worker) error {
	reply := s.reply.(*pb.LeaseGrantResponse)
	requestedTTL := s.request.(*pb.LeaseGrantRequest).TTL
	switch {
	case reply.ID == 0 || reply.Error != "":
		return newBadResponseError("a lease was not granted")
	case reply.TTL < requestedTTL:
		return newBadResponseError("the granted TTL is shorter than requested")
	}
	if g.onGranted != nil {
		g.onGranted(s, reply.ID, reply.TTL)
	}
	return s.checkHeaderRevision(reply.Header, false)
}

// grantAllLeases grants the number of leases set by --leases.
func (r *benchmarkRun) grantAllLeases(ctx context.Context, g leaseGrantWorkload) error {
	l := &workloadLoop{workload: g, errorCounter: &r.errorCounter, maxOperations: int64(r.config.LeaseCount)}
	return errors.Join(r.runLoop(ctx, l, preloadWorkerCount), r.errorCounter.summaryError())
}

// leaseKeepAliveScenario renews leases round-robin.
type leaseKeepAliveScenario struct {
	closedLoopScenario
	leaseIDs       []int64
	streamByWorker []rpcStream // Each element is nil until that worker opens its keep-alive stream.
}

func newLeaseKeepAliveScenario(r *benchmarkRun) *leaseKeepAliveScenario {
	n := &leaseKeepAliveScenario{closedLoopScenario: closedLoopScenario{run: r, opKindNames: []string{"renewal"}}}
	n.workload = n
	n.runCustomOperation = n.renewLease
	n.streamByWorker = make([]rpcStream, r.config.InFlightRequests)
	n.leaseIDs = make([]int64, r.config.LeaseCount)
	return n
}

func (n *leaseKeepAliveScenario) prepare(ctx context.Context, _ *latencyRecorder) error {
	if n.run.config.LeaseCount < 1 {
		return invalidFlagError("leases", n.run.config.LeaseCount, "at least 1")
	}
	ttl := func() int64 { return n.run.config.LeaseTTLSeconds }
	return n.run.grantAllLeases(ctx, leaseGrantWorkload{
		run: n.run, nextTTLSeconds: ttl, onGranted: func(s *worker, id, _ int64) { n.leaseIDs[s.opSequenceNumber] = id },
	})
}

func (n *leaseKeepAliveScenario) close() {
	for _, s := range n.streamByWorker {
		if s != nil {
			s.Close()
		}
	}
}

func (n *leaseKeepAliveScenario) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse](s)
	c.request.ID = n.leaseIDs[s.opSequenceNumber%int64(len(n.leaseIDs))]
	s.request = &c.request
	s.reply = &c.reply
	return true
}

func (n *leaseKeepAliveScenario) renewLease(s *worker) error {
	st := n.streamByWorker[s.id]
	if st == nil {
		var err error
		if st, err = s.client.openStream(s.ctx, pb.Lease_LeaseKeepAlive_FullMethodName); err != nil {
			return err
		}
		n.streamByWorker[s.id] = st
	}
	err := errors.Join(st.Send(s.request), st.Receive(s.reply))
	if err != nil {
		st.Close()
		n.streamByWorker[s.id] = nil
	}
	return err
}

func (n *leaseKeepAliveScenario) checkResponse(s *worker) error {
	reply := s.reply.(*pb.LeaseKeepAliveResponse)
	switch {
	case reply.ID != s.request.(*pb.LeaseKeepAliveRequest).ID:
		return newBadResponseError("the keep-alive response is for a different lease")
	case reply.TTL <= 0:
		return newBadResponseError("an active lease was not renewed")
	}
	return s.checkHeaderRevision(reply.Header, false)
}

// leaseExpiryScenario grants leases that are all due to expire within the same second. It attaches one key to each
// lease and watches for the keys' deletions.
type leaseExpiryScenario struct {
	run              *benchmarkRun
	watches          *watchStreamSet
	targetExpiryTime time.Time // All leases should expire within one second after this time.
	leaseIDs         []int64
	// These slices hold one time per lease. A lease must not expire before its earliest expiry time, which is
	// one TTL after the grant request was sent. Its expiry latency is measured from its expected expiry time,
	// which is one TTL after the grant response arrived.
	earliestExpiryTimes, expectedExpiryTimes []time.Time
	deletedByKeyIndex                        []bool
	firstDeletedAt, lastDeletedAt            time.Time
	latencyShard                             *latencyShard
}

func (x *leaseExpiryScenario) operationKinds() ([]string, int) {
	return []string{"expiry", "put beside"}, 1
}

func (x *leaseExpiryScenario) close() { x.watches.close() }

func (x *leaseExpiryScenario) prepare(ctx context.Context, rec *latencyRecorder) error {
	c := x.run.config
	if c.LeaseCount < 1 || c.LeaseCount > c.DistinctKeyCount {
		return invalidFlagError("leases", c.LeaseCount, "1 to --key-space")
	}
	x.leaseIDs = make([]int64, c.LeaseCount)
	x.deletedByKeyIndex = make([]bool, c.LeaseCount)
	x.earliestExpiryTimes = make([]time.Time, c.LeaseCount)
	x.expectedExpiryTimes = make([]time.Time, c.LeaseCount)
	x.latencyShard = rec.shardForWorker(0)
	ttl := time.Duration(c.LeaseTTLSeconds) * time.Second
	x.targetExpiryTime = time.Now().Add(ttl)
	remainingTTL := func() int64 { return max(1, int64((time.Until(x.targetExpiryTime)+time.Second-1)/time.Second)) }
	granted := func(s *worker, id, ttl int64) {
		lifetime := time.Duration(ttl) * time.Second
		x.leaseIDs[s.opSequenceNumber] = id
		x.earliestExpiryTimes[s.opSequenceNumber] = s.requestStartTime.Add(lifetime)
		x.expectedExpiryTimes[s.opSequenceNumber] = time.Now().Add(lifetime)
	}
	attach := &workloadLoop{
		workload: leasedPutWorkload{putWorkload{x.run}, x.leaseIDs}, errorCounter: &x.run.errorCounter, maxOperations: int64(c.LeaseCount),
	}
	x.watches.onEvent = x.onEvent
	everything := &pb.WatchCreateRequest{
		Key: x.run.dataset.keyPrefix, RangeEnd: x.run.dataset.rangeEnd(),
		Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT},
	}
	x.watches.addExpectedEvents(c.LeaseCount)
	err := errors.Join(x.run.grantAllLeases(ctx, leaseGrantWorkload{run: x.run, nextTTLSeconds: remainingTTL, onGranted: granted}),
		x.run.runLoop(ctx, attach, preloadWorkerCount), x.watches.openStream(ctx, []*watcher{{request: everything}}))
	if err == nil && time.Now().After(x.targetExpiryTime) {
		return invalidFlagError("ttl", c.LeaseTTLSeconds, "at least the time needed to grant the leases")
	}
	return err
}

func (x *leaseExpiryScenario) onEvent(_ *watcher, e *mvccpb.Event) error {
	now := time.Now()
	i, ok := x.run.dataset.parseKeyIndex(e.Kv.Key)
	switch {
	case !ok || i >= len(x.leaseIDs) || e.Type != mvccpb.Event_DELETE:
		return newBadResponseError("unexpected event for a key without a lease")
	case x.deletedByKeyIndex[i]:
		return newBadResponseError("a key was deleted twice")
	case now.Before(x.earliestExpiryTimes[i]):
		return newBadResponseError("a lease expired early")
	}
	x.deletedByKeyIndex[i] = true
	x.latencyShard.recordLatency(0, now.Sub(x.expectedExpiryTimes[i]))
	if x.firstDeletedAt.IsZero() {
		x.firstDeletedAt = now
	}
	x.lastDeletedAt = now
	return nil
}

func (x *leaseExpiryScenario) measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error) {
	writes := x.run.newLatencyRecordingLoop(unleasedPutWorkload{putWorkload{x.run}}, rec)
	written := make(chan error, 1)
	writes.maxOperations = 0
	writes.deadline = time.Time{}
	go func() { written <- x.writeDuringExpiry(ctx, writes) }()
	err := x.watches.waitForExpectedEvents(ctx, time.Until(x.targetExpiryTime)+time.Second)
	writes.stopped.Store(true)
	err = errors.Join(err, <-written)
	x.watches.close() // Stop the watch goroutine before reading firstDeletedAt and lastDeletedAt, which it writes.
	elapsed := x.lastDeletedAt.Sub(x.firstDeletedAt)
	rec.finishReportingInterval()
	return []ScenarioMetric{
		{"first to last key", elapsed.Seconds(), "s"},
		{"keys gone", float64(len(x.leaseIDs)) / max(elapsed.Seconds(), 1e-6), "a second"},
		{"longest put beside", rec.percentileMicros(1, 100) / 1000, "ms"},
	}, err
}

// writeDuringExpiry generates write load while the leases expire, on the keys that have no lease. It starts
// when the first lease can expire, and continues until the write loop is stopped.
func (x *leaseExpiryScenario) writeDuringExpiry(ctx context.Context, writes *workloadLoop) error {
	if x.run.config.DistinctKeyCount == x.run.config.LeaseCount {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(x.targetExpiryTime)):
		return x.run.runLoop(ctx, writes, x.run.config.InFlightRequests)
	}
}

// unleasedPutWorkload writes the keys that have no lease.
type unleasedPutWorkload struct{ putWorkload }

func (b unleasedPutWorkload) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.PutRequest, pb.PutResponse](s)
	first := b.run.config.LeaseCount
	s.opKind = 1
	s.keyIndex = first + int(s.opSequenceNumber)%(b.run.config.DistinctKeyCount-first)
	s.keyBuf = b.run.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
	c.request.Key = s.keyBuf
	c.request.Value = b.run.dataset.valueForNthWrite(s.keyIndex, 0)
	s.rpcMethod = pb.KV_Put_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}

// leasedPutWorkload attaches one key to each lease.
type leasedPutWorkload struct {
	putWorkload
	leaseIDs []int64
}

func (a leasedPutWorkload) prepareNextRequest(s *worker) bool {
	c := reusableRPCMessages[pb.PutRequest, pb.PutResponse](s)
	s.keyIndex = int(s.opSequenceNumber)
	s.keyBuf = a.run.dataset.appendKey(s.keyBuf[:0], s.keyIndex)
	c.request.Key = s.keyBuf
	c.request.Value = a.run.dataset.valueForNthWrite(s.keyIndex, 0)
	c.request.Lease = a.leaseIDs[s.opSequenceNumber]
	s.rpcMethod = pb.KV_Put_FullMethodName
	s.request = &c.request
	s.reply = &c.reply
	return true
}
