package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"
)

const (
	// agingWorkload checks that a member's footprint depends on its live data, not on the number of past writes.
	agingWorkload  = "aging"
	writesPerTxn   = 25
	curvePoints    = 10
	minAgingWrites = curvePoints * writesPerCycle
	// A cycle is the interval between two compactions.
	writesPerCycle    = 6000
	cyclesPerList     = 20
	cyclesPerSnapshot = 80
	// Most leases are revoked, because the number of events that await expiry depends on the server's throughput.
	cyclesPerExpiry      = 10
	cycleLeaseTTLSeconds = 10
	// growthTolerance is the relative growth that still counts as level.
	growthTolerance = 0.1
)

// curve holds a member's usage of each resource over a run. A point is the mean of one sample per cycle, because
// single samples vary too much with garbage collection, memtable flushes and WAL truncation.
type curve [len(footprint)][curvePoints]float64

func measureAging(ctx context.Context, c *cluster) (*report, error) {
	return runSteadyLoad(ctx, c, (*steadyLoad).age)
}

// age prints the curves itself, because a failed run has no report.
func (l *steadyLoad) age(ctx context.Context) error {
	cyclesPerPoint := (l.Writes + minAgingWrites - 1) / minAgingWrites
	curves := make([]curve, len(l.members))
	cost, err := l.measureWrites(ctx, writesPerTxn, func(ctx context.Context) error {
		for cycle := range curvePoints * cyclesPerPoint {
			err := l.withWatches(ctx, []string{eventPrefix}, func(ctx context.Context) error { return l.runCycle(ctx, cycle) })
			if err != nil {
				return fmt.Errorf("after %d writes: %w", cycle*writesPerCycle, err)
			}
			for i, m := range l.members {
				if err := curves[i].sample(m, cycle/cyclesPerPoint, cyclesPerPoint); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	fmt.Printf("\n%s: %d writes in %.0f s to %s, maximum write latency %s\n", l.server.name,
		l.report.Total.Operations, cost.wallSeconds, l.leader.name, formatMicros(float64(l.latencyMicros.Max())))
	for i, m := range l.members {
		fmt.Printf("\nMember %s:\n\n", m.name)
		curves[i].print(os.Stdout, cyclesPerPoint*writesPerCycle)
		if l.server.engine != "" {
			err = errors.Join(err, curves[i].check(m.name))
		}
	}
	return err
}

// runCycle sends writesPerCycle writes, concurrently with any list or snapshot that is due, and starts a compaction.
// The caller cancels ctx afterwards, which stops the renewal of the events' lease.
func (l *steadyLoad) runCycle(ctx context.Context, cycle int) error {
	lease, err := l.client.Grant(ctx, cycleLeaseTTLSeconds)
	if err != nil {
		return fmt.Errorf("grant a lease: %w", err)
	}
	if _, err := l.client.KeepAlive(ctx, lease.ID); err != nil {
		return fmt.Errorf("keep a lease alive: %w", err)
	}
	l.eventLease = int64(lease.ID)
	var group errgroup.Group
	if cycle%cyclesPerList == 0 {
		revision := l.revision
		group.Go(func() error { return l.listPods(ctx, revision) })
	}
	if cycle%cyclesPerSnapshot == 0 {
		group.Go(func() error {
			if _, err := l.leader.snapshot(ctx, io.Discard); err != nil {
				return fmt.Errorf("stream a snapshot: %w", err)
			}
			return nil
		})
	}
	mix := l.mix()
	group.Go(func() error { return l.writeSteps(ctx, writesPerCycle/len(mix), writesPerTxn, mix...) })
	if err := group.Wait(); err != nil {
		return err
	}
	if cycle%cyclesPerExpiry != 0 {
		if _, err := l.client.Revoke(ctx, lease.ID); err != nil {
			return fmt.Errorf("revoke a lease: %w", err)
		}
	}
	return l.compactHistory(ctx)
}

// listPods lists the pods in pages, and verifies that their number has not changed.
func (l *steadyLoad) listPods(ctx context.Context, revision int64) error {
	end := clientv3.WithRange(string(prefixEnd(podPrefix)))
	count := 0
	for key := podPrefix; ; {
		r, err := l.client.Get(ctx, key, end, clientv3.WithLimit(500), clientv3.WithRev(revision))
		if err != nil {
			return fmt.Errorf("list pods: %w", err)
		}
		count += len(r.Kvs)
		if !r.More || len(r.Kvs) == 0 {
			break
		}
		key = string(r.Kvs[len(r.Kvs)-1].Key) + "\x00"
	}
	if count != steadyPods {
		return fmt.Errorf("incorrect response: the list has %d pods, want %d", count, steadyPods)
	}
	return nil
}

func (c *curve) sample(m *member, point, samplesPerPoint int) error {
	for i, r := range footprint {
		value, err := r.read(m)
		if err != nil {
			return fmt.Errorf("sample %s of %s: %w", r.name, m.name, err)
		}
		c[i][point] += value / float64(samplesPerPoint)
	}
	return nil
}

// print writes the curve as a Markdown table.
func (c *curve) print(out io.Writer, writesPerPoint int) {
	fmt.Fprint(out, "| writes |")
	for _, r := range footprint {
		fmt.Fprintf(out, " %s |", r.name)
	}
	fmt.Fprintf(out, "\n|%s\n", strings.Repeat(" ---: |", 1+len(footprint)))
	for point := range curvePoints {
		fmt.Fprintf(out, "| %d |", (point+1)*writesPerPoint)
		for i, r := range footprint {
			cell := fmt.Sprintf("%.0f %s", c[i][point], r.unit)
			fmt.Fprintf(out, " %s |", strings.TrimSpace(cell))
		}
		fmt.Fprintln(out)
	}
}

func (c *curve) check(memberName string) (err error) {
	for i, r := range footprint {
		if !levelsOff(c[i][:], r.noise) {
			err = errors.Join(err, fmt.Errorf("%s of %s did not level off: %.0f", r.name, memberName, c[i]))
		}
	}
	return err
}

// levelsOff compares the medians of the last and the middle third of points. The earlier points are the warm-up.
func levelsOff(points []float64, noise float64) bool {
	n := len(points)
	third := n / 3
	middle := median(slices.Clone(points[n-2*third : n-third]))
	last := median(slices.Clone(points[n-third:]))
	return last <= middle*(1+growthTolerance)+noise
}
