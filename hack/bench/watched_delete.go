package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const (
	watchedKeys = 50_000
	// watchedTimeout limits the duration of one case, so that a server whose watchers never catch up fails
	// the run.
	watchedTimeout = 3 * time.Minute
)

// watchedDelete is one case of measureWatchedDeletes. Each watcher has its own stream, and watches
// keysPerWatcher of the deleted keys.
type watchedDelete struct {
	watchers, keysPerWatcher int
	prevKV, byLease          bool
}

// measureWatchedDeletes measures the deletion of watchedKeys watched keys while another client writes.
func measureWatchedDeletes(ctx context.Context, c *cluster) (figures []figure, err error) {
	conn, err := c.members[0].dial()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if c.server.hasKeyspaces { // older binaries apply large deletes incrementally only after the upgrade is finished
		if _, err := metastorepb.NewUpgradesClient(conn).Finish(ctx, &metastorepb.UpgradeFinishRequest{}); err != nil {
			return nil, err
		}
	}
	for i, d := range []watchedDelete{
		{},
		{watchers: 1000, keysPerWatcher: 1},
		{watchers: 1000, keysPerWatcher: 1, prevKV: true},
		{watchers: 1000, keysPerWatcher: 1, byLease: true},
		{watchers: 300, keysPerWatcher: 500},
		{watchers: 300, keysPerWatcher: 3000},
		{watchers: 10, keysPerWatcher: watchedKeys, prevKV: true},
	} {
		more, err := d.measure(ctx, c.members[0], conn, int64(i+1))
		if err != nil {
			return nil, fmt.Errorf("%v: %w", d, err)
		}
		figures = append(figures, more...)
	}
	return figures, nil
}

func (d watchedDelete) String() string {
	s := fmt.Sprintf("%d watchers of %d keys", d.watchers, d.keysPerWatcher)
	if d.prevKV {
		s += ", prev_kv"
	}
	if d.byLease {
		s += ", lease"
	}
	return s
}

// measure returns the time until all watchers have received their events, the server's CPU time until
// phaseGap after that, and the maximum put latency. id is the keys' lease ID, and is also part of their
// prefix.
func (d watchedDelete) measure(ctx context.Context, m *member, conn *grpc.ClientConn, id int64) ([]figure, error) {
	ctx, cancel := context.WithTimeout(ctx, watchedTimeout)
	defer cancel()
	key := func(i int) []byte { return fmt.Appendf(nil, "watched/%d/%06d", id, i) }
	if err := putLeased(ctx, conn, id, watchedKeys, key); err != nil {
		return nil, err
	}
	watchConn, err := m.dial() // a separate connection, so that puts do not queue behind events
	if err != nil {
		return nil, err
	}
	defer watchConn.Close()
	var watchers errgroup.Group
	for i := range d.watchers {
		first := i * (watchedKeys - d.keysPerWatcher) / d.watchers
		r := &pb.WatchCreateRequest{Key: key(first), PrevKv: d.prevKV}
		if d.keysPerWatcher > 1 {
			r.RangeEnd = key(first + d.keysPerWatcher)
		}
		s, err := pb.NewWatchClient(watchConn).Watch(ctx, grpc.MaxCallRecvMsgSize(1<<30))
		if err == nil {
			err = createWatch(s, r)
		}
		if err != nil {
			cancel()
			return nil, errors.Join(err, watchers.Wait())
		}
		watchers.Go(func() error { return d.receive(s) })
	}
	time.Sleep(phaseGap)
	var delivered time.Duration
	_, cpuBefore, errBefore := m.usage()
	putLatencies, err := probeDuring(ctx, conn, grpc.EmptyCallOption{}, func() (err error) {
		defer time.Sleep(phaseGap)
		begin := time.Now()
		if d.byLease {
			_, err = pb.NewLeaseClient(conn).LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: id})
		} else {
			_, err = pb.NewKVClient(conn).DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key(0), RangeEnd: key(watchedKeys)})
		}
		if isTimeout(err) { // the server is still applying the delete
			err = nil
		} else if err != nil {
			cancel()
		}
		err = errors.Join(err, watchers.Wait())
		delivered = time.Since(begin)
		return err
	})
	_, cpuAfter, errAfter := m.usage()
	if err := errors.Join(err, errBefore, errAfter); err != nil {
		return nil, err
	}
	return []figure{
		{"all events after, " + d.String(), float64(delivered.Milliseconds()), "ms"},
		{"server CPU, " + d.String(), 1000 * (cpuAfter - cpuBefore), "ms"},
		maxLatencyFigure(d.String(), putLatencies),
	}, nil
}

// receive checks that a watcher gets all its events in one response, because they belong to one revision.
func (d watchedDelete) receive(s pb.Watch_WatchClient) error {
	r, err := s.Recv()
	if err != nil {
		return err
	}
	if len(r.Events) != d.keysPerWatcher || (r.Events[0].PrevKv != nil) != d.prevKV {
		return fmt.Errorf("unexpected response with %d events", len(r.Events))
	}
	return nil
}
