package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"metastore.io/metastore/hack/test/fault"
)

// report is the result of one run: the compared fields of the JSON output of "metastore bench", and the
// measurements that this command adds.
type report struct {
	Total struct {
		Operations int64   `json:"operations"`
		PerSecond  float64 `json:"perSecond"`
		P50        float64 `json:"p50Micros"`
		P99        float64 `json:"p99Micros"`
	} `json:"total"`
	ClientCPU float64 `json:"clientCPUMicrosPerOperation"`
	Server    struct {
		CPU          float64 `json:"cpuMicrosPerOperation"`
		RSSPeakBytes float64 `json:"rssPeakBytes"`
	} `json:"server"`
	Figures []figure `json:"figures,omitempty"`
	// Steps holds the results of the fault-schedule workload.
	Steps []stepCounts `json:"steps,omitempty"`
	// Refused names the figures that have no value, because the server refused the request.
	Refused []string `json:"refused,omitempty"`
	// WrittenBytes and DataBytes are measured by this command. WrittenBytes is all data written to the device
	// during the run and its setup, including by other processes. DataBytes is the final size of the data
	// directories.
	WrittenBytes float64 `json:"writtenBytes"`
	DataBytes    float64 `json:"dataBytes"`
}

// cluster is a running cluster, on which a workload takes additional measurements after the load phase.
type cluster struct {
	*settings
	server  server
	members []*member
	dir     string
}

// measure runs a workload once on a new cluster.
func (s *settings) measure(ctx context.Context, srv server, c comparison) (r *report, err error) {
	parent := s.diskDir
	if c.Disk == diskTmpfs {
		parent = "/dev/shm"
	} else if err := waitForDiscards(parent); err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp(parent, "metastore-bench-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if s.TLS {
		if srv.tls, err = newMutualTLS(filepath.Join(dir, "tls")); err != nil {
			return nil, err
		}
	}
	srv.cgroupParent = s.cgroup
	srv.memoryBytes = s.MemoryMiB << 20
	scenario, isSick := findSickScenario(c.Workload)
	isSchedule := c.Workload == scheduleWorkload
	srv.hasFaultyDisks = scenario.fault.needsDisks || isSchedule
	if scenario.fault.needsRelays || isSchedule {
		srv.links = fault.NewLinks()
	}
	running := &cluster{settings: s, server: srv, dir: dir}
	running.members, err = srv.start(ctx, c.Members, dir, s.Pin)
	defer func() { stop(running.members) }() // runs before the directory is removed
	if err != nil {
		return nil, err
	}
	before, err := deviceBytesWritten(dir)
	if err != nil {
		return nil, err
	}
	switch {
	case isSchedule:
		r, err = runSchedule(ctx, running, drawSchedule(c.Seed))
		err = errors.Join(err, running.saveLogs(filepath.Join(s.outDir, fmt.Sprint("seed-", c.Seed), srv.name)))
	case isSick:
		r, err = scenario.measure(ctx, running)
	case c.Workload == podsWorkload:
		r, err = measurePods(ctx, running)
	case c.Workload == agingWorkload:
		r, err = measureAging(ctx, running)
	case c.Workload == smallClusterWorkload:
		r, err = measureSmallCluster(ctx, running)
	default:
		r, err = s.load(ctx, running.members, workloadArgs(c.Workload), dir)
	}
	if err != nil {
		return nil, err
	}
	after, err := deviceBytesWritten(dir)
	if err != nil {
		return nil, err
	}
	r.WrittenBytes = after - before
	if measureExtra := extraMeasurement(c.Workload); measureExtra != nil {
		figures, err := measureExtra(ctx, running)
		if err != nil {
			return nil, fmt.Errorf("measure after the load phase: %w", err)
		}
		r.Figures = append(r.Figures, figures...)
	}
	for _, m := range running.members {
		r.DataBytes += float64(diskUsageBytes(m.dir))
	}
	return r, nil
}

func (c *cluster) saveLogs(dir string) error {
	err := os.MkdirAll(dir, 0o755)
	for _, m := range c.members {
		text, readErr := os.ReadFile(m.dir + ".log")
		err = errors.Join(err, readErr, os.WriteFile(filepath.Join(dir, m.name+".log"), text, 0o644))
	}
	return err
}

// load runs the load generator against members. args is "bench", followed by a scenario and its flags.
func (s *settings) load(ctx context.Context, members []*member, args []string, dir string) (*report, error) {
	var endpoints, pids []string
	for _, m := range members {
		endpoints = append(endpoints, m.clientAddr)
		pids = append(pids, fmt.Sprint(m.cmd.Process.Pid))
	}
	file := filepath.Join(dir, "report.json")
	argv := slices.Concat([]string{s.MetaStore}, args[:2], []string{ // the flags in args come last, so they override these
		"--quiet", "--json=" + file, "--client=" + s.Client, fmt.Sprintf("--duration=%gs", s.Seconds),
		"--endpoints=" + strings.Join(endpoints, ","), "--server-pid=" + strings.Join(pids, ","),
	}, args[2:])
	if out, err := command(ctx, s.Pin, loaderCore, argv).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, out)
	}
	return readReport(file)
}

func readReport(file string) (*report, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	var r report
	return &r, json.Unmarshal(text, &r)
}
