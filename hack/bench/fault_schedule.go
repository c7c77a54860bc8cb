package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/fault"
)

const (
	defaultSeeds     = "1-30"
	scheduleMembers  = 3
	stepsPerSchedule = 3
	stepTime         = 18 * time.Second
	// uplinkRate makes a snapshot take most of a step.
	uplinkRate = 1 << 20
	// downTime makes a member need a snapshot, given scheduleFlags.
	downTime = 4 * time.Second
	// slowSyncTime is far below the election timeout, but four fsyncs in a row exceed it.
	slowSyncTime = 350 * time.Millisecond
)

var scheduleFlags = []string{"--snapshot-count=100", "--snapshot-catchup-entries=100", "--log-level=info"}

// scheduleStep is one fault of a schedule. leader and victim are indexes of members, and may be equal.
type scheduleStep struct {
	fault          *scheduledFault
	roundTrip      time.Duration
	leader, victim int
}

func (s scheduleStep) String() string {
	role := "follower"
	if s.victim == s.leader {
		role = "leader"
	}
	if !s.fault.hasVictim {
		role = "all"
	}
	return fmt.Sprintf("%s (%s, %v)", s.fault.name, role, s.roundTrip)
}

type scheduledFault struct {
	name          string
	hasVictim     bool
	limitsUplinks bool
	// bulkInterval is the time between two large writes, or 0 for none.
	bulkInterval time.Duration
	// snapshotRetries is how often a leader may repeat a snapshot that the fault keeps the victim from storing.
	snapshotRetries int
	// inject starts the fault, if there is more to it. Links and disks are healed after stepTime, even if it still runs.
	inject func(ctx context.Context, r *stepRun) error
}

var scheduledFaults = []*scheduledFault{
	{name: "distance"},
	{name: "busy uplinks", limitsUplinks: true, bulkInterval: 350 * time.Millisecond},
	{name: "cannot send", hasVictim: true, inject: cutLinks(fault.LinksFrom)},
	{name: "cannot receive", hasVictim: true, inject: cutLinks(fault.LinksTo)},
	{name: "slow disk", hasVictim: true, inject: delayVictimSyncs(slowSyncTime)},
	{name: "hung disk", hasVictim: true, snapshotRetries: 1, inject: delayVictimSyncs(time.Hour)},
	{name: "slow disks", bulkInterval: 100 * time.Millisecond, inject: delayEverySync},
	{name: "restart", hasVictim: true, limitsUplinks: true, inject: restartBehind},
	{name: "replacement", hasVictim: true, limitsUplinks: true, inject: replaceVictim},
}

func drawSchedule(seed int) (steps []scheduleStep) {
	r := rand.New(rand.NewPCG(uint64(seed), 0))
	for range stepsPerSchedule {
		steps = append(steps, scheduleStep{
			fault:     scheduledFaults[r.IntN(len(scheduledFaults))],
			roundTrip: time.Duration(2+r.IntN(49)) * time.Millisecond,
			leader:    r.IntN(scheduleMembers),
			victim:    r.IntN(scheduleMembers),
		})
	}
	return steps
}

// setLinks applies the step's round trip and uplinks, and cuts the selected links. isCut may be nil.
func (r *stepRun) setLinks(isCut func(from, to int) bool) {
	r.server.links.Set(scheduleMembers, func(from, to int) fault.Link {
		link := fault.Link{Delay: r.roundTrip / 2, Cut: isCut != nil && isCut(from, to)}
		if r.fault.limitsUplinks {
			link.UplinkRate = uplinkRate
		}
		return link
	})
}

// cutLinks also causes a leader change, after which a follower that cannot send gets nothing but heartbeats.
func cutLinks(linksOf func(member int) func(from, to int) bool) func(context.Context, *stepRun) error {
	return func(ctx context.Context, r *stepRun) error {
		r.setLinks(linksOf(r.victim))
		if r.victim == r.leader || !sleep(ctx, 2*time.Second) {
			return nil
		}
		third := 0 + 1 + 2 - r.leader - r.victim
		return makeLeader(ctx, r.members[third], []*member{r.members[third], r.members[r.leader]})
	}
}

func delayVictimSyncs(delay time.Duration) func(context.Context, *stepRun) error {
	return func(_ context.Context, r *stepRun) error {
		r.members[r.victim].disk.SetSyncDelay(delay)
		return nil
	}
}

func delayEverySync(_ context.Context, r *stepRun) error {
	for _, m := range r.members {
		m.disk.SetSyncDelay(slowSyncTime)
	}
	return nil
}

func restartBehind(ctx context.Context, r *stepRun) error {
	restart := kill(r.cluster, r.members[r.victim])
	sleep(ctx, downTime)
	return restart()
}

// replaceVictim removes the victim, and adds it again as a learner without data.
func replaceVictim(ctx context.Context, r *stepRun) error {
	m := r.members[r.victim]
	s, err := m.status(ctx)
	if err != nil {
		return err
	}
	admin, err := connectClient(ctx, []*member{r.members[(r.victim+1)%scheduleMembers], r.members[(r.victim+2)%scheduleMembers]})
	if err != nil {
		return err
	}
	err = changeMembers(ctx, admin, func(ctx context.Context, listed []*pb.Member) (err error) {
		if len(listed) == scheduleMembers {
			_, err = admin.MemberRemove(ctx, s.Header.MemberId)
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("remove a member: %w", err)
	}
	restart := kill(r.cluster, m)
	err = changeMembers(ctx, admin, func(ctx context.Context, listed []*pb.Member) (err error) {
		if len(listed) < scheduleMembers {
			_, err = admin.MemberAddAsLearner(ctx, []string{m.peerURL})
		}
		return err
	})
	<-m.exited
	m.cmd.Args = append(m.cmd.Args, "--initial-cluster-state=existing")
	if err := errors.Join(err, os.RemoveAll(m.dir), restart()); err != nil {
		return fmt.Errorf("add a learner: %w", err)
	}
	return changeMembers(ctx, admin, func(ctx context.Context, listed []*pb.Member) (err error) {
		for _, learner := range listed {
			if learner.IsLearner {
				_, err = admin.MemberPromote(ctx, learner.ID)
			}
		}
		return err
	})
}

// changeMembers retries a change until it succeeds. change gets the members, because a failed attempt may have worked.
func changeMembers(ctx context.Context, c *clientv3.Client, change func(context.Context, []*pb.Member) error) error {
	return retry(ctx, func(ctx context.Context) error {
		r, err := c.MemberList(ctx)
		if err != nil {
			return err
		}
		return change(ctx, r.Members)
	})
}
