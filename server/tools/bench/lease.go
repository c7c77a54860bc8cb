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
			Name: "lease-grant", Short: "Grant leases",
			flags: func(c *Config) []func(*pflag.FlagSet) { return []func(*pflag.FlagSet){c.ttlFlags(60)} },
			create: func(r *run) scenario {
				return &closedLoopScenario{r: r, workload: grantWorkload{r: r, ttl: func() int64 { return r.config.TTLSeconds }}, names: []string{"grant"}}
			},
		},
		{
			Name: "lease-keepalive", Short: "Send lease keep-alives, on one stream per concurrent request",
			flags: func(c *Config) []func(*pflag.FlagSet) {
				return []func(*pflag.FlagSet){c.leaseFlags, c.ttlFlags(3600)}
			},
			create: func(r *run) scenario { return newKeepAliveScenario(r) },
		},
		{
			Name: "lease-expiry", Short: "Expire many leases, each with one key, in the same second during other writes, and measure " +
				"how late the keys are deleted",
			flags: func(c *Config) []func(*pflag.FlagSet) {
				return []func(*pflag.FlagSet){c.leaseFlags, c.ttlFlags(10)}
			},
			create: func(r *run) scenario { return &expiryScenario{r: r, watches: newWatchSet(r)} },
		},
	}
}

// grantWorkload grants leases, and calls onGranted for each if it is not nil.
type grantWorkload struct {
	r         *run
	ttl       func() int64
	onGranted func(s *worker, id, ttl int64)
}

func (g grantWorkload) next(s *worker) bool {
	c := workerMessages[pb.LeaseGrantRequest, pb.LeaseGrantResponse](s)
	c.request.TTL = g.ttl()
	s.method, s.request, s.reply = pb.Lease_LeaseGrant_FullMethodName, &c.request, &c.reply
	return true
}

func (g grantWorkload) check(s *worker) error {
	reply, requestedTTL := s.reply.(*pb.LeaseGrantResponse), s.request.(*pb.LeaseGrantRequest).TTL
	switch {
	case reply.ID == 0 || reply.Error != "":
		return badResponse("a lease was not granted")
	case reply.TTL < requestedTTL:
		return badResponse("the granted TTL is shorter than requested")
	}
	if g.onGranted != nil {
		g.onGranted(s, reply.ID, reply.TTL)
	}
	return s.checkHeader(reply.Header, false)
}

// grantAll grants the number of leases set by --leases.
func (r *run) grantAll(ctx context.Context, g grantWorkload) error {
	l := &loop{workload: g, errors: &r.errors, limit: int64(r.config.Leases)}
	return errors.Join(r.runLoop(ctx, l, preloadWorkers), r.errors.err())
}

// keepAliveScenario renews leases round-robin.
type keepAliveScenario struct {
	closedLoopScenario
	ids     []int64
	streams []stream // indexed by worker; nil until the worker opens its stream
}

func newKeepAliveScenario(r *run) *keepAliveScenario {
	n := &keepAliveScenario{closedLoopScenario: closedLoopScenario{r: r, names: []string{"renewal"}}}
	n.workload, n.do = n, n.renew
	n.streams = make([]stream, r.config.InFlight)
	n.ids = make([]int64, r.config.Leases)
	return n
}

func (n *keepAliveScenario) prepare(ctx context.Context, _ *recorder) error {
	if n.r.config.Leases < 1 {
		return invalidFlag("leases", n.r.config.Leases, "at least 1")
	}
	ttl := func() int64 { return n.r.config.TTLSeconds }
	return n.r.grantAll(ctx, grantWorkload{r: n.r, ttl: ttl, onGranted: func(s *worker, id, _ int64) { n.ids[s.seq] = id }})
}

func (n *keepAliveScenario) close() {
	for _, s := range n.streams {
		if s != nil {
			s.Close()
		}
	}
}

func (n *keepAliveScenario) next(s *worker) bool {
	c := workerMessages[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse](s)
	c.request.ID = n.ids[s.seq%int64(len(n.ids))]
	s.request, s.reply = &c.request, &c.reply
	return true
}

func (n *keepAliveScenario) renew(s *worker) error {
	st := n.streams[s.id]
	if st == nil {
		var err error
		if st, err = s.client.open(s.ctx, pb.Lease_LeaseKeepAlive_FullMethodName); err != nil {
			return err
		}
		n.streams[s.id] = st
	}
	err := errors.Join(st.Send(s.request), st.Receive(s.reply))
	if err != nil {
		st.Close()
		n.streams[s.id] = nil
	}
	return err
}

func (n *keepAliveScenario) check(s *worker) error {
	reply := s.reply.(*pb.LeaseKeepAliveResponse)
	switch {
	case reply.ID != s.request.(*pb.LeaseKeepAliveRequest).ID:
		return badResponse("the keep-alive response is for a different lease")
	case reply.TTL <= 0:
		return badResponse("an active lease was not renewed")
	}
	return s.checkHeader(reply.Header, false)
}

// expiryScenario grants leases that are all due to expire within the same second. It attaches one key to each
// lease and watches for the keys' deletions.
type expiryScenario struct {
	r          *run
	watches    *watchSet
	targetTime time.Time // start of the second in which the leases expire
	ids        []int64
	// earliestExpiryTimes holds the earliest valid expiry time of each lease: its TTL after the grant request
	// was sent. expectedExpiryTimes holds when it should have expired: its TTL after the response arrived.
	earliest, deadlines           []time.Time
	deleted                       []bool
	firstDeletedAt, lastDeletedAt time.Time
	shard                         *shard
}

