package bench

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// Report is the result of a run, and defines the JSON output. Latencies are in microseconds.
type Report struct {
	ScenarioName            string           `json:"scenario"`
	ClientKind              string           `json:"client"`
	StartTime               time.Time        `json:"began"`
	ConnectionCount         int              `json:"connections"`
	InFlightRequests        int              `json:"inFlight"`
	TargetRequestsPerSecond int              `json:"rate,omitempty"`
	KeySizeBytes            int              `json:"keySize"`
	ValueSizeBytes          int              `json:"valueSize"`
	DistinctKeyCount        int              `json:"keySpace"`
	Seed                    uint64           `json:"seed"`
	DurationSeconds         float64          `json:"seconds"`
	ErrorCountByMessage     map[string]int64 `json:"errors,omitempty"`
	TotalStats              OperationStats   `json:"total"`
	// StatsByOpKind has separate statistics for each kind of operation, including the kinds that TotalStats
	// does not count. If TotalStats covers only one kind, that kind is not repeated here.
	StatsByOpKind []OperationStats `json:"kinds,omitempty"`
	// ClientCPUMicrosPerOp is the load generator's own CPU time, divided by the number of operations in
	// TotalStats.
	ClientCPUMicrosPerOp float64      `json:"clientCPUMicrosPerOperation"`
	ServerUsage          *ServerUsage `json:"server,omitempty"`
	// ScenarioMetrics holds the scenario-specific results.
	ScenarioMetrics    []ScenarioMetric    `json:"figures,omitempty"`
	LatencyPercentiles []PercentileLatency `json:"percentiles"`
	IntervalSeries     []IntervalStats     `json:"series"`
}

// OperationStats holds the throughput and latency of one kind of operation. Name is part of the
// JSON output, so its values must not change.
type OperationStats struct {
	Name           string  `json:"name"`
	OperationCount int64   `json:"operations"`
	OpsPerSecond   float64 `json:"perSecond"`
	MeanMicros     float64 `json:"meanMicros"`
	P50Micros      float64 `json:"p50Micros"`
	P90Micros      float64 `json:"p90Micros"`
	P99Micros      float64 `json:"p99Micros"`
	P999Micros     float64 `json:"p999Micros"`
	MaxMicros      float64 `json:"maxMicros"`
}

// ServerUsage describes the resources that the server processes used during the measurement.
type ServerUsage struct {
	CPUMicrosPerOp float64 `json:"cpuMicrosPerOperation"`
	CPUSeconds     float64 `json:"cpuSeconds"`
	RSSBytes       int64   `json:"rssBytes"`     // RSSBytes is the resident memory at the end of the run.
	RSSPeakBytes   int64   `json:"rssPeakBytes"` // RSSPeakBytes is the peak since the server started.
	// WrittenBytes is the kernel's count of dirtied page cache bytes. It can be many times the amount that
	// reaches the disk.
	WrittenBytes int64 `json:"writtenBytes"`
}

// ScenarioMetric is a named, scenario-specific result. Name and Unit are part of the JSON output, so their
// values must not change.
type ScenarioMetric struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// PercentileLatency is the latency at a percentile from 0 to 100.
type PercentileLatency struct {
	Percentile    float64 `json:"percentile"`
	LatencyMicros float64 `json:"micros"`
}

// IntervalStats holds the results of about one second of the run, for all kinds of operations together.
type IntervalStats struct {
	ElapsedSeconds float64 `json:"at"` // ElapsedSeconds is the time from the start of the run to the interval's end.
	OperationCount int64   `json:"operations"`
	OpsPerSecond   float64 `json:"perSecond"`
	P50Micros      float64 `json:"p50Micros"`
	P99Micros      float64 `json:"p99Micros"`
}

// plottedPercentiles lists the percentiles that the latency plot shows. They are spaced more closely near
// 100, to show the tail latency.
var plottedPercentiles = []float64{
	0, 5, 10, 20, 30, 40, 50, 60, 70, 75, 80, 85, 90, 92.5, 95, 97, 98, 99, 99.5, 99.9, 99.95, 99.99, 99.999, 100,
}

