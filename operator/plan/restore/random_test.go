package restore

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

var restoreSeeds = flag.Int("restore.seeds", 2000, "how many random restores to try")

// volume models the first member's volume: its data directory, and the number of client writes to the
// restored data.
type volume struct {
	restored, before bool
	writes           int
}

// simulation models a cluster during a restore. Pods come and go, the operator is sometimes down, and users
// delete the restore.
type simulation struct {
	random *rand.Rand
	w      State
	disk   *volume
	// pod is true if the first member has a pod. broken is true if the member cannot serve the restored data.
	pod, broken bool
	// discardRequested is true if the user has agreed to lose the writes to the restored data.
	discardRequested bool
	log              []string
}

func newSimulation(seed uint64) *simulation {
	r := &simulation{random: rand.New(rand.NewPCG(seed, 0)), disk: &volume{}}
	r.w = State{Now: epoch, Limits: DefaultLimits(), Name: "r", Mode: v1alpha1.RestoreInPlace, Bump: 10, PVCExists: true, Jobs: map[Task]Job{}}
	r.w.Cluster = &Cluster{HasServed: true, Revision: 9}
	if r.chance(2) {
		r.w.Mode, r.w.PVCExists, r.disk = v1alpha1.RestoreNewCluster, false, nil
		r.w.Cluster = &Cluster{BootstrapRestore: "r"}
	}
	r.broken, r.w.Cluster.PasswordRejected = r.chance(3), r.chance(3)
	return r
}

func (r *simulation) chance(oneIn int) bool { return r.random.IntN(oneIn) == 0 }

// advance simulates one step of the cluster, its clients and its users.
func (r *simulation) advance() {
	r.w.Now = r.w.Now.Add(time.Duration(r.random.IntN(700)) * time.Second)
	c, m := r.w.Cluster, r.w.Marker
	for task, j := range r.w.Jobs {
		if j.Terminating {
			delete(r.w.Jobs, task)
		}
	}
	if c == nil {
		return
	}
	if r.chance(20) {
		clear(r.w.Jobs) // the user cleans up, or deletes the restore in the foreground
	}
	if r.w.Mode == v1alpha1.RestoreNewCluster && r.chance(10) {
		r.broken = true // possibly after it has served
	}
	if m != nil && m.Phase == plan.RestoreStopping {
		r.pod, m.Phase = false, plan.RestoreStopped
	}
	if m != nil && (m.Phase == plan.RestoreStarting || m.Phase == plan.RestoreServing) {
		r.pod = !r.chance(4)
	}
	c.SeedStartedAt, c.SeedServed = time.Time{}, false
	if r.pod {
		c.SeedStartedAt, c.SeedServed = r.w.Now.Add(-time.Duration(r.random.IntN(900))*time.Second), !r.broken
	}
	if c.SeedServed && r.disk.restored {
		r.disk.writes++
		if m != nil && m.Phase == plan.RestoreStarting && !c.PasswordRejected && r.chance(2) {
			m.Phase = plan.RestoreServing
		}
	}
	switch {
	case r.chance(20) && !r.w.Deleting:
		r.w.Deleting, r.discardRequested = true, r.w.Mode == v1alpha1.RestoreInPlace
		r.log = append(r.log, "the restore is deleted")
	case r.chance(60):
		r.w.Cluster, r.pod = nil, false
		r.log = append(r.log, "the cluster is deleted")
	}
}

// execute applies a decision, and describes any data that is lost as a result.
func (r *simulation) execute(d Decision) string {
	r.log = append(r.log, fmt.Sprintf("%s %s %s: %s", d.Action, d.Task, d.Outcome, d.Reason))
	r.w.Finished = r.w.Finished || d.Outcome != InProgress
	written := r.disk != nil && r.disk.restored && r.disk.writes > 0
	switch d.Action {
	case AddFinalizer, RemoveFinalizer:
		r.w.HasFinalizer = d.Action == AddFinalizer
	case StartJob:
		r.w.Jobs[d.Task] = Job{Done: true, Revision: 15}
		switch d.Task {
		case RestoreVolume:
			*r.disk = volume{restored: true, before: r.w.Mode == v1alpha1.RestoreInPlace}
		case Undo:
			if r.w.Mode == v1alpha1.RestoreNewCluster && written {
				r.w.Jobs[d.Task] = Job{Done: true, Message: "what stays"}
				break
			}
			*r.disk = volume{}
			if written && !r.discardRequested {
				return "an undo loses what clients have written"
			}
		case Finish:
			if r.disk.before = false; !r.disk.restored {
				return "the only data are deleted"
			}
		}
	case StopJob:
		r.w.Jobs[d.Task] = Job{Terminating: true}
	case CreatePVC:
		r.w.PVCExists, r.disk = true, &volume{}
		r.w.Marker = &Marker{Phase: d.Phase, PhaseAt: r.w.Now}
	case WriteMarker:
		if r.w.Marker == nil {
			r.w.Marker = &Marker{RevisionBefore: 9}
		}
		r.w.Marker.Phase, r.w.Marker.PhaseAt, r.w.Marker.Undo = d.Phase, r.w.Now, d.Undo
		r.w.Marker.Unwritten = d.Unwritten
	case MarkServed:
		r.w.Marker.Served = true
	case RemoveMarker:
		r.w.Marker = nil
	case DeletePVC:
		r.w.Marker, r.w.PVCExists, r.disk = nil, false, nil
		if written {
			return "the claim goes with what clients have written"
		}
	}
	return ""
}

// TestNoRestoreLosesData simulates random restores. The cluster planner's last-copy rule counts the copies on
// other members, but a restored member is alone. So restores have their own invariant: writes to the restored
// data are lost only if the user has asked for a rollback.
func TestNoRestoreLosesData(t *testing.T) {
	ended := 0
	for seed := range uint64(*restoreSeeds) {
		r := newSimulation(seed)
		for range 60 {
			if r.advance(); r.chance(4) {
				continue // the operator is down
			}
			if loss := r.execute(Next(r.w)); loss != "" {
				t.Fatalf("seed %d, %s: %s\n%s", seed, r.w.Mode, loss, strings.Join(r.log, "\n"))
			}
		}
		if r.w.Finished {
			ended++
		}
	}
	if ended < *restoreSeeds/4 {
		t.Errorf("only %d of %d restores have ended", ended, *restoreSeeds)
	}
}
