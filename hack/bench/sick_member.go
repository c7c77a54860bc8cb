package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"metastore.io/metastore/hack/test/fault"
)

const (
	// sickWorkloads selects all sickScenarios in the -workload flag.
	sickWorkloads = "sick-member"
	// steadyTime is how long a fault lasts after its grace period, and recoveredTime how long the load runs after
	// the recovery.
	steadyTime    = 5 * time.Second
	recoveredTime = 2 * time.Second
	// A member has recovered once it serves a write and a linearizable read within recoveredLatency.
	recoveredLatency = 100 * time.Millisecond
	recoveryTimeout  = time.Minute
)

// sickScenario is a workload in which one of three members, the victim, has a fault.
type sickScenario struct {
	name  string
	fault memberFault
	// onLeader makes the leader the victim, instead of a follower.
	onLeader bool
	// pinned clients know only the victim, as under kubeadm.
	pinned bool
}

var sickScenarios = []sickScenario{
	{name: "killed-leader", fault: killed, onLeader: true},
	{name: "slow-disk-follower", fault: slowDisk},
	{name: "slow-disk-leader", fault: slowDisk, onLeader: true},
	{name: "slow-disk-pinned", fault: slowDisk, pinned: true},
	{name: "slow-disk-all", fault: allDisksSlow},
	{name: "stalled-disk-follower", fault: stalledDisk},
	{name: "cut-off-follower", fault: cutOff},
	{name: "starved-leader", fault: starved, onLeader: true},
	{name: "far-leader", fault: farAway, onLeader: true},
}

type memberFault struct {
	// grace is how long the cluster may take to adapt, before latencies count.
	grace time.Duration
	// Only the faults that need them get these, because relays hide refused connections and both cost time.
	needsDisks, needsRelays bool
	// inject starts the fault, and returns the function that ends it.
	inject func(c *cluster, victim *member) (end func() error)
}

const (
	shortGrace    = 2500 * time.Millisecond
	handOverGrace = 10 * time.Second
)

var (
	killed       = memberFault{grace: shortGrace, inject: kill}
	starved      = memberFault{grace: handOverGrace, inject: starve}
	slowDisk     = memberFault{grace: shortGrace, needsDisks: true, inject: delaySyncs}
	allDisksSlow = memberFault{grace: shortGrace, needsDisks: true, inject: delayAllSyncs}
	// The steady state covers the second stall.
	stalledDisk = memberFault{grace: 4 * time.Second, needsDisks: true, inject: stallSyncs}
	cutOff      = memberFault{grace: shortGrace, needsRelays: true, inject: setLinks(fault.Link{Cut: true})}
	farAway     = memberFault{grace: handOverGrace, needsRelays: true, inject: setLinks(fault.Link{Delay: 75 * time.Millisecond})}
)

func sickScenarioNames() (names []string) {
	for _, s := range sickScenarios {
		names = append(names, s.name)
	}
	return names
}

func findSickScenario(workload string) (sickScenario, bool) {
	for _, s := range sickScenarios {
		if s.name == workload {
			return s, true
		}
	}
	return sickScenario{}, false
}

