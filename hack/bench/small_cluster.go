package main

import (
	"context"
	"errors"
	"fmt"
	"time"
)

const (
	// smallClusterWorkload measures the cost of a member with little data and a light load.
	smallClusterWorkload = "small-cluster"
	emptySettleTime      = 6 * time.Second
	// Pods are replaced before the measurement, because a new member has not yet filled its caches and its WAL.
	replacedPods              = 20_000
	replacementsPerCompaction = 400

	lightWritesPerSecond = 20
	lightSettleTime      = 8 * time.Second
	lightDuration        = 30 * time.Second
)

func measureSmallCluster(ctx context.Context, c *cluster) (*report, error) {
	if !sleep(ctx, emptySettleTime) {
		return nil, ctx.Err()
	}
	empty, err := c.meanPerMember(anonymousMemory.read)
	if err != nil {
		return nil, err
	}
	return runSteadyLoad(ctx, c, func(l *steadyLoad, ctx context.Context) error {
		l.add("anonymous memory per empty member", empty, anonymousMemory.unit)
		if err := l.replacePods(ctx); err != nil {
			return fmt.Errorf("replace pods: %w", err)
		}
		return l.measureLightLoad(ctx)
	})
}

// replacePods sends single writes, because etcd keeps a fixed number of Raft entries in memory regardless of size.
func (l *steadyLoad) replacePods(ctx context.Context) error {
	for range replacedPods / replacementsPerCompaction {
		if err := l.writeSteps(ctx, replacementsPerCompaction, 1, l.deletePod, l.writePod); err != nil {
			return err
		}
		if err := l.compactHistory(ctx); err != nil {
			return err
		}
	}
	return nil
}

func (l *steadyLoad) measureLightLoad(ctx context.Context) error {
	lease, err := l.client.Grant(ctx, eventTTLSeconds)
	if err != nil {
		return fmt.Errorf("grant a lease: %w", err)
	}
	l.eventLease = int64(lease.ID)
	if err := l.writePaced(ctx, lightSettleTime); err != nil {
		return err
	}
	before, err1 := l.meanPerMember((*member).writtenBytes)
	cost, err2 := l.measureWrites(ctx, 1, func(ctx context.Context) error { return l.writePaced(ctx, lightDuration) })
	after, err3 := l.meanPerMember((*member).writtenBytes)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	cores := cost.cpuSeconds / cost.wallSeconds
	days := cost.wallSeconds / (24 * time.Hour).Seconds()
	l.add("CPU per member", 1000*cores/float64(len(l.members)), "millicores")
	l.add("write_bytes per member", (after-before)/1e9/days, "GB/day")
	return nil
}

// writePaced sends lightWritesPerSecond single writes per second.
func (l *steadyLoad) writePaced(ctx context.Context, duration time.Duration) error {
	mix := l.mix()
	due := time.Now()
	for end := due.Add(duration); due.Before(end); l.nextStep++ {
		for _, action := range mix {
			if err := l.write(ctx, 0, action(l.nextStep)); err != nil {
				return err
			}
			due = due.Add(time.Second / lightWritesPerSecond)
			time.Sleep(time.Until(due))
		}
	}
	return nil
}
