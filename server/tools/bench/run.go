package bench

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"
)

// Scenario is a named benchmark.
type Scenario struct {
	Name, Short string
	flags       func(*Config) []func(*pflag.FlagSet)
	make        func(*run) scenario
}

// Flags adds the common flags and the scenario's own flags to fs.
func (s *Scenario) Flags(c *Config, fs *pflag.FlagSet) {
	c.Flags(fs)
	if s.flags != nil {
		for _, add := range s.flags(c) {
			add(fs)
		}
	}
}

// scenario is the state of a Scenario during one run.
type scenario interface {
	// kinds returns the names of the kinds of operations. The first totalKinds of them make up the report's
	// total.
	kinds() (names []string, sums int)
	prepare(ctx context.Context, rec *recorder) error
	// close stops anything that prepare and measure left running.
	close()
	// measure runs the workload and returns the results other than latencies. If ctx is canceled, it returns
	// early with an error.
	measure(ctx context.Context, rec *recorder) ([]Figure, error)
}

// Scenarios returns all scenarios.
func Scenarios() []Scenario {
	return slices.Concat(kvScenarios(), rangeScenarios(), txnScenarios(), watchScenarios(), besideScenarios(), leaseScenarios(), kubernetesScenarios())
}

// run holds the state shared by all parts of a running benchmark.
type run struct {
	c       *Config
	data    *data
	errors  errorCount
	clients []client // the workers' connections
	// revisions holds the mod revision of each preloaded key. Each element is accessed by only one worker.
	revisions []int64

	mu     sync.Mutex
	opened []client // all connections, including those of watch streams
}

// Run runs a scenario. Once the measurement has started, it returns a report even if it also returns an
// error.
func Run(ctx context.Context, s Scenario, c Config) (report *Report, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r := &run{c: &c, data: newData(&c)}
	defer r.close()
	if r.clients, err = r.connect(ctx, c.Connections); err != nil {
		return nil, err
	}
	load := s.make(r)
	defer load.close()
	names, sums := load.kinds()
	rec := newRecorder(names)
	if err := load.prepare(ctx, rec); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	if err := r.errors.err(); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	before, err := readUsage(c.ServerPIDs)
	if err != nil {
		return nil, err
	}
	rec.start()
	stop := r.watchProgress(rec)
	extra, err := load.measure(ctx, rec)
	stop()
	after, usageErr := readUsage(c.ServerPIDs)
	err = errors.Join(err, usageErr)
	report = r.report(s.Name, rec, sums, before, after)
	report.Figures = append(report.Figures, extra...)
	if !c.AllowErrors {
		err = errors.Join(err, r.errors.err())
	}
	return report, err
}

// connect opens n connections, distributed round-robin over the endpoints.
func (r *run) connect(ctx context.Context, n int) ([]client, error) {
	tls, err := r.c.tlsConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.c.Timeout)
	defer cancel()
	var list []client
	for i := range n {
		c, err := r.c.dial(ctx, r.c.Endpoints[i%len(r.c.Endpoints)], tls)
		if err != nil {
			return nil, err
		}
		list = append(list, c)
		r.mu.Lock()
		r.opened = append(r.opened, c)
		r.mu.Unlock()
	}
	return list, nil
}

// close closes all connections. It is idempotent.
func (r *run) close() {
	r.mu.Lock()
	list := r.opened
	r.opened = nil
	r.mu.Unlock()
	for _, c := range list {
		_ = c.Close() // its RPCs have already returned any errors
	}
}

// startProgress closes an interval and prints it once per second. The returned function stops the ticker and
// closes the last interval.
func (r *run) watchProgress(rec *recorder) (stop func()) {
	quit := make(chan struct{})
	var end sync.WaitGroup
	end.Go(func() {
		t := time.NewTicker(time.Second)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				r.say(rec.tick())
			case <-quit:
				rec.tick()
				return
			}
		}
	})
	return func() { close(quit); end.Wait() }
}

func (r *run) say(s Second) {
	if r.c.Progress != nil {
		fmt.Fprintf(r.c.Progress, "%5.0f s %10.0f/s   p50 %s   p99 %s\n", s.At, s.Throughput, duration(s.P50), duration(s.P99))
	}
}

// closedLoopScenario is a scenario in which each worker sends one request after another.
type closed struct {
	r     *run
	load  load
	names []string
	fill  int // number of keys to write before the measurement
	limit int64
	own   bool // each worker has keys that no other worker writes
	do    func(*slot) error
}

func (s *closed) kinds() ([]string, int) { return s.names, len(s.names) }

func (s *closed) prepare(ctx context.Context, _ *recorder) error {
	if s.own && s.r.c.KeySpace < s.r.c.InFlight {
		return refused("key-space", s.r.c.KeySpace, "at least --in-flight")
	}
	return s.r.fill(ctx, s.fill)
}

func (s *closed) close() {}

func (s *closed) measure(ctx context.Context, rec *recorder) ([]Figure, error) {
	l := s.r.timed(s.load, rec)
	l.do = s.do
	if s.limit > 0 && (l.limit == 0 || l.limit > s.limit) {
		l.limit = s.limit
	}
	return nil, s.r.drive(ctx, l, s.r.c.InFlight)
}

// newMeasuredLoop returns a loop that records latencies and stops after --duration or --count.
func (r *run) timed(load load, rec *recorder) *loop {
	l := &loop{load: load, recorder: rec, errors: &r.errors, limit: r.c.Count, deadline: time.Now().Add(r.c.Duration)}
	if r.c.Rate > 0 {
		l.turns = newTurns(r.c.Rate, r.c.InFlight)
	}
	return l
}
