package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/groups"
)

const (
	// loadMeasurementWindow is how long the load on the Raft groups is measured before each decision.
	loadWindow = 5 * time.Minute
	// maxLoadMeasurementAge is how long one measurement may be used for further keyspace moves.
	loadMaxAge = 30 * time.Minute
	// keyspaceMoveTimeout is how long the operator waits for a keyspace move before it tries other keyspaces.
	moveTimeout = 30 * time.Minute

	reasonLoadUnknown = "LoadUnknown"
)

// raftGroupBalancer is the in-memory state for balancing the load across one cluster's Raft groups. A
// restarted operator starts a new measurement.
type balancer struct {
	cluster types.UID
	// windowStartSample starts the current measurement window. It is nil if no measurement is running.
	firstSample *groups.Sample
	// latestLoad is the latest measurement, updated with the keyspace moves since then. It is nil if there is
	// nothing to decide.
	load      *groups.Load
	changedAt time.Time
	// moveFailedByKeyspace holds the keyspaces that could not be moved. They are not retried until the
	// cluster changes.
	failedMoves map[string]bool
	// activeKeyspaceMove is the keyspace move in progress since moveStartedAt, or nil. moveAccepted is true
	// once the members have started it.
	move          *groups.Decision
	moveStartedAt time.Time
	moveAccepted  bool
}

// raftGroupBalancerRegistry holds the balancer of each cluster whose Raft groups the operator manages. Each
// cluster is reconciled by one goroutine at a time, which owns its balancer during the reconcile.
type balancers struct {
	mu        sync.Mutex
	byCluster map[types.NamespacedName]*balancer
}

func (s *balancers) get(c *v1alpha1.MetaStoreCluster) *balancer {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := client.ObjectKeyFromObject(c)
	if g := s.byCluster[key]; g != nil && g.cluster == c.UID {
		return g
	}
	if s.byCluster == nil {
		s.byCluster = map[types.NamespacedName]*balancer{}
	}
	s.byCluster[key] = &balancer{cluster: c.UID}
	return s.byCluster[key]
}

func (s *balancers) forget(cluster types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byCluster, cluster)
}

// maxRaftGroups returns the maximum number of Raft groups for the cluster. If it is 1, the operator never
// queries the groups.
func maxGroups(c *v1alpha1.MetaStoreCluster) int {
	if c.Spec.Keyspaces == nil {
		return 1
	}
	return int(ptr.Deref(c.Spec.Keyspaces.MaxGroups, 1))
}

// reconcileRaftGroups adds a Raft group or moves a keyspace if that balances the load. These are not planner
// steps: they are taken only when the planner has nothing left to do.
func (r *Reconciler) reconcileGroups(ctx context.Context, o *observation, d plan.Decision) {
	if maxGroups(o.cluster) <= 1 || o.state.Deleting {
		r.balancers.forget(client.ObjectKeyFromObject(o.cluster))
		return
	}
	o.groups = &v1alpha1.GroupsStatus{}
	if old := o.cluster.Status.Groups; old != nil {
		o.groups = old.DeepCopy()
	}
	g := r.balancers.get(o.cluster)
	w := groups.State{
		Now: o.now, MaxGroups: maxGroups(o.cluster), Voters: o.voters(), FreeBytes: o.freeBytesForMove(), ChangedAt: g.changedAt,
		MembersMissing: o.allMembersReady().Status != metav1.ConditionTrue,
		Changing:       d.Reason != plan.ReasonSteady || len(d.Blocked) > 0 || o.upToDate().Status != metav1.ConditionTrue,
	}
	if w.MembersMissing || w.Changing {
		*g = balancer{cluster: g.cluster, changedAt: g.changedAt} // the load may be different afterwards
	} else if err := r.measureGroups(ctx, o, g); err != nil {
		o.setGroupsStatus(reasonLoadUnknown, fmt.Sprintf("cannot measure the load on the members: %v", err))
		return
	}
	if g.move != nil {
		r.moveKeyspace(ctx, o, g)
		return
	}
	w.Load = g.load
	next := groups.Next(w)
	o.setGroupsStatus(next.Reason, next.Message)
	switch next.Action {
	case groups.AddGroup:
		r.addGroup(ctx, o, g, next)
	case groups.MoveKeyspace:
		g.move, g.moveStartedAt = &next, o.now
		r.moveKeyspace(ctx, o, g)
	case groups.Nothing:
		if next.Reason != groups.ReasonSettling {
			g.load = nil
		}
	}
}

// measureRaftGroupLoad starts a load measurement, or completes it once loadMeasurementWindow has elapsed.
func (r *Reconciler) measureGroups(ctx context.Context, o *observation, g *balancer) error {
	if g.load != nil && o.now.Before(g.load.At.Add(loadMaxAge)) || g.move != nil {
		return nil
	}
	g.load = nil
	if g.firstSample != nil && o.now.Before(g.firstSample.At.Add(loadWindow)) {
		return nil
	}
	endpoints := map[member.ID]string{}
	for _, m := range o.state.Members {
		endpoints[member.ID(m.ID)] = o.clientURL(m.Ordinal)
	}
	work, err := o.access.Load(ctx, endpoints)
	if err != nil {
		return err
	}
	o.capCPUs(work.CPU)
	now := groups.Sample{At: o.now, Revision: o.view.Revision(), Load: work}
	if g.firstSample != nil {
		g.load = groups.Measure(*g.firstSample, now)
	}
	if g.load != nil {
		for i := range g.load.Keyspaces {
			g.load.Keyspaces[i].MoveFailed = g.failedMoves[g.load.Keyspaces[i].Name]
		}
	}
	g.firstSample, o.groups.Count = &now, int32(len(work.Groups))
	return nil
}

