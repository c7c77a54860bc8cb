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
	loadMeasurementWindow = 5 * time.Minute
	// maxLoadMeasurementAge is how long the operator may keep moving keyspaces between Raft groups based on
	// one load measurement, before it measures again.
	maxLoadMeasurementAge = 30 * time.Minute
	// keyspaceMoveTimeout is how long the operator waits for a keyspace to move to another Raft group before
	// it tries to move a different keyspace.
	keyspaceMoveTimeout = 30 * time.Minute

	reasonRaftGroupLoadUnknown = "LoadUnknown"
)

// raftGroupBalancer is the in-memory state for balancing the load across one cluster's Raft groups. A
// restarted operator starts a new measurement.
type raftGroupBalancer struct {
	clusterUID types.UID
	// countersAtWindowStart holds the members' load counters at the start of the current measurement window. It
	// is nil if no measurement is running.
	countersAtWindowStart *groups.CounterSample
	// latestLoad is the latest measurement of the Raft groups' load, adjusted for the keyspaces that were
	// moved since. It is nil until a measurement completes, and is reset to nil when no more rebalancing is
	// needed.
	latestLoad      *groups.LoadMeasurement
	groupsChangedAt time.Time
	// keyspacesWithFailedMove holds the names of the keyspaces whose move to another Raft group failed. They are
	// not tried again until the balancer is reset, which happens when the cluster is reconfigured or a member
	// is unready.
	keyspacesWithFailedMove map[string]bool
	// activeKeyspaceMove is the move of a keyspace to another Raft group that is in progress, or nil.
	activeKeyspaceMove *groups.Decision
	// keyspaceMoveStartedAt is when the operator first requested activeKeyspaceMove.
	keyspaceMoveStartedAt time.Time
	// keyspaceMoveAccepted is true once the members have started activeKeyspaceMove.
	keyspaceMoveAccepted bool
}

// raftGroupBalancerRegistry holds the balancer of each cluster whose Raft groups the operator manages. Each
// cluster is reconciled by one goroutine at a time, which owns its balancer during the reconcile.
type raftGroupBalancerRegistry struct {
	mu        sync.Mutex
	byCluster map[types.NamespacedName]*raftGroupBalancer
}

func (s *raftGroupBalancerRegistry) getOrCreate(c *v1alpha1.MetaStoreCluster) *raftGroupBalancer {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := client.ObjectKeyFromObject(c)
	if g := s.byCluster[key]; g != nil && g.clusterUID == c.UID {
		return g
	}
	if s.byCluster == nil {
		s.byCluster = map[types.NamespacedName]*raftGroupBalancer{}
	}
	s.byCluster[key] = &raftGroupBalancer{clusterUID: c.UID}
	return s.byCluster[key]
}

func (s *raftGroupBalancerRegistry) removeCluster(cluster types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.byCluster, cluster)
}

// maxRaftGroups returns the maximum number of Raft groups that the spec allows. If it is 1, the operator does
// not measure or balance load.
func maxRaftGroups(c *v1alpha1.MetaStoreCluster) int {
	if c.Spec.Keyspaces == nil {
		return 1
	}
	return int(ptr.Deref(c.Spec.Keyspaces.MaxGroups, 1))
}

