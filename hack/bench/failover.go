package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	// failoverPutInterval is the interval between puts during a failover, and therefore the resolution of the
	// measured outage.
	failoverPutInterval = 5 * time.Millisecond
	// failoverTimeout is the maximum time allowed to elect a new leader.
	failoverTimeout = 15 * time.Second
	// settleTime is how long puts continue after they succeed again, so that a second outage is also
	// measured.
	settleTime = time.Second
)

// measureFailover kills the leader with SIGKILL, and then stops the next leader gracefully with SIGTERM,
// while sending puts to the other members. For each case it returns the longest gap between acknowledged
// puts.
func measureFailover(ctx context.Context, c *cluster) ([]figure, error) {
	members := c.members
	if len(members) < 3 {
		return nil, fmt.Errorf("the failover workload needs 3 members, got %d", len(members))
	}
	var figures []figure
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		leader, others, err := findLeader(ctx, members)
		if err != nil {
			return nil, err
		}
		downtime, err := measureOutage(ctx, others, func() error { return leader.cmd.Process.Signal(signal) })
		if err != nil {
			return nil, fmt.Errorf("signal %q: %w", signal, err)
		}
		figures = append(figures,
			figure{fmt.Sprintf("outage when the leader is %s", signal), float64(downtime.Microseconds()) / 1000, "ms"})
		<-leader.exited
		if err := errors.Join(leader.restart(), leader.waitHealthy(ctx)); err != nil {
			return nil, err
		}
	}
	return figures, nil
}

// findLeader returns the leader and the other members.
func findLeader(ctx context.Context, members []*member) (leader *member, others []*member, err error) {
	for _, m := range members {
		s, err := m.status(ctx)
		if err != nil {
			return nil, nil, err
		}
		if s.Leader == s.Header.MemberId {
			leader = m
		} else {
			others = append(others, m)
		}
	}
	if leader == nil || len(others) != len(members)-1 {
		return nil, nil, errors.New("the cluster does not have exactly one leader")
	}
	return leader, others, nil
}

func (m *member) dial() (*grpc.ClientConn, error) {
	creds := insecure.NewCredentials()
	if m.tls != nil {
		creds = credentials.NewTLS(m.tls.config)
	}
	return grpc.NewClient("passthrough:///"+m.clientAddr, grpc.WithTransportCredentials(creds))
}

// measureOutage calls disrupt, and returns the longest gap between two acknowledged puts afterwards.
func measureOutage(ctx context.Context, members []*member, disrupt func() error) (longest time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, failoverTimeout)
	defer cancel()
	var kvs []pb.KVClient
	for _, m := range members {
		conn, err := m.dial()
		if err != nil {
			return 0, err
		}
		defer conn.Close()
		kvs = append(kvs, pb.NewKVClient(conn))
		if _, err := kvs[len(kvs)-1].Put(ctx, &pb.PutRequest{Key: []byte("failover")}); err != nil {
			return 0, err
		}
	}
	if err := disrupt(); err != nil {
		return 0, err
	}
	acked := make(chan time.Time, failoverTimeout/failoverPutInterval)
	var puts sync.WaitGroup
	defer puts.Wait()
	defer cancel()
	last := time.Now()
	var settled <-chan time.Time
	start := last
	tick := time.NewTicker(failoverPutInterval)
	defer tick.Stop()
	for n := 0; ; n++ {
		select {
		case <-tick.C:
			puts.Go(func() {
				if _, err := kvs[n%len(kvs)].Put(ctx, &pb.PutRequest{Key: []byte("failover")}); err == nil {
					acked <- time.Now()
				}
			})
		case at := <-acked:
			longest = max(longest, at.Sub(last))
			last = at
			// The leader may acknowledge a few more puts after it receives the signal.
			if settled == nil || longest == at.Sub(start) {
				settled = time.After(settleTime)
			}
		case <-settled:
			if time.Since(last) < settleTime {
				return longest, nil
			}
			settled = nil // an outage is in progress, so keep waiting
		case <-ctx.Done():
			return 0, fmt.Errorf("no put was acknowledged for %s", time.Since(last))
		}
	}
}
