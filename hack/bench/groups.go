package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const (
	groupBenchMembers   = 3
	groupBenchKeyspaces = 9
	// leaderBalanceTimeout is how long to wait until each Raft group is led by a different member.
	leaderBalanceTimeout = 30 * time.Second
)

// measureRaftGroups measures the CPU time per put summed over all members, and the busiest member's share of
// it, first with one Raft group and then with one group per member. etcd has no equivalent.
func measureRaftGroups(ctx context.Context, c *cluster) ([]figure, error) {
	if !c.server.hasKeyspaces {
		return nil, nil
	}
	stop(c.members) // free their CPU time for the measurement
	var figures []figure
	for _, groups := range []int{1, groupBenchMembers} {
		l, err := c.loadGroups(ctx, groups)
		if err != nil {
			return nil, fmt.Errorf("with %d Raft groups: %w", groups, err)
		}
		suffix := fmt.Sprintf(", groups %d", groups)
		figures = append(figures,
			figure{"server CPU a put" + suffix, l.totalCPUSeconds / l.puts * 1e6, "µs"},
			figure{"share of the busiest member" + suffix, l.busiestCPUSeconds / l.totalCPUSeconds * 100, "%"},
			figure{"puts a second" + suffix, l.perSecond, ""})
	}
	return figures, nil
}

// groupLoad is the result of loading all keyspaces: the number of puts, the throughput, and the CPU seconds
// of all members and of the busiest member.
type groupLoad struct{ puts, perSecond, totalCPUSeconds, busiestCPUSeconds float64 }

// loadGroups starts a cluster with the given number of Raft groups, and sends puts to its keyspaces through
// all members.
func (c *cluster) loadGroups(ctx context.Context, groups int) (l groupLoad, err error) {
	dir := filepath.Join(c.dir, fmt.Sprint("groups-", groups))
	members, err := c.server.start(ctx, groupBenchMembers, dir, c.Pin)
	defer func() { stop(members) }()
	if err != nil {
		return l, err
	}
	conn, err := members[0].dial()
	if err != nil {
		return l, err
	}
	defer conn.Close()
	if err := createGroups(ctx, conn, groups); err != nil {
		return l, err
	}
	before, err := memberCPUSeconds(members)
	if err != nil {
		return l, err
	}
	if l, err = c.putToAll(ctx, members, dir); err != nil {
		return l, err
	}
	after, err := memberCPUSeconds(members)
	for i := range after {
		l.totalCPUSeconds += after[i] - before[i]
		l.busiestCPUSeconds = max(l.busiestCPUSeconds, after[i]-before[i])
	}
	return l, err
}

// createGroups adds Raft groups to a new cluster until it has the given number, and creates the same number
// of keyspaces in each.
func createGroups(ctx context.Context, conn *grpc.ClientConn, groups int) error {
	service := metastorepb.NewGroupsClient(conn)
	for range groups - 1 {
		if _, err := service.Add(ctx, &metastorepb.GroupAddRequest{}); err != nil {
			return err
		}
	}
	if err := awaitLeaders(ctx, service, groups); err != nil {
		return err
	}
	unlimited := int64(-1)
	keyspacesPerGroup := map[uint32]int{}
	for i := range groupBenchKeyspaces {
		r, err := metastorepb.NewKeyspacesClient(conn).Create(ctx, &metastorepb.KeyspaceCreateRequest{
			Name: busyKeyspaceName(i), Settings: &metastorepb.KeyspaceSettings{RequestsPerSecond: &unlimited},
		})
		if err != nil {
			return err
		}
		keyspacesPerGroup[r.Keyspace.Group]++
	}
	for _, n := range keyspacesPerGroup {
		if n != groupBenchKeyspaces/groups {
			return fmt.Errorf("the keyspaces are not evenly distributed over the groups: %v", keyspacesPerGroup)
		}
	}
	return nil
}

func busyKeyspaceName(i int) string { return fmt.Sprint("busy-", i) }

// awaitLeaders waits until each group has a different leader.
func awaitLeaders(ctx context.Context, service metastorepb.GroupsClient, groups int) error {
	ctx, cancel := context.WithTimeout(ctx, leaderBalanceTimeout)
	defer cancel()
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for {
		r, err := service.List(ctx, &metastorepb.GroupListRequest{})
		if err != nil {
			return err
		}
		leaders := map[uint64]bool{}
		for _, g := range r.Groups {
			leaders[g.Leader] = true
		}
		if len(leaders) == groups && !leaders[0] {
			return nil
		}
		select {
		case <-poll.C:
		case <-ctx.Done():
			return fmt.Errorf("timed out waiting for each group to have a different leader: %v", r.Groups)
		}
	}
}

// memberCPUSeconds returns the CPU time that each member has used since it started.
func memberCPUSeconds(members []*member) (seconds []float64, err error) {
	for _, m := range members {
		_, cpu, usageErr := m.usage()
		seconds = append(seconds, cpu)
		err = errors.Join(err, usageErr)
	}
	return seconds, err
}

// putToAll runs one load generator per keyspace, all concurrently.
func (c *cluster) putToAll(ctx context.Context, members []*member, dir string) (l groupLoad, err error) {
	var endpoints []string
	for _, m := range members {
		endpoints = append(endpoints, m.clientAddr)
	}
	var loaders sync.WaitGroup
	reports := make([]*report, groupBenchKeyspaces)
	errs := make([]error, groupBenchKeyspaces)
	for i := range groupBenchKeyspaces {
		file := filepath.Join(dir, busyKeyspaceName(i)+".json")
		argv := []string{c.MetaStore, "bench", "put", "--in-flight=24", fmt.Sprint("--connections=", len(members)),
			"--quiet", "--json=" + file,
			"--client=" + c.Client, fmt.Sprintf("--duration=%gs", c.Seconds), "--endpoints=" + strings.Join(endpoints, ","),
			"--host-name=" + busyKeyspaceName(i) + "." + keyspaceDomain}
		loaders.Go(func() {
			if out, err := command(ctx, c.Pin, loaderCore, argv).CombinedOutput(); err != nil {
				errs[i] = fmt.Errorf("%s: %w\n%s", strings.Join(argv, " "), err, out)
				return
			}
			reports[i], errs[i] = readReport(file)
		})
	}
	loaders.Wait()
	if err := errors.Join(errs...); err != nil {
		return l, err
	}
	for _, r := range reports {
		l.puts += float64(r.Total.Operations)
		l.perSecond += r.Total.PerSecond
	}
	return l, nil
}