// reconcileRaftGroups adds a Raft group, or moves a keyspace between groups, if that balances the load. It
// acts only while the cluster is healthy and fully matches its spec.
func (r *Reconciler) reconcileRaftGroups(ctx context.Context, o *observedCluster, d plan.Decision) {
	if maxRaftGroups(o.cluster) <= 1 || o.plannerState.Deleting {
		r.raftGroupBalancers.removeCluster(client.ObjectKeyFromObject(o.cluster))
		return
	}
	o.raftGroupsStatus = &v1alpha1.GroupsStatus{}
	if old := o.cluster.Status.Groups; old != nil {
		o.raftGroupsStatus = old.DeepCopy()
	}
	g := r.raftGroupBalancers.getOrCreate(o.cluster)
	w := groups.State{
		Now: o.now, MaxGroups: maxRaftGroups(o.cluster), VoterCount: o.voterCount(),
		FreeBytes: o.freeBytesForKeyspaceMove(), GroupsChangedAt: g.groupsChangedAt,
		HasUnreadyMembers: o.allMembersReadyCondition().Status != metav1.ConditionTrue,
		ClusterChanging: d.Reason != plan.ReasonFullyReconciled || d.HasProblemBesidesServerConfig() ||
			o.upToDateCondition().Status != metav1.ConditionTrue,
	}
	if w.HasUnreadyMembers || w.ClusterChanging {
		// Discard the load measurement, because the load may be different after the cluster has finished
		// changing.
		*g = raftGroupBalancer{clusterUID: g.clusterUID, groupsChangedAt: g.groupsChangedAt}
	} else if err := r.measureRaftGroupLoad(ctx, o, g); err != nil {
		o.setRaftGroupsStatus(reasonRaftGroupLoadUnknown, fmt.Sprintf("cannot measure the load on the members: %v", err))
		return
	}
	if g.activeKeyspaceMove != nil {
		r.moveKeyspace(ctx, o, g)
		return
	}
	w.Load = g.latestLoad
	next := groups.Next(w)
	o.setRaftGroupsStatus(next.Reason, next.Message)
	switch next.Action {
	case groups.AddGroup:
		r.addRaftGroup(ctx, o, g, next)
	case groups.MoveKeyspace:
		g.activeKeyspaceMove = &next
		g.keyspaceMoveStartedAt = o.now
		r.moveKeyspace(ctx, o, g)
	case groups.NoAction:
		if next.Reason != groups.ReasonLoadSettling {
			g.latestLoad = nil
		}
	}
}

// measureRaftGroupLoad starts a load measurement, or completes it once loadMeasurementWindow has elapsed.
func (r *Reconciler) measureRaftGroupLoad(ctx context.Context, o *observedCluster, g *raftGroupBalancer) error {
	isFresh := g.latestLoad != nil && o.now.Before(g.latestLoad.MeasuredAt.Add(maxLoadMeasurementAge))
	if isFresh || g.activeKeyspaceMove != nil {
		return nil
	}
	g.latestLoad = nil
	if g.countersAtWindowStart != nil && o.now.Before(g.countersAtWindowStart.SampledAt.Add(loadMeasurementWindow)) {
		return nil
	}
	endpoints := map[member.ID]string{}
	for _, m := range o.plannerState.Members {
		endpoints[member.ID(m.ID)] = o.clientURL(m.Ordinal)
	}
	work, err := o.memberClient.FetchLoad(ctx, endpoints)
	if err != nil {
		return err
	}
	o.clampCPUCountsToContainerLimit(work.CPUUsageByMember)
	now := groups.CounterSample{SampledAt: o.now, DefaultKeyspaceRevision: o.memberResponses.HighestRevision(), ClusterLoad: work}
	if g.countersAtWindowStart != nil {
		g.latestLoad = groups.MeasureLoad(*g.countersAtWindowStart, now)
	}
	if g.latestLoad != nil {
		for i := range g.latestLoad.Keyspaces {
			g.latestLoad.Keyspaces[i].MoveFailed = g.keyspacesWithFailedMove[g.latestLoad.Keyspaces[i].Name]
		}
	}
	g.countersAtWindowStart = &now
	o.raftGroupsStatus.Count = int32(len(work.Groups))
	return nil
}

// clampCPUCountsToContainerLimit caps the number of CPUs that each member reports at the CPU limit of its container. The
// Go runtime never reports fewer than two CPUs, which overstates the capacity of a member with a lower limit.
func (o *observedCluster) clampCPUCountsToContainerLimit(all map[member.ID]member.CPUUsage) {
	if o.cluster.Spec.Resources == nil {
		return
	}
	if limit, ok := o.cluster.Spec.Resources.Limits[corev1.ResourceCPU]; ok {
		for id, p := range all {
			p.AvailableCPUs = min(p.AvailableCPUs, limit.AsApproximateFloat64())
			all[id] = p
		}
	}
}

// addRaftGroup asks the members to add a Raft group. The group may have been created even if the RPC fails,
// so after a failure the load measurement is discarded, and the next one counts the groups again.
func (r *Reconciler) addRaftGroup(ctx context.Context, o *observedCluster, g *raftGroupBalancer, d groups.Decision) {
	id, err := o.memberClient.AddGroup(ctx, o.voterEndpoints())
	g.countersAtWindowStart = nil
	if err != nil {
		g.latestLoad = nil
		r.recordRaftGroupChangeFailure(ctx, o, d, err)
		return
	}
	g.latestLoad.Groups = append(g.latestLoad.Groups, groups.GroupLoad{ID: id})
	o.raftGroupsStatus.Count = int32(len(g.latestLoad.Groups))
	r.recordRaftGroupChange(ctx, o, g, d,
		fmt.Sprintf("added Raft group %d because the leader of group %d was overloaded", id, d.SourceGroupID))
}