// measure reports what clients see during the fault, and after it has ended.
func (s sickScenario) measure(ctx context.Context, c *cluster) (*report, error) {
	if len(c.members) != 3 {
		return nil, fmt.Errorf("the %s workload needs 3 members, got %d", s.name, len(c.members))
	}
	defer c.killAll()
	victim, followers, err := findLeader(ctx, c.members)
	if err != nil {
		return nil, err
	}
	if !s.onLeader {
		victim = followers[0]
	}
	endpoints := c.members
	if s.pinned {
		endpoints = []*member{victim}
	}
	clients, err := startSickClients(ctx, endpoints)
	if err != nil {
		return nil, fmt.Errorf("start the clients: %w", err)
	}
	defer clients.close()
	before := clients.send(ctx, time.Second/2)

	endFault := s.fault.inject(c, victim)
	during := clients.send(ctx, s.fault.grace+steadyTime)
	if err := endFault(); err != nil {
		return nil, fmt.Errorf("end the fault: %w", err)
	}
	ended := time.Now()
	if err := awaitRecovery(ctx, victim); err != nil {
		return nil, fmt.Errorf("wait for the member to recover: %w", err)
	}
	recovery := time.Since(ended)
	after := clients.send(ctx, recoveredTime)

	steady := during.skip(s.fault.grace)
	writes := steady.writes.latencies()
	r := &report{Figures: []figure{
		millisFigure("fault: longest write pause", during.longestWritePause()),
		{"fault: failed writes", during.writes.failures(), fmt.Sprint("of ", len(during.writes))},
		{"steady: failed writes", steady.writes.failures(), fmt.Sprint("of ", len(steady.writes))},
		millisFigure("steady: p50 of writes", writes[len(writes)/2]),
		millisFigure("steady: p99 of writes", writes.p99()),
		millisFigure("steady: p99 of reads", steady.reads.latencies().p99()),
		millisFigure("steady: p99 of watch events", clients.eventLatencies(steady.writes).p99()),
		millisFigure("recovery: duration", recovery),
		millisFigure("recovery: p99 of writes afterward", after.writes.latencies().p99()),
		{"whole run: canceled watches", float64(clients.canceledWatches.Load()), fmt.Sprint("of ", watchClients*len(endpoints))},
		{"whole run: lost leases", float64(clients.lostLeases.Load()), fmt.Sprint("of ", len(endpoints))},
		{"whole run: new Raft terms", max(0, after.writes.lastTerm()-before.writes.lastTerm()), "terms"},
	}}
	r.Total.PerSecond = (float64(len(writes)) - steady.writes.failures()) / steadyTime.Seconds()
	r.Total.P50 = float64(writes[len(writes)/2].Microseconds())
	r.Total.P99 = float64(writes.p99().Microseconds())
	return r, nil
}

func millisFigure(name string, d time.Duration) figure { return figure{name, d.Seconds() * 1000, "ms"} }

func awaitRecovery(ctx context.Context, m *member) error {
	try := func() error {
		conn, err := m.dial() // A new connection has no backoff to wait for.
		if err != nil {
			return err
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(ctx, recoveredLatency)
		defer cancel()
		kv := pb.NewKVClient(conn)
		if _, err := kv.Put(ctx, &pb.PutRequest{Key: []byte("recovery")}); err != nil {
			return err
		}
		_, err = kv.Range(ctx, &pb.RangeRequest{Key: []byte("recovery")})
		return err
	}
	for began := time.Now(); ; {
		if err := try(); err == nil || time.Since(began) > recoveryTimeout || !sleep(ctx, pollInterval) {
			return err
		}
	}
}

func kill(_ *cluster, m *member) func() error {
	_ = m.cmd.Process.Kill() // the process may already have exited
	return func() error {
		<-m.exited
		return m.restart()
	}
}

// killAll saves time, because a graceful shutdown of all members can take etcd several seconds.
func (c *cluster) killAll() {
	for _, m := range c.members {
		kill(c, m)
	}
}

func starve(_ *cluster, m *member) func() error {
	return alternate( // If the process has exited, it fails to recover.
		func() { _ = m.cmd.Process.Signal(syscall.SIGSTOP) }, 350*time.Millisecond,
		func() { _ = m.cmd.Process.Signal(syscall.SIGCONT) }, 50*time.Millisecond)
}

func stallSyncs(_ *cluster, m *member) func() error {
	return alternate(
		func() { m.disk.SetSyncDelay(time.Hour) }, 3*time.Second,
		func() { m.disk.SetSyncDelay(0) }, 2*time.Second)
}

func delaySyncs(_ *cluster, m *member) func() error    { return delaySyncsOf(m) }
func delayAllSyncs(c *cluster, _ *member) func() error { return delaySyncsOf(c.members...) }

func delaySyncsOf(members ...*member) func() error {
	set := func(delay time.Duration) {
		for _, m := range members {
			m.disk.SetSyncDelay(delay)
		}
	}
	set(300 * time.Millisecond)
	return func() error { set(0); return nil }
}

func setLinks(link fault.Link) func(*cluster, *member) func() error {
	return func(c *cluster, m *member) func() error {
		c.server.links.SetFault(len(c.members), link, fault.LinksOf(slices.Index(c.members, m)))
		return func() error { c.server.links.Heal(); return nil }
	}
}

// alternate turns a fault on and off until end is called, which leaves it off.
func alternate(on func(), onTime time.Duration, off func(), offTime time.Duration) (end func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			on()
			sleep(ctx, onTime)
			off()
			sleep(ctx, offTime)
		}
	})
	return func() error {
		cancel()
		running.Wait()
		return nil
	}
}

// sleep returns false if ctx is canceled first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