// capCPUCountsAtLimit caps each member's CPU count at the CPU limit of its container, because the Go runtime
// never reports fewer than two CPUs.
func (o *observation) capCPUs(all map[member.ID]member.CPUUsage) {
	if o.cluster.Spec.Resources == nil {
		return
	}
	if limit, ok := o.cluster.Spec.Resources.Limits[corev1.ResourceCPU]; ok {
		for id, p := range all {
			p.Count = min(p.Count, limit.AsApproximateFloat64())
			all[id] = p
		}
	}
}

// addRaftGroup adds a Raft group. The group may exist even if the RPC fails, so after a failure nothing is
// decided until the next measurement has counted the groups.
func (r *Reconciler) addGroup(ctx context.Context, o *observation, g *balancer, d groups.Decision) {
	id, err := o.access.AddGroup(ctx, o.voterEndpoints())
	g.firstSample = nil
	if err != nil {
		g.load = nil
		r.recordGroupFailure(ctx, o, d, err)
		return
	}
	g.load.Groups = append(g.load.Groups, groups.Group{ID: id})
	o.groups.Count = int32(len(g.load.Groups))
	r.recordGroupChange(ctx, o, g, d, fmt.Sprintf("added Raft group %d because the leader of group %d was overloaded", id, d.From))
}

// moveKeyspace starts a keyspace move or polls its progress.
func (r *Reconciler) moveKeyspace(ctx context.Context, o *observation, g *balancer) {
	d := *g.move
	err := o.access.MoveKeyspace(ctx, o.voterEndpoints(), d.Keyspace, d.To)
	justStarted := errors.Is(err, member.ErrMoveStarted)
	if errors.Is(err, member.ErrMoving) && !(justStarted && g.moveAccepted) && o.now.Before(g.moveStartedAt.Add(moveTimeout)) {
		g.moveAccepted = g.moveAccepted || justStarted
		return
	}
	if justStarted && g.moveAccepted {
		err = errors.New("the members aborted the move; see the log of the leader of Raft group 1 for the cause")
	}
	g.firstSample, g.move, g.moveAccepted = nil, nil, false
	if err != nil { // try another keyspace after the next measurement
		if g.failedMoves == nil {
			g.failedMoves = map[string]bool{}
		}
		g.load, g.failedMoves[d.Keyspace] = nil, true
		r.recordGroupFailure(ctx, o, d, err)
		return
	}
	for i := range g.load.Keyspaces {
		if k := &g.load.Keyspaces[i]; k.Name == d.Keyspace {
			k.Group = d.To
		}
	}
	r.recordGroupChange(ctx, o, g, d, fmt.Sprintf("moved keyspace %s from Raft group %d to the less loaded group %d", d.Keyspace, d.From, d.To))
}

func (r *Reconciler) recordGroupChange(ctx context.Context, o *observation, g *balancer, d groups.Decision, message string) {
	g.changedAt = o.now
	o.groups.LastChange, o.groups.LastChangeTime = message, ptr.To(metav1.NewTime(o.now.Truncate(time.Second)))
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "reason", d.Reason, "message", message)
	r.Events.Eventf(o.cluster, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s", message)
}

func (r *Reconciler) recordGroupFailure(ctx context.Context, o *observation, d groups.Decision, err error) {
	ctrl.LoggerFrom(ctx).Info("step failed", "step", string(d.Action), "reason", d.Reason, "error", err.Error())
	r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, "ActionFailed", string(d.Action), "%s; this step failed: %v", d.Message, err)
}

// setRaftGroupsStatus sets the reason and message in status.groups. The previous result is kept while the
// next measurement runs. While the load is unknown, the first error is kept, because the text of later errors
// may differ each time.
func (o *observation) setGroupsStatus(reason, message string) {
	if reason == groups.ReasonMeasuring && groups.IsResult(o.groups.Reason) || reason == reasonLoadUnknown && o.groups.Reason == reason {
		return
	}
	o.groups.Reason, o.groups.Message = reason, message
}

// freeBytesForKeyspaceMove returns the maximum size of a keyspace that can be moved. Members store the
// keyspace twice during the move, and 20% of each member's quota must remain free.
func (o *observation) freeBytesForMove() int64 {
	var minFree int64
	for i, m := range o.state.Members {
		free := m.QuotaBytes/5*4 - m.DBBytes
		if i == 0 || free < minFree {
			minFree = free
		}
	}
	return minFree
}

// raftGroupChangePending reports whether another change to the Raft groups is expected soon.
func (o *observation) groupChangePending() bool {
	return o.groups != nil && groups.IsStep(o.groups.Reason)
}