// moveKeyspace asks the members to move a keyspace to another Raft group, or polls a move that is in
// progress.
func (r *Reconciler) moveKeyspace(ctx context.Context, o *observedCluster, g *raftGroupBalancer) {
	d := *g.activeKeyspaceMove
	err := o.memberClient.MoveKeyspace(ctx, o.voterEndpoints(), d.KeyspaceName, d.TargetGroupID)
	justStarted := errors.Is(err, member.ErrKeyspaceMoveStarted)
	if errors.Is(err, member.ErrKeyspaceMoving) && !(justStarted && g.keyspaceMoveAccepted) &&
		o.now.Before(g.keyspaceMoveStartedAt.Add(keyspaceMoveTimeout)) {
		g.keyspaceMoveAccepted = g.keyspaceMoveAccepted || justStarted
		return
	}
	if justStarted && g.keyspaceMoveAccepted {
		err = errors.New("the members aborted the move; see the log of the leader of Raft group 1 for the cause")
	}
	g.countersAtWindowStart = nil
	g.activeKeyspaceMove = nil
	g.keyspaceMoveAccepted = false
	if err != nil { // mark this keyspace as failed, so that a different one is moved after the next load measurement
		if g.keyspacesWithFailedMove == nil {
			g.keyspacesWithFailedMove = map[string]bool{}
		}
		g.latestLoad = nil
		g.keyspacesWithFailedMove[d.KeyspaceName] = true
		r.recordRaftGroupChangeFailure(ctx, o, d, err)
		return
	}
	for i := range g.latestLoad.Keyspaces {
		if k := &g.latestLoad.Keyspaces[i]; k.Name == d.KeyspaceName {
			k.GroupID = d.TargetGroupID
		}
	}
	r.recordRaftGroupChange(ctx, o, g, d,
		fmt.Sprintf("moved keyspace %s from Raft group %d to the less loaded group %d", d.KeyspaceName, d.SourceGroupID, d.TargetGroupID))
}

func (r *Reconciler) recordRaftGroupChange(
	ctx context.Context, o *observedCluster, g *raftGroupBalancer, d groups.Decision, message string,
) {
	g.groupsChangedAt = o.now
	o.raftGroupsStatus.LastChange = message
	o.raftGroupsStatus.LastChangeTime = ptr.To(metav1.NewTime(o.now.Truncate(time.Second)))
	ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "reason", d.Reason, "message", message)
	r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s", message)
}

func (r *Reconciler) recordRaftGroupChangeFailure(ctx context.Context, o *observedCluster, d groups.Decision, err error) {
	ctrl.LoggerFrom(ctx).Info("step failed", "step", string(d.Action), "reason", d.Reason, "error", err.Error())
	r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed, string(d.Action),
		"%s; this step failed: %v", d.Message, err)
}

// setRaftGroupsStatus sets the reason and message in status.groups. To avoid needless status updates, it does
// not replace the result of the last load measurement with "measuring", nor one measurement error with
// another.
func (o *observedCluster) setRaftGroupsStatus(reason, message string) {
	hidesResult := reason == groups.ReasonMeasuringLoad && groups.IsNoChangeReason(o.raftGroupsStatus.Reason)
	repeatsError := reason == reasonRaftGroupLoadUnknown && o.raftGroupsStatus.Reason == reason
	if hidesResult || repeatsError {
		return
	}
	o.raftGroupsStatus.Reason = reason
	o.raftGroupsStatus.Message = message
}

// freeBytesForKeyspaceMove returns the size of the largest keyspace that can be moved to another Raft group.
// Members store the keyspace twice during the move, and 20% of each member's quota must remain free.
func (o *observedCluster) freeBytesForKeyspaceMove() int64 {
	var minFree int64
	for i, m := range o.plannerState.Members {
		free := m.QuotaBytes/5*4 - m.DBSizeBytes
		if i == 0 || free < minFree {
			minFree = free
		}
	}
	return minFree
}

// raftGroupChangePending reports whether the operator expects to add a Raft group or move a keyspace soon,
// and so should reconcile again early.
func (o *observedCluster) raftGroupChangePending() bool {
	return o.raftGroupsStatus != nil && groups.IsGroupChangeReason(o.raftGroupsStatus.Reason)
}
