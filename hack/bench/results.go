package main

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"
)

// results is the content of bench.json.
type results struct {
	Began       time.Time    `json:"began"`
	Settings    settings     `json:"settings"`
	Comparisons []comparison `json:"comparisons"`
}

// comparison holds the results of one workload on all servers.
type comparison struct {
	Disk     string          `json:"disk"`
	Members  int             `json:"members"`
	Workload string          `json:"workload"`
	Seed     int             `json:"seed,omitempty"`
	Servers  []serverResults `json:"servers"` // etcd first
}

// serverResults holds the runs of one server.
type serverResults struct {
	Name   string   `json:"name"`
	Runs   []report `json:"runs"`
	Median *medians `json:"median,omitempty"` // nil when all runs failed
}

// medians holds the median of each measurement over all runs of a server.
type medians struct {
	PerSecond    float64   `json:"perSecond"`
	P50          float64   `json:"p50Micros"`
	P99          float64   `json:"p99Micros"`
	CPU          float64   `json:"serverCPUMicrosPerOperation"`
	ClientCPU    float64   `json:"clientCPUMicrosPerOperation"`
	RSSPeakBytes float64   `json:"rssPeakBytes"`
	WrittenBytes float64   `json:"writtenBytes"`
	DataBytes    float64   `json:"dataBytes"`
	Figures      []float64 `json:"figures,omitempty"`
}

func (m *serverResults) computeMedians() *medians {
	if len(m.Runs) == 0 {
		return nil
	}
	medianOf := func(value func(report) float64) float64 {
		var list []float64
		for _, r := range m.Runs {
			list = append(list, value(r))
		}
		return median(list)
	}
	all := &medians{
		PerSecond:    medianOf(func(r report) float64 { return r.Total.PerSecond }),
		P50:          medianOf(func(r report) float64 { return r.Total.P50 }),
		P99:          medianOf(func(r report) float64 { return r.Total.P99 }),
		CPU:          medianOf(func(r report) float64 { return r.Server.CPU }),
		ClientCPU:    medianOf(func(r report) float64 { return r.ClientCPU }),
		RSSPeakBytes: medianOf(func(r report) float64 { return r.Server.RSSPeakBytes }),
		WrittenBytes: medianOf(func(r report) float64 { return r.WrittenBytes }),
		DataBytes:    medianOf(func(r report) float64 { return r.DataBytes }),
	}
	for i := range m.Runs[0].Figures {
		all.Figures = append(all.Figures, medianOf(func(r report) float64 { return r.Figures[i].Value }))
	}
	return all
}

// median sorts list in place and returns its median.
func median(list []float64) float64 {
	slices.Sort(list)
	n := len(list)
	return (list[(n-1)/2] + list[n/2]) / 2
}

func (r *results) fillMedians() {
	for c := range r.Comparisons {
		for s := range r.Comparisons[c].Servers {
			srv := &r.Comparisons[c].Servers[s]
			srv.Median = srv.computeMedians()
		}
	}
}

