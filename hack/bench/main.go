// Command bench compares MetaStore with upstream etcd. It starts each server with the same flags on a new
// data directory, and generates load with "metastore bench". The servers run sequentially, in interleaved
// rounds. It prints the medians and their ratios to etcd, and writes all runs as JSON.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// settings holds the command-line options. The exported fields are recorded in the results file.
type settings struct {
	Etcd           string   `json:"etcd"`
	MetaStore      string   `json:"metastore"`
	Bare           string   `json:"bare,omitempty"`
	Engines        []string `json:"engines"`
	Workloads      []string `json:"workloads"`
	Rounds         int      `json:"rounds"`
	Seconds        float64  `json:"seconds"` // the duration of one run
	Members        []int    `json:"members"`
	Disks          []string `json:"disks"`
	Client         string   `json:"client"`
	Pin            bool     `json:"pin"`
	Pods           int      `json:"pods"`
	Writes         int      `json:"writes"`
	TLS            bool     `json:"tls"`
	LastPhase      string   `json:"lastPhase,omitempty"`
	Skip           []string `json:"skip,omitempty"`
	Incompressible bool     `json:"incompressible,omitempty"`
	MemoryMiB      int64    `json:"memoryMiB,omitempty"`
	Seeds          []int    `json:"seeds,omitempty"`
	Parallel       int      `json:"-"`
	cgroup         string
	diskDir        string
	outDir         string
}

// Values of the -disk flag.
const (
	diskTmpfs = "tmpfs"
	diskReal  = "disk"
)

