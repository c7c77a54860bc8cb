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
	// loadWindow is how long the load of the groups is measured before each decision.
	loadWindow = 5 * time.Minute
	// loadLife is how long keyspaces may go on moving because of one measurement.
	loadLife = 30 * time.Minute
	// movePatience is how long a keyspace may take to move. After that, others have their turn.
	movePatience = 30 * time.Minute

	reasonLoadUnknown = "LoadUnknown"
)

// groupWork is what the operator remembers about the load of a cluster's Raft groups. An operator that has
// just started measures anew.
type groupWork struct {
	cluster types.UID
	// began is the first look of the present measurement; nil: there was none.
	began *groups.Sample
	// load is what the last measurement found, with the groups in which keyspaces are now; nil: nothing is to
	// be decided.
	load      *groups.Load
	changedAt time.Time
	// stays has the keyspaces that could not be moved. They are not tried again before the cluster has changed.
	stays map[string]bool
	// move is the move under way since moveBegan; nil: there is none. moves says that the members have begun it.
	move      *groups.Decision
	moveBegan time.Time
	moves     bool
}

// groupWorks has the groupWork of each cluster whose groups the operator looks after. Each cluster is
// reconciled by one goroutine at a time, which owns its groupWork meanwhile.
type groupWorks struct {
	mu  sync.Mutex
	all map[types.NamespacedName]*groupWork
}

func (s *groupWorks) of(c *v1alpha1.MetaStoreCluster) *groupWork {
	s.mu.Lock()
	defer s.mu.Unlock()
	key := client.ObjectKeyFromObject(c)
	if g := s.all[key]; g != nil && g.cluster == c.UID {
		return g
	}
	if s.all == nil {
		s.all = map[types.NamespacedName]*groupWork{}
	}
	s.all[key] = &groupWork{cluster: c.UID}
	return s.all[key]
}

func (s *groupWorks) forget(cluster types.NamespacedName) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, cluster)
}

// mostGroups is how many Raft groups the cluster may have. With one, the operator never asks about them.
func mostGroups(c *v1alpha1.MetaStoreCluster) int {
	if c.Spec.Keyspaces == nil {
		return 1
	}
	return int(ptr.Deref(c.Spec.Keyspaces.MaxGroups, 1))
}

// changeGroups adds a Raft group or moves a keyspace if that spreads the load. These are no steps of the
// planner: it comes after all of them, when nothing else is left to do.
func (r *Reconciler) changeGroups(ctx context.Context, o *observation, d plan.Decision) {
	if mostGroups(o.cluster) <= 1 || o.world.Deleting {
		r.groups.forget(client.ObjectKeyFromObject(o.cluster))
		return
	}
	o.groups = &v1alpha1.GroupsStatus{}
	if old := o.cluster.Status.Groups; old != nil {
		o.groups = old.DeepCopy()
	}
	g := r.groups.of(o.cluster)
	w := groups.World{
		Now: o.now, Most: mostGroups(o.cluster), Voters: o.voters(), RoomBytes: o.roomForKeyspaces(), ChangedAt: g.changedAt,
		MembersMissing: o.allMembersReady().Status != metav1.ConditionTrue,
		Changing:       d.Reason != plan.ReasonSteady || len(d.Blocked) > 0 || o.upToDate().Status != metav1.ConditionTrue,
	}
	if w.MembersMissing || w.Changing {
		*g = groupWork{cluster: g.cluster, changedAt: g.changedAt} // later, the members may have another load
	} else if err := r.measureGroups(ctx, o, g); err != nil {
		o.sayOfGroups(reasonLoadUnknown, fmt.Sprintf("the load of the members is not known: %v", err))
		return
	}
	if g.move != nil {
		r.moveKeyspace(ctx, o, g)
		return
	}
	w.Load = g.load
	next := groups.Next(w)
	o.sayOfGroups(next.Reason, next.Message)
	switch next.Action {
	case groups.AddGroup:
		r.addGroup(ctx, o, g, next)
	case groups.MoveKeyspace:
		g.move, g.moveBegan = &next, o.now
		r.moveKeyspace(ctx, o, g)
	case groups.Nothing:
		if next.Reason != groups.ReasonSettling {
			g.load = nil
		}
	}
}