func (r *benchmarkRun) buildReport(name string, rec *latencyRecorder, totalKinds int, before, after resourceUsage) *Report {
	c := r.config
	seconds := after.sampledAt.Sub(before.sampledAt).Seconds()
	total := rec.mergedHistogram(0, totalKinds)
	p := &Report{
		ScenarioName: name, ClientKind: c.ClientKind, StartTime: before.sampledAt.UTC(),
		ConnectionCount: c.ConnectionCount, InFlightRequests: c.InFlightRequests, TargetRequestsPerSecond: c.RequestsPerSecond,
		KeySizeBytes: c.KeySizeBytes, ValueSizeBytes: c.ValueSizeBytes, DistinctKeyCount: c.DistinctKeyCount, Seed: c.Seed,
		DurationSeconds: seconds, ErrorCountByMessage: maps.Clone(r.errorCounter.countByMessage), IntervalSeries: rec.completedIntervals,
		TotalStats: newOperationStats("all", total, seconds),
	}
	first := 0
	if totalKinds == 1 {
		p.TotalStats.Name = rec.opKindNames[0]
		first = 1
	}
	for i := first; i < len(rec.opKindNames); i++ {
		p.StatsByOpKind = append(p.StatsByOpKind, newOperationStats(rec.opKindNames[i], rec.totalHistogramByOpKind[i], seconds))
	}
	for _, at := range plottedPercentiles {
		p.LatencyPercentiles = append(p.LatencyPercentiles, PercentileLatency{at, nanosToMicros(total.ValueAtQuantile(at))})
	}
	operations := float64(max(1, total.TotalCount()))
	p.ClientCPUMicrosPerOp = float64((after.clientCPUTime - before.clientCPUTime).Microseconds()) / operations
	if len(c.ServerPIDs) > 0 {
		cpu := after.serverUsage.cpuTime - before.serverUsage.cpuTime
		p.ServerUsage = &ServerUsage{
			CPUMicrosPerOp: float64(cpu.Microseconds()) / operations, CPUSeconds: cpu.Seconds(),
			RSSBytes: after.serverUsage.rssBytes, RSSPeakBytes: after.serverUsage.rssPeakBytes,
			WrittenBytes: after.serverUsage.writtenBytes - before.serverUsage.writtenBytes,
		}
	}
	return p
}

func newOperationStats(name string, h *hdrhistogram.Histogram, seconds float64) OperationStats {
	at := func(q float64) float64 { return nanosToMicros(h.ValueAtQuantile(q)) }
	return OperationStats{
		Name: name, OperationCount: h.TotalCount(), OpsPerSecond: float64(h.TotalCount()) / max(seconds, 1e-6),
		MeanMicros: h.Mean() / 1000, P50Micros: at(50), P90Micros: at(90), P99Micros: at(99), P999Micros: at(99.9),
		MaxMicros: nanosToMicros(h.Max()),
	}
}

// PrintTable writes the report as a table.
func (p *Report) PrintTable(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\toperations\tops/s\tmean\tp50\tp90\tp99\tp99.9\tmax\t")
	for _, k := range append([]OperationStats{p.TotalStats}, p.StatsByOpKind...) {
		fmt.Fprintf(w, "%s\t%d\t%.0f\t%s\t%s\t%s\t%s\t%s\t%s\t\n", k.Name, k.OperationCount, k.OpsPerSecond,
			formatMicros(k.MeanMicros), formatMicros(k.P50Micros), formatMicros(k.P90Micros),
			formatMicros(k.P99Micros), formatMicros(k.P999Micros), formatMicros(k.MaxMicros))
	}
	if err := w.Flush(); err != nil { // Flush also reports the errors of the earlier writes.
		return err
	}
	fmt.Fprintln(out)
	w = tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	line := func(name, format string, args ...any) { fmt.Fprintf(w, name+":\t"+format+"\n", args...) }
	line("load", "%s with the %s client, %d in flight, %d connections, %d keys of %d bytes, values of %d bytes, %.1f s",
		p.ScenarioName, p.ClientKind, p.InFlightRequests, p.ConnectionCount, p.DistinctKeyCount, p.KeySizeBytes,
		p.ValueSizeBytes, p.DurationSeconds)
	line("client CPU", "%.1f µs per operation", p.ClientCPUMicrosPerOp)
	if s := p.ServerUsage; s != nil {
		line("server CPU", "%.1f µs per operation, %.2f s in total", s.CPUMicrosPerOp, s.CPUSeconds)
		line("server memory", "%s, peak %s", formatBytes(s.RSSBytes), formatBytes(s.RSSPeakBytes))
		line("server writes", "%s written to the page cache", formatBytes(s.WrittenBytes))
	}
	for _, f := range p.ScenarioMetrics {
		line(f.Name, "%.6g %s", f.Value, f.Unit)
	}
	for _, text := range slices.Sorted(maps.Keys(p.ErrorCountByMessage)) {
		line("errors", "%d: %s", p.ErrorCountByMessage[text], text)
	}
	return w.Flush()
}

// formatMicros formats a duration in microseconds with three significant digits.
func formatMicros(micros float64) string {
	switch {
	case micros < 999.5:
		return fmt.Sprintf("%.3g µs", micros)
	case micros < 999_500:
		return fmt.Sprintf("%.3g ms", micros/1000)
	default:
		return fmt.Sprintf("%.3g s", micros/1e6)
	}
}

func formatBytes(n int64) string { return fmt.Sprintf("%.1f MB", float64(n)/1e6) }