func main() {
	s, err := parse(os.Args[1:])
	if errors.Is(err, flag.ErrHelp) {
		return
	}
	if err == nil {
		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = run(ctx, s)
		stop()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parse(args []string) (s settings, err error) {
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.StringVar(&s.Etcd, "etcd", "", "path to the etcd binary, with etcdutl in the same directory; if empty, MetaStore runs alone")
	fs.StringVar(&s.MetaStore, "metastore", "bin/metastore", "path to the MetaStore binary, which is also the load generator")
	fs.StringVar(&s.Bare, "bare", "", "path to the hack/bench/bare binary, a baseline for the put workloads")
	engines := fs.String("engine", "rocksdb,memory", "comma-separated MetaStore storage engines")
	names := fs.String("workload", "short",
		"short, all, sick-member, fault-schedule, or a comma-separated list of: "+strings.Join(workloadNames(false), ","))
	fs.IntVar(&s.Rounds, "rounds", 5, "number of runs per server and workload")
	fs.Float64Var(&s.Seconds, "seconds", 2, "duration of one run, in seconds")
	members := fs.String("members", "1", "1, 3 or 1,3")
	disks := fs.String("disk", diskTmpfs, diskTmpfs+", "+diskReal+" or both")
	fs.StringVar(&s.Client, "client", "lean", "lean or grpc")
	fs.BoolVar(&s.Pin, "pin", false, "pin the servers to core 0 and the load generator to core 1")
	fs.IntVar(&s.Pods, "pods", 50_000, "number of pods in the "+podsWorkload+" workload")
	fs.IntVar(&s.Writes, "writes", 5_000_000, "number of writes in the "+agingWorkload+" workload")
	fs.BoolVar(&s.TLS, "tls", false, "use mTLS for clients and peers in the "+podsWorkload+" workload")
	fs.StringVar(&s.LastPhase, "last-phase", "", "phase after which the "+podsWorkload+" workload stops: "+strings.Join(lastPhases, " or "))
	skip := fs.String("skip", "", "comma-separated phases that the "+podsWorkload+" workload skips: "+strings.Join(optionalPhases, ","))
	fs.BoolVar(&s.Incompressible, "incompressible", false, "use random values in the "+podsWorkload+" workload, as with encryption at rest")
	fs.Int64Var(&s.MemoryMiB, "memory-mib", 0, "memory limit of each server process, in MiB; requires -cgroup")
	fs.StringVar(&s.cgroup, "cgroup", "", "cgroup directory (v1 or v2) in which to create the cgroups for -memory-mib")
	fs.StringVar(&s.diskDir, "disk-folder", "dist/bench", "parent of the data directories with -disk="+diskReal)
	seeds := fs.String("seeds", defaultSeeds, "seeds of the "+scheduleWorkload+" workload, as comma-separated numbers or ranges")
	fs.IntVar(&s.Parallel, "parallel", 2, "number of seeds that run concurrently")
	fs.StringVar(&s.outDir, "out", "dist/bench", "directory for the results")
	if err := fs.Parse(args); err != nil {
		return s, err
	}
	s.Engines = strings.Split(*engines, ",")
	s.Disks = strings.Split(*disks, ",")
	s.Workloads = parseWorkloads(*names)
	if *skip != "" {
		s.Skip = strings.Split(*skip, ",")
	}
	for m := range strings.SplitSeq(*members, ",") {
		n, _ := strconv.Atoi(m) // a parse error yields 0, which validate rejects
		s.Members = append(s.Members, n)
	}
	if s.runsSchedules() {
		if s.Seeds, err = parseSeeds(*seeds); err != nil {
			return s, err
		}
	}
	return s, s.validate()
}

func (s *settings) runsSchedules() bool { return slices.Equal(s.Workloads, []string{scheduleWorkload}) }

func parseSeeds(list string) (seeds []int, err error) {
	const maxSeed = 1_000_000
	for item := range strings.SplitSeq(list, ",") {
		from, to, _ := strings.Cut(item, "-")
		first, _ := strconv.Atoi(from) // a parse error yields 0, which is rejected
		last, _ := strconv.Atoi(cmp.Or(to, from))
		if first < 1 || last < first || last > maxSeed {
			return nil, fmt.Errorf("-seeds=%s is not valid: must be numbers from 1 to %d or ranges, such as 3,10-20", list, maxSeed)
		}
		for seed := first; seed <= last; seed++ {
			seeds = append(seeds, seed)
		}
	}
	return seeds, nil
}

func (s *settings) validate() error {
	invalid := func(flag string, value any, allowed string) error {
		return fmt.Errorf("-%s=%v is not valid: must be %s", flag, value, allowed)
	}
	for _, m := range s.Members {
		if m != 1 && m != 3 {
			return invalid("members", m, "1, 3 or 1,3")
		}
	}
	for _, d := range s.Disks {
		if d != diskTmpfs && d != diskReal {
			return invalid("disk", d, diskTmpfs+", "+diskReal+" or both, separated by a comma")
		}
	}
	for _, e := range s.Engines {
		if e != "rocksdb" && e != "memory" {
			return invalid("engine", e, "rocksdb, memory or both, separated by a comma")
		}
	}
	for _, w := range s.Workloads {
		if !slices.Contains(workloadNames(false), w) && !s.runsSchedules() {
			return invalid(
				"workload",
				w,
				"short, all, sick-member, fault-schedule, or a comma-separated list of: "+strings.Join(workloadNames(false), ","),
			)
		}
	}
	for _, group := range s.Skip {
		if !slices.Contains(optionalPhases, group) {
			return invalid("skip", group, "a comma-separated list of: "+strings.Join(optionalPhases, ","))
		}
	}
	switch {
	case s.Rounds < 1:
		return invalid("rounds", s.Rounds, "1 or more")
	case s.Parallel < 1:
		return invalid("parallel", s.Parallel, "1 or more")
	case s.runsSchedules() && s.Etcd == "":
		return invalid("etcd", s.Etcd, "set with -workload="+scheduleWorkload)
	case s.Seconds < 0.1:
		return invalid("seconds", s.Seconds, "0.1 or more")
	case s.Pods < minPods:
		return invalid("pods", s.Pods, fmt.Sprint(minPods, " or more"))
	case s.Writes < minAgingWrites:
		return invalid("writes", s.Writes, fmt.Sprint(minAgingWrites, " or more"))
	case s.TLS && !slices.Equal(s.Workloads, []string{podsWorkload}):
		return invalid("tls", s.TLS, "false unless -workload="+podsWorkload)
	case s.Incompressible && !slices.Equal(s.Workloads, []string{podsWorkload}):
		return invalid("incompressible", s.Incompressible, "false unless -workload="+podsWorkload)
	case s.Skip != nil && !slices.Equal(s.Workloads, []string{podsWorkload}):
		return invalid("skip", strings.Join(s.Skip, ","), "empty unless -workload="+podsWorkload)
	case s.LastPhase != "" && !slices.Equal(s.Workloads, []string{podsWorkload}):
		return invalid("last-phase", s.LastPhase, "empty unless -workload="+podsWorkload)
	case s.LastPhase != "" && !slices.Contains(lastPhases, s.LastPhase):
		return invalid("last-phase", s.LastPhase, strings.Join(lastPhases, " or "))
	case s.MemoryMiB < 0 || (s.MemoryMiB > 0) != (s.cgroup != ""):
		return invalid("memory-mib", s.MemoryMiB, "1 or more with -cgroup, and 0 without it")
	case s.Client != "lean" && s.Client != "grpc":
		return invalid("client", s.Client, "lean or grpc")
	}
	binaries := []string{cmp.Or(s.Etcd, s.MetaStore), s.MetaStore}
	if s.Etcd != "" && slices.Contains(s.Workloads, podsWorkload) {
		binaries = append(binaries, s.etcdutl())
	}
	for _, binary := range binaries {
		if _, err := exec.LookPath(binary); err != nil {
			return fmt.Errorf("%w; run `make bench` to build the binaries", err)
		}
	}
	return nil
}

func (s *settings) etcdutl() string { return filepath.Join(filepath.Dir(s.Etcd), "etcdutl") }

// servers returns the servers to compare, etcd first.
func (s *settings) servers(workload string) []server {
	var list []server
	if s.Etcd != "" {
		list = append(list, server{name: "etcd", binary: s.Etcd})
	}
	for _, e := range s.Engines {
		flags := []string{"--storage-engine=" + e}
		if strings.HasPrefix(workload, "keyspaces-") {
			flags = append(flags, "--keyspace-domain="+keyspaceDomain)
		}
		if s.MemoryMiB > 0 { // as the operator derives them from a memory limit
			flags = append(flags, fmt.Sprint("--rocksdb-block-cache-bytes=", s.MemoryMiB<<20/4),
				fmt.Sprint("--rocksdb-write-buffer-bytes=", min(s.MemoryMiB<<20/32, 64<<20)), "--rocksdb-max-write-buffer-number=4")
		}
		list = append(list, server{name: "metastore " + e, binary: s.MetaStore, flags: flags, hasKeyspaces: true, engine: e})
	}
	if workload == podsWorkload {
		// The quota leaves space for the history and for etcd's fragmentation. It overrides commonFlags.
		quota := fmt.Sprint("--quota-backend-bytes=", max(8<<30, 5*meanPodBytes*int64(s.Pods)))
		for i := range list {
			list[i].flags = append(list[i].flags, quota)
		}
	}
	if workload == scheduleWorkload {
		for i := range list {
			list[i].flags = append(list[i].flags, scheduleFlags...)
		}
	}
	if s.Bare != "" && strings.HasPrefix(workload, "put-") {
		list = append(list, server{name: "grpc-go alone", binary: s.Bare})
	}
	return list
}

// run runs every combination of disk, cluster size and workload. A failure does not stop the remaining runs.
func run(ctx context.Context, s settings) error {
	results := &results{Began: time.Now().UTC(), Settings: s}
	if err := os.MkdirAll(s.outDir, 0o755); err != nil {
		return err
	}
	if s.runsSchedules() {
		var err error
		results.Comparisons, err = s.compareSchedules(ctx)
		return errors.Join(err, results.write(s.outDir))
	}
	var failures []error
	for _, disk := range s.Disks {
		for _, members := range s.Members {
			for _, w := range s.Workloads {
				c := comparison{Disk: disk, Members: members, Workload: w}
				failures = append(failures, s.compare(ctx, &c))
				if ctx.Err() != nil {
					return errors.Join(results.write(s.outDir), ctx.Err())
				}
				results.Comparisons = append(results.Comparisons, c)
			}
		}
	}
	return errors.Join(append(failures, results.print(os.Stdout), results.write(s.outDir))...)
}

// compare runs one workload on all servers for s.Rounds rounds, rotating the order of the servers in each
// round.
func (s *settings) compare(ctx context.Context, c *comparison) error {
	servers := s.servers(c.Workload)
	for _, srv := range servers {
		c.Servers = append(c.Servers, serverResults{Name: srv.name})
	}
	var failures []error
	for round := range s.Rounds {
		for i := range servers {
			at := (i + round) % len(servers)
			r, err := s.measure(ctx, servers[at], *c)
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err != nil {
				err = fmt.Errorf("%s, %s, members %d, %s: %w", c.Workload, c.Disk, c.Members, servers[at].name, err)
				fmt.Fprintln(os.Stderr, err)
				failures = append(failures, err)
				continue
			}
			c.Servers[at].Runs = append(c.Servers[at].Runs, *r)
			fmt.Fprintf(os.Stderr, "%s, %s, members %d, round %d of %d: %-18s %9.0f/s p99 %s CPU %s per operation\n",
				c.Workload, c.Disk, c.Members, round+1, s.Rounds, servers[at].name, r.Total.PerSecond,
				formatMicros(r.Total.P99), formatMicros(r.Server.CPU))
		}
	}
	return errors.Join(failures...)
}