// measureGroups begins a measurement of the load, or ends it after its time.
func (r *Reconciler) measureGroups(ctx context.Context, o *observation, g *groupWork) error {
	if g.load != nil && o.now.Before(g.load.At.Add(loadLife)) || g.move != nil {
		return nil
	}
	g.load = nil
	if g.began != nil && o.now.Before(g.began.At.Add(loadWindow)) {
		return nil
	}
	endpoints := map[member.ID]string{}
	for _, m := range o.world.Members {
		endpoints[member.ID(m.ID)] = o.clientURL(m.Ordinal)
	}
	work, err := o.access.Work(ctx, endpoints)
	if err != nil {
		return err
	}
	o.limitProcessors(work.Processors)
	now := groups.Sample{At: o.now, Revision: o.view.Revision(), Work: work}
	if g.began != nil {
		g.load = groups.Measure(*g.began, now)
	}
	if g.load != nil {
		for i := range g.load.Keyspaces {
			g.load.Keyspaces[i].Stays = g.stays[g.load.Keyspaces[i].Name]
		}
	}
	g.began, o.groups.Count = &now, int32(len(work.Groups))
	return nil
}

// limitProcessors lowers the number of processors to the limit of the members' containers. Go's runtime never
// counts less than two.
func (o *observation) limitProcessors(all map[member.ID]member.Processors) {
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

// addGroup adds a group. If that fails, there may be another group all the same. So nothing is decided before
// the next measurement, which counts the groups.
func (r *Reconciler) addGroup(ctx context.Context, o *observation, g *groupWork, d groups.Decision) {
	id, err := o.access.AddGroup(ctx, o.voterEndpoints())
	g.began = nil
	if err != nil {
		g.load = nil
		r.failedGroups(ctx, o, d, err)
		return
	}
	g.load.Groups = append(g.load.Groups, groups.Group{ID: id})
	o.groups.Count = int32(len(g.load.Groups))
	r.changedGroups(ctx, o, g, d, fmt.Sprintf("the cluster got Raft group %d, since the leader of group %d had too much to do", id, d.From))
}

// moveKeyspace begins the move of a keyspace, or finds out how far it is.
func (r *Reconciler) moveKeyspace(ctx context.Context, o *observation, g *groupWork) {
	d := *g.move
	err := o.access.MoveKeyspace(ctx, o.voterEndpoints(), d.Keyspace, d.To)
	begun := errors.Is(err, member.ErrMoveBegun)
	if errors.Is(err, member.ErrMoving) && !(begun && g.moves) && o.now.Before(g.moveBegan.Add(movePatience)) {
		g.moves = g.moves || begun
		return
	}
	if begun && g.moves {
		err = errors.New("the members gave that up; the log of the leader of Raft group 1 says why")
	}
	g.began, g.move, g.moves = nil, nil, false
	if err != nil { // another keyspace has its turn after the next measurement
		if g.stays == nil {
			g.stays = map[string]bool{}
		}
		g.load, g.stays[d.Keyspace] = nil, true
		r.failedGroups(ctx, o, d, err)
		return
	}
	for i := range g.load.Keyspaces {
		if k := &g.load.Keyspaces[i]; k.Name == d.Keyspace {
			k.Group = d.To
		}
	}
	r.changedGroups(ctx, o, g, d, fmt.Sprintf("keyspace %s moved from Raft group %d to group %d, which had less to do", d.Keyspace, d.From, d.To))
}

func (r *Reconciler) changedGroups(ctx context.Context, o *observation, g *groupWork, d groups.Decision, message string) {
	g.changedAt = o.now
	o.groups.LastChange, o.groups.LastChangeTime = message, ptr.To(metav1.NewTime(o.now.Truncate(time.Second)))
	ctrl.LoggerFrom(ctx).Info("step taken", "step", string(d.Action), "reason", d.Reason, "message", message)
	r.Events.Eventf(o.cluster, nil, corev1.EventTypeNormal, d.Reason, string(d.Action), "%s", message)
}

func (r *Reconciler) failedGroups(ctx context.Context, o *observation, d groups.Decision, err error) {
	ctrl.LoggerFrom(ctx).Info("step failed", "step", string(d.Action), "reason", d.Reason, "error", err.Error())
	r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, "ActionFailed", string(d.Action), "%s, but: %v", d.Message, err)
}

// sayOfGroups reports the present state. The last result stays while the next measurement runs, and the first
// error while the load is not known: the text of the next ones may differ each time.
func (o *observation) sayOfGroups(reason, message string) {
	if reason == groups.ReasonMeasuring && groups.IsResult(o.groups.Reason) || reason == reasonLoadUnknown && o.groups.Reason == reason {
		return
	}
	o.groups.Reason, o.groups.Message = reason, message
}

// roomForKeyspaces is how large a keyspace may be that moves: meanwhile, the members hold it twice. A fifth of
// each quota stays free.
func (o *observation) roomForKeyspaces() int64 {
	var room int64
	for i, m := range o.world.Members {
		free := m.QuotaBytes/5*4 - m.DBBytes
		if i == 0 || free < room {
			room = free
		}
	}
	return room
}

// groupsMove says that the next change of the groups is due soon.
func (o *observation) groupsMove() bool {
	return o.groups != nil && groups.IsStep(o.groups.Reason)
}