// print writes a table per comparison. Each MetaStore value is followed by its ratio to etcd's.
func (r *results) print(out io.Writer) error {
	r.fillMedians()
	for _, c := range r.Comparisons {
		if _, isSick := findSickScenario(c.Workload); isSick {
			fmt.Fprintf(out, "\n%s on %s; medians of %d runs (ratio to etcd in parentheses)", c.Workload, c.Disk, r.Settings.Rounds)
			if err := c.printFigureTable(out); err != nil {
				return err
			}
			continue
		}
		var size string
		hasFigureTable := true
		switch c.Workload {
		case podsWorkload:
			size = fmt.Sprintf("with %d pods, mTLS %t, incompressible %t", r.Settings.Pods, r.Settings.TLS, r.Settings.Incompressible)
		case agingWorkload:
			size = fmt.Sprintf("of %d writes", r.Settings.Writes)
		case smallClusterWorkload:
			size = fmt.Sprintf("of %g s", lightDuration.Seconds())
		default:
			size = fmt.Sprintf("of %g s", r.Settings.Seconds)
			hasFigureTable = false
		}
		fmt.Fprintf(out, "\n%s on %s, members %d; medians of %d runs %s (ratio to etcd in parentheses)\n", c.Workload,
			c.Disk, c.Members, r.Settings.Rounds, size)
		w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight)
		fmt.Fprintln(w, "\tops/s\tp50\tp99\tserver CPU/op\tpeak RSS\twritten\tdata\tclient CPU/op\t")
		etcd := c.Servers[0].Median
		for _, s := range c.Servers {
			m := s.Median
			base := etcd
			if m == nil {
				fmt.Fprintf(w, "%s\tfailed\t\t\t\t\t\t\t\t\n", s.Name)
				continue
			}
			if s.Name == c.Servers[0].Name {
				base = nil
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t\n", s.Name,
				withRatio(formatRate(m.PerSecond), m, base, func(m *medians) float64 { return m.PerSecond }),
				withRatio(formatMicros(m.P50), m, base, func(m *medians) float64 { return m.P50 }),
				withRatio(formatMicros(m.P99), m, base, func(m *medians) float64 { return m.P99 }),
				withRatio(formatMicros(m.CPU), m, base, func(m *medians) float64 { return m.CPU }),
				withRatio(formatMegabytes(m.RSSPeakBytes), m, base, func(m *medians) float64 { return m.RSSPeakBytes }),
				withRatio(formatMegabytes(m.WrittenBytes), m, base, func(m *medians) float64 { return m.WrittenBytes }),
				withRatio(formatMegabytes(m.DataBytes), m, base, func(m *medians) float64 { return m.DataBytes }),
				formatMicros(m.ClientCPU))
		}
		if err := w.Flush(); err != nil { // Flush also reports earlier write errors
			return err
		}
		if !hasFigureTable {
			c.printFigures(out)
		} else if err := c.printFigureTable(out); err != nil {
			return err
		}
	}
	return nil
}

// printFigureTable prints a row per figure and a column per server. The figures of each server must be
// the first ones of the last server.
func (c *comparison) printFigureTable(out io.Writer) error {
	servers := slices.DeleteFunc(slices.Clone(c.Servers), func(s serverResults) bool { return s.Median == nil })
	if len(servers) == 0 {
		return nil
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w)
	for _, s := range servers {
		fmt.Fprint(w, "\t", s.Name)
	}
	for i, f := range servers[len(servers)-1].Runs[0].Figures {
		fmt.Fprint(w, "\n", f.Name)
		var base *medians
		for _, s := range servers {
			if i >= len(s.Median.Figures) {
				fmt.Fprint(w, "\t")
				continue
			}
			text := withRatio(fmt.Sprintf("%.4g %s", s.Median.Figures[i], f.Unit), s.Median, base,
				func(m *medians) float64 { return m.Figures[i] })
			if slices.ContainsFunc(s.Runs, func(r report) bool { return slices.Contains(r.Refused, f.Name) }) {
				text = "refused"
			} else if s.Name == c.Servers[0].Name {
				base = s.Median
			}
			fmt.Fprint(w, "\t", text)
		}
	}
	fmt.Fprintln(w)
	return w.Flush()
}

func (c *comparison) printFigures(out io.Writer) {
	for _, s := range c.Servers {
		if s.Median == nil {
			continue
		}
		for i, value := range s.Median.Figures {
			f := s.Runs[0].Figures[i]
			fmt.Fprintf(out, "  %s, %s: %.4g %s\n", s.Name, f.Name, value, f.Unit)
		}
	}
}

// withRatio appends the ratio of m to base to text, unless there is no baseline value.
func withRatio(text string, m, base *medians, value func(*medians) float64) string {
	if base == nil || value(base) == 0 {
		return text
	}
	return fmt.Sprintf("%s (%.2f)", text, value(m)/value(base))
}

func formatMicros(n float64) string {
	switch {
	case n < 999.5:
		return fmt.Sprintf("%.3g µs", n)
	case n < 999_500:
		return fmt.Sprintf("%.3g ms", n/1000)
	default:
		return fmt.Sprintf("%.3g s", n/1e6)
	}
}

// formatRate formats a rate as an integer, or with three significant digits if it is below 100.
func formatRate(n float64) string {
	if n < 100 {
		return fmt.Sprintf("%.3g", n)
	}
	return fmt.Sprintf("%.0f", n)
}

func formatMegabytes(n float64) string { return fmt.Sprintf("%.1f MB", n/1e6) }

// write writes the results to bench.json in dir.
func (r *results) write(dir string) error {
	r.fillMedians()
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "bench.json"), append(text, '\n'), 0o644)
}