func (x *expiryScenario) kinds() ([]string, int) { return []string{"expiry", "put beside"}, 1 }

func (x *expiryScenario) close() { x.watches.close() }

func (x *expiryScenario) prepare(ctx context.Context, rec *recorder) error {
	c := x.r.config
	if c.Leases < 1 || c.Leases > c.KeySpace {
		return invalidFlag("leases", c.Leases, "1 to --key-space")
	}
	x.ids, x.deleted = make([]int64, c.Leases), make([]bool, c.Leases)
	x.earliest, x.deadlines = make([]time.Time, c.Leases), make([]time.Time, c.Leases)
	x.shard = rec.shard(0)
	ttl := time.Duration(c.TTLSeconds) * time.Second
	x.targetTime = time.Now().Add(ttl)
	remainingTTL := func() int64 { return max(1, int64((time.Until(x.targetTime)+time.Second-1)/time.Second)) }
	granted := func(s *worker, id, ttl int64) {
		lifetime := time.Duration(ttl) * time.Second
		x.ids[s.seq], x.earliest[s.seq], x.deadlines[s.seq] = id, s.startTime.Add(lifetime), time.Now().Add(lifetime)
	}
	attach := &loop{workload: leasedPuts{putWorkload{x.r}, x.ids}, errors: &x.r.errors, limit: int64(c.Leases)}
	x.watches.onEvent = x.onEvent
	everything := &pb.WatchCreateRequest{
		Key: x.r.data.prefix, RangeEnd: x.r.data.rangeEnd(), Filters: []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT},
	}
	x.watches.expect(c.Leases)
	err := errors.Join(x.r.grantAll(ctx, grantWorkload{r: x.r, ttl: remainingTTL, onGranted: granted}),
		x.r.runLoop(ctx, attach, preloadWorkers), x.watches.openStream(ctx, []*watcher{{request: everything}}))
	if err == nil && time.Now().After(x.targetTime) {
		return invalidFlag("ttl", c.TTLSeconds, "at least the time needed to grant the leases")
	}
	return err
}

func (x *expiryScenario) onEvent(_ *watcher, e *mvccpb.Event) error {
	now := time.Now()
	i, ok := x.r.data.keyIndex(e.Kv.Key)
	switch {
	case !ok || i >= len(x.ids) || e.Type != mvccpb.Event_DELETE:
		return badResponse("unexpected event for a key without a lease")
	case x.deleted[i]:
		return badResponse("a key was deleted twice")
	case now.Before(x.earliest[i]):
		return badResponse("a lease expired early")
	}
	x.deleted[i] = true
	x.shard.record(0, now.Sub(x.deadlines[i]))
	if x.firstDeletedAt.IsZero() {
		x.firstDeletedAt = now
	}
	x.lastDeletedAt = now
	return nil
}

func (x *expiryScenario) measure(ctx context.Context, rec *recorder) ([]Metric, error) {
	writes, written := x.r.newMeasuredLoop(unleasedPuts{putWorkload{x.r}}, rec), make(chan error, 1)
	writes.limit, writes.deadline = 0, time.Time{}
	go func() { written <- x.writeDuringExpiry(ctx, writes) }()
	err := x.watches.wait(ctx, time.Until(x.targetTime)+time.Second)
	writes.stopped.Store(true)
	err = errors.Join(err, <-written)
	x.watches.close() // until close returns, the reader goroutine owns firstDeletedAt and lastDeletedAt
	elapsed := x.lastDeletedAt.Sub(x.firstDeletedAt)
	rec.tick()
	return []Metric{
		{"first to last key", elapsed.Seconds(), "s"},
		{"keys gone", float64(len(x.ids)) / max(elapsed.Seconds(), 1e-6), "a second"},
		{"longest put beside", rec.percentileMicros(1, 100) / 1000, "ms"},
	}, err
}

// writeDuringExpiry writes to the keys that have no lease, if there are any. It starts when the first lease
// can expire, and continues until the loop is stopped.
func (x *expiryScenario) writeDuringExpiry(ctx context.Context, writes *loop) error {
	if x.r.config.KeySpace == x.r.config.Leases {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(x.targetTime)):
		return x.r.runLoop(ctx, writes, x.r.config.InFlight)
	}
}

// unleasedPuts writes the keys that have no lease.
type unleasedPuts struct{ putWorkload }

func (b unleasedPuts) next(s *worker) bool {
	c := workerMessages[pb.PutRequest, pb.PutResponse](s)
	first := b.r.config.Leases
	s.kind, s.key = 1, first+int(s.seq)%(b.r.config.KeySpace-first)
	s.keyBytes = b.r.data.key(s.keyBytes[:0], s.key)
	c.request.Key, c.request.Value = s.keyBytes, b.r.data.value(s.key, 0)
	s.method, s.request, s.reply = pb.KV_Put_FullMethodName, &c.request, &c.reply
	return true
}

// leasedPuts attaches one key to each lease.
type leasedPuts struct {
	putWorkload
	ids []int64
}

func (a leasedPuts) next(s *worker) bool {
	c := workerMessages[pb.PutRequest, pb.PutResponse](s)
	s.key = int(s.seq)
	s.keyBytes = a.r.data.key(s.keyBytes[:0], s.key)
	c.request.Key, c.request.Value, c.request.Lease = s.keyBytes, a.r.data.value(s.key, 0), a.ids[s.seq]
	s.method, s.request, s.reply = pb.KV_Put_FullMethodName, &c.request, &c.reply
	return true
}
