package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/errgroup"
)

const (
	steadyPods    = 4000 // about 30 MB
	steadyNodes   = 100
	steadyWatches = 60
)

// steadyLoad is a Kubernetes-like load with a constant amount of live data, which never reuses the key of a pod or
// an event. The load consists of numbered steps. Step n writes the pod in slot n%steadyPods and node lease
// n%steadyNodes.
type steadyLoad struct {
	podsRun
	leader *member
	// These fields change only while no writer runs.
	nextStep        int
	eventLease      int64
	compactRevision int64 // the target of the next compaction
}

// action returns one of the writes of a step.
type action func(step int) mutation

// runSteadyLoad creates the live data, and calls measure while the long-lived watches are open. All clients
// connect to the leader, so that the results do not depend on which member was elected.
func runSteadyLoad(ctx context.Context, c *cluster, measure func(*steadyLoad, context.Context) error) (*report, error) {
	leader, _, err := findLeader(ctx, c.members)
	if err != nil {
		return nil, err
	}
	l := &steadyLoad{leader: leader}
	l.cluster = c
	l.apiServer = newAPIServer(steadyPods, compressibleCorpus())
	l.nodes = make([]object, steadyNodes)
	defer l.close()
	if err := l.connect([]*member{leader}); err != nil {
		return nil, err
	}
	if err := l.writeSteps(ctx, steadyPods, 1, l.writePod, l.renewal); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	l.compactRevision = l.revision
	prefixes := []string{podPrefix, nodeLeasePrefix}
	for len(prefixes) < steadyWatches {
		prefixes = append(prefixes, fmt.Sprintf("/registry/idle-%d/", len(prefixes)))
	}
	return &l.report, l.withWatches(ctx, prefixes, func(ctx context.Context) error { return measure(l, ctx) })
}

// mix returns the writes of a regular step, most of which renew node leases.
func (l *steadyLoad) mix() []action {
	var actions []action
	for _, a := range []action{l.deletePod, l.writePod, l.event("scheduled"), l.writePod, l.event("started")} {
		actions = append(actions, a, l.renewal, l.renewal, l.renewal)
	}
	return actions
}

// podIndex scatters the pods of consecutive steps over the key range. The multiplier is coprime to the modulus,
// so no index repeats within a billion steps.
func podIndex(step int) int { return step * 618_033_989 % 1_000_000_000 }

func (l *steadyLoad) writePod(step int) mutation {
	return l.podMutation(podIndex(step), &l.pods[step%steadyPods])
}

// deletePod deletes the previous pod in the step's slot.
func (l *steadyLoad) deletePod(step int) mutation {
	return mutation{key: podPrefix + podName(podIndex(step-steadyPods)), object: &l.pods[step%steadyPods]}
}

func (l *steadyLoad) event(reason string) action {
	return func(step int) mutation {
		key := eventPrefix + podName(podIndex(step)) + "." + reason
		value := l.value(l.pods[step%steadyPods], step, eventBytes)
		return mutation{key, &object{}, &pb.PutRequest{Value: value, Lease: l.eventLease}}
	}
}

// writeSteps runs the next steps at full speed. A transaction holds the same action of batch consecutive steps.
// batch must divide both steps and steadyNodes.
func (l *steadyLoad) writeSteps(ctx context.Context, steps, batch int, actions ...action) error {
	writers := steadyNodes / batch // so that each node lease and each pod has only one writer
	first := l.nextStep
	l.nextStep += steps
	group, ctx := errgroup.WithContext(ctx)
	for writer := range writers {
		group.Go(func() error {
			mutations := make([]mutation, batch)
			for step := first + writer*batch; step < l.nextStep; step += writers * batch {
				for _, action := range actions {
					for i := range mutations {
						mutations[i] = action(step + i)
					}
					if err := l.write(ctx, writer, mutations...); err != nil {
						return err
					}
				}
			}
			return nil
		})
	}
	return group.Wait()
}

// compactHistory compacts to the revision at which the previous compaction ran, as kube-apiserver does.
func (l *steadyLoad) compactHistory(ctx context.Context) error {
	if err := l.compact(ctx, l.compactRevision, false); err != nil {
		return fmt.Errorf("compact to revision %d: %w", l.compactRevision, err)
	}
	l.compactRevision = l.revision
	return nil
}

// withWatches calls do while each prefix has a watch on its own connection.
func (l *steadyLoad) withWatches(ctx context.Context, prefixes []string, do func(context.Context) error) error {
	finished := errors.New("finished") // cancels the watches, and takes precedence over their resulting errors
	group, ctx := errgroup.WithContext(ctx)
	for _, prefix := range prefixes {
		group.Go(func() error { return fmt.Errorf("watch %s: %w", prefix, l.watch(ctx, prefix)) })
	}
	group.Go(func() error {
		if err := do(ctx); err != nil {
			return err
		}
		return finished
	})
	if err := group.Wait(); !errors.Is(err, finished) {
		return err
	}
	return nil
}

// watch discards events until an error occurs or ctx is canceled. A watch that falls behind a compaction is recreated.
func (l *steadyLoad) watch(ctx context.Context, prefix string) error {
	conn, err := l.leader.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	stream, err := pb.NewWatchClient(conn).Watch(ctx, anyResponseSize)
	if err != nil {
		return err
	}
	request := &pb.WatchCreateRequest{Key: []byte(prefix), RangeEnd: prefixEnd(prefix), PrevKv: true}
	err = createWatch(stream, request)
	for err == nil {
		var r *pb.WatchResponse
		r, err = stream.Recv()
		if r.GetCompactRevision() != 0 {
			err = createWatch(stream, request)
		} else if r.GetCanceled() {
			err = fmt.Errorf("canceled by the server: %s", r.CancelReason)
		}
	}
	return err
}

// measureWrites calls do, which sends transactions of batch writes, and records the totals and the final footprint.
func (l *steadyLoad) measureWrites(ctx context.Context, batch int64, do func(context.Context) error) (c phaseCost, err error) {
	l.latencyMicros.Reset()
	if c, err = l.measureForeground(ctx, do); err != nil {
		return c, err
	}
	l.setTotals(l.latencyMicros.TotalCount()*batch, c)
	l.add("maximum write latency", float64(l.latencyMicros.Max())/1000, "ms")
	for _, r := range footprint {
		value, err := l.meanPerMember(r.read)
		if err != nil {
			return c, err
		}
		l.add(r.name+" per member", value, r.unit)
	}
	return c, l.updatePeakRSS()
}

// measureForeground is like measure, but does not wait until the members are idle.
func (l *steadyLoad) measureForeground(ctx context.Context, do func(context.Context) error) (c phaseCost, err error) {
	before, err1 := l.cpuSeconds()
	clientBefore, err2 := processCPUSeconds(os.Getpid())
	start := time.Now()
	if err := errors.Join(err1, err2, do(ctx)); err != nil {
		return c, err
	}
	c.wallSeconds = time.Since(start).Seconds()
	after, err1 := l.cpuSeconds()
	clientAfter, err2 := processCPUSeconds(os.Getpid())
	c.cpuSeconds = after - before
	c.clientCPUSeconds = clientAfter - clientBefore
	return c, errors.Join(err1, err2)
}
