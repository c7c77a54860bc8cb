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
	create      func(*run) scenario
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
	kinds() (names []string, totalKinds int)
	prepare(ctx context.Context, rec *recorder) error
	// close stops anything that prepare and measure left running.
	close()
	// measure runs the workload and returns the results other than latencies. If ctx is canceled, it returns
	// early with an error.
	measure(ctx context.Context, rec *recorder) ([]Metric, error)
}

// Scenarios returns all scenarios.
func Scenarios() []Scenario {
	return slices.Concat(kvScenarios(), rangeScenarios(), txnScenarios(), watchScenarios(), interferenceScenarios(), leaseScenarios(), kubernetesScenarios())
}

// run holds the state shared by all parts of a running benchmark.
type run struct {
	config  *Config
	data    *dataset
	errors  errorCounter
	clients []client // the workers' connections
	// revisions holds the mod revision of each preloaded key. Each element is accessed by only one worker.
	revisions []int64

	mu         sync.Mutex
	allClients []client // all connections, including those of watch streams
}

// Run runs a scenario. Once the measurement has started, it returns a report even if it also returns an
// error.
func Run(ctx context.Context, s Scenario, c Config) (report *Report, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r := &run{config: &c, data: newDataset(&c)}
	defer r.close()
	if r.clients, err = r.connect(ctx, c.Connections); err != nil {
		return nil, err
	}
	load := s.create(r)
	defer load.close()
	names, totalKinds := load.kinds()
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
	stop := r.startProgress(rec)
	extra, err := load.measure(ctx, rec)
	stop()
	after, usageErr := readUsage(c.ServerPIDs)
	err = errors.Join(err, usageErr)
	report = r.report(s.Name, rec, totalKinds, before, after)
	report.Metrics = append(report.Metrics, extra...)
	if !c.AllowErrors {
		err = errors.Join(err, r.errors.err())
	}
	return report, err
}

// connect opens n connections, distributed round-robin over the endpoints.
func (r *run) connect(ctx context.Context, n int) ([]client, error) {
	tls, err := r.config.tlsConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.Timeout)
	defer cancel()
	var list []client
	for i := range n {
		c, err := r.config.dial(ctx, r.config.Endpoints[i%len(r.config.Endpoints)], tls)
		if err != nil {
			return nil, err
		}
		list = append(list, c)
		r.mu.Lock()
		r.allClients = append(r.allClients, c)
		r.mu.Unlock()
	}
	return list, nil
}

// close closes all connections. It is idempotent.
func (r *run) close() {
	r.mu.Lock()
	list := r.allClients
	r.allClients = nil
	r.mu.Unlock()
	for _, c := range list {
		_ = c.Close() // its RPCs have already returned any errors
	}
}

// startProgress closes an interval and prints it once per second. The returned function stops the ticker and
// closes the last interval.
func (r *run) startProgress(rec *recorder) (stop func()) {
	quit := make(chan struct{})
	var end sync.WaitGroup
	end.Go(func() {
		t := time.NewTicker(time.Second)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				r.printProgress(rec.tick())
			case <-quit:
				rec.tick()
				return
			}
		}
	})
	return func() { close(quit); end.Wait() }
}

func (r *run) printProgress(s Interval) {
	if r.config.Progress != nil {
		fmt.Fprintf(r.config.Progress, "%5.0f s %10.0f/s   p50 %s   p99 %s\n", s.At, s.Throughput, formatMicros(s.P50), formatMicros(s.P99))
	}
}

// closedLoopScenario is a scenario in which each worker sends one request after another.
type closedLoopScenario struct {
	r             *run
	workload      workload
	names         []string
	preloadKeys   int // number of keys to write before the measurement
	limit         int64
	exclusiveKeys bool // each worker has keys that no other worker writes
	do            func(*worker) error
}

func (s *closedLoopScenario) kinds() ([]string, int) { return s.names, len(s.names) }

func (s *closedLoopScenario) prepare(ctx context.Context, _ *recorder) error {
	if s.exclusiveKeys && s.r.config.KeySpace < s.r.config.InFlight {
		return invalidFlag("key-space", s.r.config.KeySpace, "at least --in-flight")
	}
	return s.r.preload(ctx, s.preloadKeys)
}

func (s *closedLoopScenario) close() {}

func (s *closedLoopScenario) measure(ctx context.Context, rec *recorder) ([]Metric, error) {
	l := s.r.newMeasuredLoop(s.workload, rec)
	l.do = s.do
	if s.limit > 0 && (l.limit == 0 || l.limit > s.limit) {
		l.limit = s.limit
	}
	return nil, s.r.runLoop(ctx, l, s.r.config.InFlight)
}

// newMeasuredLoop returns a loop that records latencies and stops after --duration or --count.
func (r *run) newMeasuredLoop(load workload, rec *recorder) *loop {
	l := &loop{workload: load, recorder: rec, errors: &r.errors, limit: r.config.Count, deadline: time.Now().Add(r.config.Duration)}
	if r.config.Rate > 0 {
		l.pacer = newPacer(r.config.Rate, r.config.InFlight)
	}
	return l
}
