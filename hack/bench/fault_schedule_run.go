package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// stepRun is one step of a schedule on one cluster.
type stepRun struct {
	*cluster
	scheduleStep
}

// runSchedule reports what the clients have seen in each step.
func runSchedule(ctx context.Context, c *cluster, steps []scheduleStep) (*report, error) {
	defer c.killAll()
	if err := c.preload(ctx, c.members[steps[0].leader]); err != nil {
		return nil, fmt.Errorf("load the data: %w", err)
	}
	r := new(report)
	for _, step := range steps {
		counts, err := (&stepRun{c, step}).run(ctx)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", step, err)
		}
		r.Steps = append(r.Steps, counts)
	}
	return r, nil
}

// preload writes the data while one member is down. As in a cluster with a history, that member's WAL segments then
// end at other entries than those of its peers.
func (c *cluster) preload(ctx context.Context, down *member) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	client, err := connectClient(ctx, c.members)
	if err != nil {
		return err
	}
	const smallWrites = 400 // They make the others truncate their logs.
	restart := kill(c, down)
	for i := 0; i < bulkKeys+smallWrites && err == nil; i++ {
		err = retry(ctx, func(ctx context.Context) (err error) {
			if i < bulkKeys {
				_, err = putBulk(ctx, client, i)
			} else {
				_, err = client.Put(ctx, "small", "")
			}
			return err
		})
	}
	return errors.Join(err, restart(), c.awaitAllRecovered(ctx))
}

func (r *stepRun) run(ctx context.Context) (counts stepCounts, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := makeLeader(ctx, r.members[r.leader], r.members); err != nil {
		return counts, err
	}
	clients, err := startScheduleClients(ctx, r.members)
	if err != nil {
		return counts, fmt.Errorf("start the clients: %w", err)
	}
	defer clients.close()
	before, err := r.readHistory(ctx)
	if err != nil {
		return counts, err
	}

	r.setLinks(nil)
	var injectErr error
	var injecting sync.WaitGroup
	if r.fault.inject != nil {
		injecting.Go(func() { injectErr = r.fault.inject(ctx, r) })
	}
	counts = clients.sendAll(ctx, r.fault.bulkInterval)
	r.heal()
	injecting.Wait()
	if err := errors.Join(injectErr, r.awaitAllRecovered(ctx)); err != nil {
		return counts, err
	}

	after, err := r.readHistory(ctx)
	if err != nil {
		return counts, err
	}
	counts.LeaderChanges = after.term - before.term
	for series, n := range after.snapshotsBySeries {
		counts.Snapshots += max(0, n-before.snapshotsBySeries[series]) // A restart resets the metrics.
	}
	return counts, clients.finish(ctx, &counts)
}

func (c *cluster) heal() {
	c.server.links.Heal()
	for _, m := range c.members {
		m.disk.SetSyncDelay(0)
	}
}

func (c *cluster) awaitAllRecovered(ctx context.Context) error {
	for _, m := range c.members {
		if err := awaitRecovery(ctx, m); err != nil {
			return fmt.Errorf("wait for %s to recover: %w", m.name, errors.Join(err, m.exitError()))
		}
	}
	return nil
}

type raftHistory struct {
	term int
	// snapshotsBySeries counts the attempts to send a snapshot, by sender, receiver and outcome.
	snapshotsBySeries map[string]int
}

func (c *cluster) readHistory(ctx context.Context) (h raftHistory, err error) {
	h.snapshotsBySeries = map[string]int{}
	for _, m := range c.members {
		s, err := m.status(ctx)
		if err != nil {
			return h, err
		}
		h.term = max(h.term, int(s.RaftTerm))
		err = m.get(ctx, "/metrics", func(line string) {
			name, _, _ := strings.Cut(line, "{")
			if name == "etcd_network_snapshot_send_success" || name == "etcd_network_snapshot_send_failures" {
				series, count, _ := strings.Cut(strings.TrimSpace(line), " ")
				h.snapshotsBySeries[m.name+series], _ = strconv.Atoi(count) // The count is a small integer.
			}
		})
		if err != nil {
			return h, err
		}
	}
	return h, nil
}

// makeLeader transfers the leadership to target from whichever of the members leads.
func makeLeader(ctx context.Context, target *member, members []*member) error {
	return retry(ctx, func(ctx context.Context) error {
		leader, _, err := findLeader(ctx, members)
		if err != nil || leader == target {
			return err
		}
		s, err := target.status(ctx)
		if err != nil {
			return err
		}
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		c, err := connectClient(ctx, []*member{leader})
		if err == nil {
			_, err = c.MoveLeader(ctx, s.Header.MemberId)
		}
		return err
	})
}

func (m *member) status(ctx context.Context) (*pb.StatusResponse, error) {
	conn, err := m.dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return pb.NewMaintenanceClient(conn).Status(ctx, &pb.StatusRequest{})
}

// retry calls try with a request's timeout until it succeeds, for up to recoveryTimeout.
func retry(ctx context.Context, try func(context.Context) error) error {
	for began := time.Now(); ; {
		attempt, cancel := context.WithTimeout(ctx, sickRequestTimeout)
		err := try(attempt)
		cancel()
		if err == nil || time.Since(began) > recoveryTimeout || !sleep(ctx, 10*pollInterval) {
			return err
		}
	}
}
