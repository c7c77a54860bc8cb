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
	Name, ShortHelp string
	addFlagFuncs    func(*Config) []func(*pflag.FlagSet)
	newRunner       func(*benchmarkRun) scenarioRunner
}

// AddFlags adds the common flags and the scenario's own flags to fs.
func (s *Scenario) AddFlags(c *Config, fs *pflag.FlagSet) {
	c.AddFlags(fs)
	if s.addFlagFuncs != nil {
		for _, add := range s.addFlagFuncs(c) {
			add(fs)
		}
	}
}

// scenarioRunner prepares, measures and cleans up one run of a benchmark scenario.
type scenarioRunner interface {
	// operationKinds returns the names of the operations that the scenario measures, such as "put" and "get".
	// The first totalKinds of them are included in Report.TotalStats.
	operationKinds() (names []string, totalKinds int)
	prepare(ctx context.Context, rec *latencyRecorder) error
	// close stops anything that prepare and measure left running.
	close()
	// measure runs the workload and returns the results other than latencies. If ctx is canceled, it returns
	// early with an error.
	measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error)
}

// Scenarios returns all scenarios.
func Scenarios() []Scenario {
	return slices.Concat(kvScenarios(), rangeScenarios(), txnScenarios(), watchScenarios(), backgroundTaskScenarios(),
		leaseScenarios(), kubernetesScenarios())
}

// benchmarkRun holds the configuration, connections, dataset and error counts of a running benchmark.
type benchmarkRun struct {
	config        *Config
	dataset       *dataset
	errorCounter  errorCounter
	workerClients []rpcClient // workerClients holds the connections that the workers share.
	// modRevByKeyIndex holds the mod revision of each preloaded key. Each element is accessed by only one worker.
	modRevByKeyIndex []int64

	mu         sync.Mutex
	allClients []rpcClient // allClients holds all open connections, including those of watch streams.
}

// Run runs a scenario. Once the measurement has started, it returns a report even if it also returns an
// error.
func Run(ctx context.Context, s Scenario, c Config) (report *Report, err error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	r := &benchmarkRun{config: &c, dataset: newDataset(&c)}
	defer r.close()
	if r.workerClients, err = r.openConnections(ctx, c.ConnectionCount); err != nil {
		return nil, err
	}
	load := s.newRunner(r)
	defer load.close()
	names, totalKinds := load.operationKinds()
	rec := newLatencyRecorder(names)
	if err := load.prepare(ctx, rec); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	if err := r.errorCounter.summaryError(); err != nil {
		return nil, fmt.Errorf("prepare: %w", err)
	}
	before, err := readResourceUsage(c.ServerPIDs)
	if err != nil {
		return nil, err
	}
	rec.start()
	stop := r.startProgressTicker(rec)
	extra, err := load.measure(ctx, rec)
	stop()
	after, usageErr := readResourceUsage(c.ServerPIDs)
	err = errors.Join(err, usageErr)
	report = r.buildReport(s.Name, rec, totalKinds, before, after)
	report.ScenarioMetrics = append(report.ScenarioMetrics, extra...)
	if !c.AllowErrors {
		err = errors.Join(err, r.errorCounter.summaryError())
	}
	return report, err
}

// openConnections opens n connections, distributed round-robin over the endpoints.
func (r *benchmarkRun) openConnections(ctx context.Context, n int) ([]rpcClient, error) {
	tls, err := r.config.tlsConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, r.config.ResponseTimeout)
	defer cancel()
	var list []rpcClient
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
func (r *benchmarkRun) close() {
	r.mu.Lock()
	list := r.allClients
	r.allClients = nil
	r.mu.Unlock()
	for _, c := range list {
		_ = c.Close() // Ignore the close error, because the RPCs on this connection have already reported any failure.
	}
}

// startProgressTicker ends the recorder's reporting interval once per second and prints that interval's
// statistics. The returned function stops the ticker and ends the last interval.
func (r *benchmarkRun) startProgressTicker(rec *latencyRecorder) (stop func()) {
	quit := make(chan struct{})
	var end sync.WaitGroup
	end.Go(func() {
		t := time.NewTicker(time.Second)
		defer t.Stop()
		for {
			select {
			case <-t.C:
				r.printProgress(rec.finishReportingInterval())
			case <-quit:
				rec.finishReportingInterval()
				return
			}
		}
	})
	return func() { close(quit); end.Wait() }
}

func (r *benchmarkRun) printProgress(s IntervalStats) {
	if r.config.ProgressWriter != nil {
		fmt.Fprintf(r.config.ProgressWriter, "%5.0f s %10.0f/s   p50 %s   p99 %s\n", s.ElapsedSeconds, s.OpsPerSecond,
			formatMicros(s.P50Micros), formatMicros(s.P99Micros))
	}
}

// closedLoopScenario is a scenario in which each worker sends one request after another.
type closedLoopScenario struct {
	run                    *benchmarkRun
	workload               workload
	opKindNames            []string
	preloadKeyCount        int // preloadKeyCount is the number of keys to write before the measurement starts.
	maxOperations          int64
	keysExclusivePerWorker bool // If true, each worker has keys that no other worker writes.
	runCustomOperation     func(*worker) error
}

func (s *closedLoopScenario) operationKinds() ([]string, int) {
	return s.opKindNames, len(s.opKindNames)
}

func (s *closedLoopScenario) prepare(ctx context.Context, _ *latencyRecorder) error {
	if s.keysExclusivePerWorker && s.run.config.DistinctKeyCount < s.run.config.InFlightRequests {
		return invalidFlagError("key-space", s.run.config.DistinctKeyCount, "at least --in-flight")
	}
	return s.run.preloadKeys(ctx, s.preloadKeyCount)
}

func (s *closedLoopScenario) close() {}

func (s *closedLoopScenario) measure(ctx context.Context, rec *latencyRecorder) ([]ScenarioMetric, error) {
	l := s.run.newLatencyRecordingLoop(s.workload, rec)
	l.runCustomOperation = s.runCustomOperation
	loopAllowsMore := l.maxOperations == 0 || l.maxOperations > s.maxOperations
	if s.maxOperations > 0 && loopAllowsMore {
		l.maxOperations = s.maxOperations
	}
	return nil, s.run.runLoop(ctx, l, s.run.config.InFlightRequests)
}

// newLatencyRecordingLoop returns a workloadLoop that records latencies in rec and stops at the limit set by
// --duration or --count.
func (r *benchmarkRun) newLatencyRecordingLoop(load workload, rec *latencyRecorder) *workloadLoop {
	l := &workloadLoop{
		workload: load, recorder: rec, errorCounter: &r.errorCounter, maxOperations: r.config.OperationCount,
		deadline: time.Now().Add(r.config.Duration),
	}
	if r.config.RequestsPerSecond > 0 {
		l.pacer = newRequestPacer(r.config.RequestsPerSecond, r.config.InFlightRequests)
	}
	return l
}
