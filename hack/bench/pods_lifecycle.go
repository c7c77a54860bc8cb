package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/hack/test/freeport"
)

const (
	// lightWriteInterval is the pause between the writes of addMemberDuringWrites.
	lightWriteInterval = 10 * time.Millisecond
	// metricsPollInterval is longer than pollInterval, because gathering metrics costs a member CPU time.
	metricsPollInterval = 100 * time.Millisecond
	// snapshotRevision is a revision by which both servers have truncated their Raft logs, with the default
	// --snapshot-count and --snapshot-catchup-entries.
	snapshotRevision = 25_000
)

// addMember ends with a write, because an etcd learner rejects its own proposals until it has applied an entry
// after its snapshot.
func (p *podsRun) addMember(ctx context.Context) error {
	if err := p.addLearner(ctx, p.revision); err != nil {
		return err
	}
	return p.renew(ctx, 0)
}

// addMemberDuringWrites adds a member while one writer renews node leases.
func (p *podsRun) addMemberDuringWrites(ctx context.Context) error {
	p.latencyMicros.Reset()
	revision := p.revision
	added := make(chan error, 1)
	go func() { added <- p.addLearner(ctx, revision) }()
	for n := 0; ; n++ {
		if err := p.renew(ctx, n); err != nil {
			return errors.Join(err, <-added)
		}
		select {
		case err := <-added:
			return err
		case <-time.After(lightWriteInterval):
		}
	}
}

// addLearner adds a learner, and returns once its store has reached revision. It does not wait for the learner to
// serve clients: etcd does so only after a timeout of seven seconds, which says nothing about the transfer.
func (p *podsRun) addLearner(ctx context.Context, revision int64) (err error) {
	if p.loopbackBytesBefore, err = loopbackBytes(); err != nil {
		return err
	}
	m := p.server.newMember(p.dir, "added")
	m.metricsURL = "http://" + freeport.On("127.0.0.1")
	add := func() error {
		r, err := pb.NewClusterClient(p.conns[0]).MemberAdd(ctx, &pb.MemberAddRequest{PeerURLs: []string{m.peerURL}, IsLearner: true})
		p.learnerID = r.GetMember().GetID()
		return err
	}
	if err := retryWhileUnavailable(ctx, add); err != nil {
		return err
	}
	if err := p.server.launch(m, append(slices.Clone(p.members), m), "existing", p.Pin); err != nil {
		return err
	}
	p.members = append(p.members, m)
	for current := 0.0; current < float64(revision); {
		time.Sleep(metricsPollInterval)
		if err := errors.Join(m.exitError(), ctx.Err()); err != nil {
			return err
		}
		_ = m.get(ctx, "/metrics", func(line string) { // fails until the learner listens
			if value, ok := strings.CutPrefix(line, "etcd_debugging_mvcc_current_revision "); ok {
				current, _ = strconv.ParseFloat(strings.TrimSpace(value), 64)
			}
		})
	}
	return nil
}

// verifyAddedMember waits until the learner serves the last pods.
func (p *podsRun) verifyAddedMember(ctx context.Context) error {
	m := p.members[len(p.members)-1]
	conn, err := m.dial()
	if err != nil {
		return err
	}
	defer conn.Close()
	return retryWhileUnavailable(ctx, func() error {
		if err := m.exitError(); err != nil {
			return err
		}
		conn.ResetConnectBackoff()
		first := len(p.pods) - minPods
		r, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{
			Key: []byte(podPrefix + podName(first)), RangeEnd: prefixEnd(podPrefix), Revision: p.revision, Serializable: true,
		}, anyResponseSize)
		if err != nil {
			return err
		}
		if len(r.Kvs) != minPods {
			return fmt.Errorf("incorrect response: the new member has %d of the last %d pods", len(r.Kvs), minPods)
		}
		return p.verifyPods(p.pods, first, r.Kvs)
	})
}

// retryWhileUnavailable calls try until it fails with an error that waiting does not fix, or succeeds.
func retryWhileUnavailable(ctx context.Context, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	for {
		err := try()
		code := status.Code(err)
		retryable := code == codes.Unavailable || code == codes.OutOfRange
		if ctx.Err() != nil || !retryable {
			return err
		}
		time.Sleep(pollInterval)
	}
}

func (p *podsRun) recordAddedMember(name string, c phaseCost) error {
	after, err := loopbackBytes()
	p.add(name+", sent", (after-p.loopbackBytesBefore)/1e9, "GB")
	p.add(name+", its data directory", float64(diskUsageBytes(p.members[len(p.members)-1].dir))/1e9, "GB")
	return errors.Join(err, p.checkSnapshotReceived(), p.record(name, c))
}

func (p *podsRun) recordAddedMemberLatency(name string, _ phaseCost) error {
	p.add(name+", maximum write latency", float64(p.latencyMicros.Max())/1000, "ms")
	return errors.Join(p.checkSnapshotReceived(), p.updatePeakRSS())
}

// checkSnapshotReceived returns an error if the added member has replayed the Raft log instead of receiving a
// snapshot, unless the run is too small for a snapshot.
func (p *podsRun) checkSnapshotReceived() error {
	if p.revision < snapshotRevision {
		return nil
	}
	received := false
	err := p.members[len(p.members)-1].get(context.Background(), "/metrics", func(line string) {
		received = received || snapshotReceived.MatchString(line)
	})
	if err == nil && !received {
		err = errors.New("the new member has not received a Raft snapshot")
	}
	return err
}

var snapshotReceived = regexp.MustCompile(`^etcd_network_snapshot_receive_success\S* [1-9]`)

// loopbackBytes returns the traffic of the loopback interface, including that of other processes.
func loopbackBytes() (n float64, err error) {
	text, err := os.ReadFile("/sys/class/net/lo/statistics/rx_bytes")
	if err == nil {
		_, err = fmt.Sscan(string(text), &n)
	}
	return n, err
}

// removeMember verifies the added member, and removes it.
func (p *podsRun) removeMember(ctx context.Context) error {
	if err := p.verifyAddedMember(ctx); err != nil {
		return err
	}
	added := p.members[len(p.members)-1]
	p.members = p.members[:len(p.members)-1]
	stop([]*member{added})
	_, err := pb.NewClusterClient(p.conns[0]).MemberRemove(ctx, &pb.MemberRemoveRequest{ID: p.learnerID})
	return errors.Join(err, os.RemoveAll(added.dir))
}

// minPodsToMeetScrub is the size from which a run lasts until the members start their first scrub.
const minPodsToMeetScrub = 20_000

var scrubCompleted = regexp.MustCompile(`^metastore_scrub_last_completed_timestamp_seconds [1-9]`)

// awaitFirstScrub keeps the CPU time of the daily scrub from being charged to whichever list it meets.
func (p *podsRun) awaitFirstScrub(ctx context.Context) error {
	if p.server.engine != "rocksdb" || p.Pods < minPodsToMeetScrub {
		return nil
	}
	for _, m := range p.members {
		for isDone := false; !isDone; time.Sleep(metricsPollInterval) {
			if err := m.get(ctx, "/metrics", func(line string) { isDone = isDone || scrubCompleted.MatchString(line) }); err != nil {
				return err
			}
		}
	}
	return nil
}
