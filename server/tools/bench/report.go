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
	Scenario    string           `json:"scenario"`
	Client      string           `json:"client"`
	Began       time.Time        `json:"began"`
	Connections int              `json:"connections"`
	InFlight    int              `json:"inFlight"`
	Rate        int              `json:"rate,omitempty"`
	KeySize     int              `json:"keySize"`
	ValueSize   int              `json:"valueSize"`
	KeySpace    int              `json:"keySpace"`
	Seed        uint64           `json:"seed"`
	Seconds     float64          `json:"seconds"`
	Errors      map[string]int64 `json:"errors,omitempty"`
	Total       OperationStats   `json:"total"`
	// StatsByOpKind breaks TotalStats down if it covers several kinds of operations. It also lists the kinds
	// that TotalStats excludes.
	Kinds []OperationStats `json:"kinds,omitempty"`
	// ClientCPU is the load generator's own CPU time per operation in TotalStats.
	ClientCPU float64      `json:"clientCPUMicrosPerOperation"`
	Server    *ServerUsage `json:"server,omitempty"`
	// Metrics holds the scenario-specific results.
	Metrics     []Metric   `json:"figures,omitempty"`
	Percentiles []Point    `json:"percentiles"`
	Series      []Interval `json:"series"`
}

// OperationStats holds the throughput and latency of one kind of operation. Name is part of the
// JSON output, so its values must not change.
type OperationStats struct {
	Name       string  `json:"name"`
	Operations int64   `json:"operations"`
	Throughput float64 `json:"perSecond"`
	Mean       float64 `json:"meanMicros"`
	P50        float64 `json:"p50Micros"`
	P90        float64 `json:"p90Micros"`
	P99        float64 `json:"p99Micros"`
	P999       float64 `json:"p999Micros"`
	Max        float64 `json:"maxMicros"`
}

// ServerUsage describes the resources that the server processes used during the measurement.
type ServerUsage struct {
	CPU          float64 `json:"cpuMicrosPerOperation"`
	CPUSeconds   float64 `json:"cpuSeconds"`
	RSSBytes     int64   `json:"rssBytes"`     // at the end of the run
	RSSPeakBytes int64   `json:"rssPeakBytes"` // since the process started
	// WrittenBytes is the kernel's count of dirtied page cache bytes. It can be many times the amount that
	// reaches the disk.
	WrittenBytes int64 `json:"writtenBytes"`
}

// Metric is a named, scenario-specific result. Name and Unit are part of the JSON output, so their
// values must not change.
type Metric struct {
	Name  string  `json:"name"`
	Value float64 `json:"value"`
	Unit  string  `json:"unit"`
}

// Point is the latency at a percentile from 0 to 100.
type Point struct {
	Percentile float64 `json:"percentile"`
	Micros     float64 `json:"micros"`
}

// Interval holds the results of about one second of the run, for all kinds of operations together.
type Interval struct {
	At         float64 `json:"at"` // seconds since the start of the run
	Operations int64   `json:"operations"`
	Throughput float64 `json:"perSecond"`
	P50        float64 `json:"p50Micros"`
	P99        float64 `json:"p99Micros"`
}

// percentiles are the points of the latency plot, which are denser in the tail.
var percentiles = []float64{0, 5, 10, 20, 30, 40, 50, 60, 70, 75, 80, 85, 90, 92.5, 95, 97, 98, 99, 99.5, 99.9, 99.95, 99.99, 99.999, 100}

func (r *run) report(name string, rec *recorder, totalKinds int, before, after usage) *Report {
	c := r.config
	seconds := after.at.Sub(before.at).Seconds()
	total := rec.merged(0, totalKinds)
	p := &Report{
		Scenario: name, Client: c.Client, Began: before.at.UTC(), Connections: c.Connections, InFlight: c.InFlight, Rate: c.Rate,
		KeySize: c.KeySize, ValueSize: c.ValueSize, KeySpace: c.KeySpace, Seed: c.Seed,
		Seconds: seconds, Errors: maps.Clone(r.errors.byText), Series: rec.series,
		Total: newOperationStats("all", total, seconds),
	}
	first := 0
	if totalKinds == 1 {
		p.Total.Name, first = rec.kinds[0], 1
	}
	for i := first; i < len(rec.kinds); i++ {
		p.Kinds = append(p.Kinds, newOperationStats(rec.kinds[i], rec.totals[i], seconds))
	}
	for _, at := range percentiles {
		p.Percentiles = append(p.Percentiles, Point{at, micros(total.ValueAtQuantile(at))})
	}
	operations := float64(max(1, total.TotalCount()))
	p.ClientCPU = float64((after.client - before.client).Microseconds()) / operations
	if len(c.ServerPIDs) > 0 {
		cpu := after.server.cpu - before.server.cpu
		p.Server = &ServerUsage{
			CPU: float64(cpu.Microseconds()) / operations, CPUSeconds: cpu.Seconds(),
			RSSBytes: after.server.rss, RSSPeakBytes: after.server.rssPeak,
			WrittenBytes: after.server.writtenBytes - before.server.writtenBytes,
		}
	}
	return p
}

func newOperationStats(name string, h *hdrhistogram.Histogram, seconds float64) OperationStats {
	at := func(q float64) float64 { return micros(h.ValueAtQuantile(q)) }
	return OperationStats{
		Name: name, Operations: h.TotalCount(), Throughput: float64(h.TotalCount()) / max(seconds, 1e-6),
		Mean: h.Mean() / 1000, P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: micros(h.Max()),
	}
}

// Print writes the report as a table.
func (p *Report) Print(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "\toperations\tops/s\tmean\tp50\tp90\tp99\tp99.9\tmax\t")
	for _, k := range append([]OperationStats{p.Total}, p.Kinds...) {
		fmt.Fprintf(w, "%s\t%d\t%.0f\t%s\t%s\t%s\t%s\t%s\t%s\t\n", k.Name, k.Operations, k.Throughput,
			formatMicros(k.Mean), formatMicros(k.P50), formatMicros(k.P90), formatMicros(k.P99), formatMicros(k.P999), formatMicros(k.Max))
	}
	if err := w.Flush(); err != nil { // also reports earlier write errors
		return err
	}
	fmt.Fprintln(out)
	w = tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	line := func(name, format string, args ...any) { fmt.Fprintf(w, name+":\t"+format+"\n", args...) }
	line("load", "%s with the %s client, %d in flight, %d connections, %d keys of %d bytes, values of %d bytes, %.1f s",
		p.Scenario, p.Client, p.InFlight, p.Connections, p.KeySpace, p.KeySize, p.ValueSize, p.Seconds)
	line("client CPU", "%.1f µs per operation", p.ClientCPU)
	if s := p.Server; s != nil {
		line("server CPU", "%.1f µs per operation, %.2f s in total", s.CPU, s.CPUSeconds)
		line("server memory", "%s, peak %s", formatBytes(s.RSSBytes), formatBytes(s.RSSPeakBytes))
		line("server writes", "%s of dirtied file pages", formatBytes(s.WrittenBytes))
	}
	for _, f := range p.Metrics {
		line(f.Name, "%.6g %s", f.Value, f.Unit)
	}
	for _, text := range slices.Sorted(maps.Keys(p.Errors)) {
		line("errors", "%d: %s", p.Errors[text], text)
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
