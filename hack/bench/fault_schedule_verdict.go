package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// scheduleWorkload runs seeded schedules of faults, and fails if MetaStore's clients do worse than etcd's.
const scheduleWorkload = "fault-schedule"

// stepCounts is what one step has cost. It has no times, so that it depends little on the machine.
type stepCounts struct {
	Requests       int `json:"requests"`
	FailedRequests int `json:"failedRequests"`
	LostLeases     int `json:"lostLeases"`
	SilentWatches  int `json:"silentWatches"`
	// LeaderChanges counts new terms, and Snapshots the attempts to send one.
	LeaderChanges int `json:"leaderChanges"`
	Snapshots     int `json:"snapshots"`
}

func (c stepCounts) String() string {
	return fmt.Sprintf("%4d of %d requests failed, %4d lost leases, %d silent watches, %d leader changes, %d snapshots",
		c.FailedRequests, c.Requests, c.LostLeases, c.SilentWatches, c.LeaderChanges, c.Snapshots)
}

// compareWith returns an error for each count that exceeds etcd's by more than its tolerance.
func (c stepCounts) compareWith(etcd stepCounts, f *scheduledFault) error {
	var errs []error
	check := func(what string, got, base, tolerance int) {
		if got > base+tolerance {
			errs = append(errs, fmt.Errorf("%d %s, but etcd has %d and the tolerance is %d", got, what, base, tolerance))
		}
	}
	// An election takes a random time, in which requests fail, and its vote may split.
	const extraTerms = 2
	failureTolerance := etcd.FailedRequests/4 + c.Requests/100
	termTolerance := 0
	if etcd.LeaderChanges > 0 {
		failureTolerance += c.Requests / 25
		termTolerance = extraTerms
	}
	check("failed requests", c.FailedRequests, etcd.FailedRequests, failureTolerance)
	check("lost leases", c.LostLeases, etcd.LostLeases, 0)
	check("silent watches", c.SilentWatches, etcd.SilentWatches, 0)
	check("leader changes", c.LeaderChanges, etcd.LeaderChanges, termTolerance)
	check("snapshots", c.Snapshots, etcd.Snapshots, 1+f.snapshotRetries) // The servers truncate their logs at different times.
	return errors.Join(errs...)
}

// compareSchedules runs each seed on all servers concurrently, since it compares no times.
func (s *settings) compareSchedules(ctx context.Context) ([]comparison, error) {
	all := make([]comparison, len(s.Seeds))
	errs := make([]error, len(s.Seeds))
	var seeds errgroup.Group
	seeds.SetLimit(s.Parallel)
	for i, seed := range s.Seeds {
		all[i] = comparison{Disk: s.Disks[0], Members: scheduleMembers, Workload: scheduleWorkload, Seed: seed}
		seeds.Go(func() error {
			if ctx.Err() == nil {
				errs[i] = s.compareSchedule(ctx, &all[i])
			}
			return ctx.Err()
		})
	}
	if err := seeds.Wait(); err != nil {
		return all, err
	}
	if err := errors.Join(errs...); err != nil {
		return all, fmt.Errorf("the members' logs are in %s; repeat a seed with make compare-faults SCHEDULES=N:\n%w", s.outDir, err)
	}
	fmt.Printf("MetaStore was within the tolerances in all %d schedules\n", len(s.Seeds))
	return all, nil
}

func (s *settings) compareSchedule(ctx context.Context, c *comparison) error {
	servers := s.servers(c.Workload)
	results := make([]serverResults, len(servers))
	errs := make([]error, len(servers))
	var runs sync.WaitGroup
	for i, srv := range servers {
		results[i].Name = srv.name
		runs.Go(func() {
			r, err := s.measure(ctx, srv, *c)
			if err != nil {
				errs[i] = fmt.Errorf("seed %d, %s: %w", c.Seed, srv.name, err)
				return
			}
			results[i].Runs = []report{*r}
		})
	}
	runs.Wait()
	c.Servers = results
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return err
	}
	var out strings.Builder
	var worse []error
	for i, step := range drawSchedule(c.Seed) {
		fmt.Fprintf(&out, "seed %d, %v\n", c.Seed, step)
		for _, r := range c.Servers {
			counts := r.Runs[0].Steps[i]
			fmt.Fprintf(&out, "  %-18s %v\n", r.Name, counts)
			if err := counts.compareWith(c.Servers[0].Runs[0].Steps[i], step.fault); err != nil {
				worse = append(worse, fmt.Errorf("seed %d, %v, %s: %w", c.Seed, step, r.Name, err))
			}
		}
	}
	fmt.Print(out.String())
	return errors.Join(worse...)
}
