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
	r.w = State{
		Now: epoch, Timeouts: DefaultTimeouts(), Name: "r", Mode: v1alpha1.RestoreInPlace, RevisionBump: 10,
		FirstMemberPVCExists: true, JobsByKind: map[JobKind]JobState{},
	}
	r.w.Cluster = &ClusterState{HasServedClients: true, Revision: 9}
	if r.chance(2) {
		r.w.Mode, r.w.FirstMemberPVCExists, r.disk = v1alpha1.RestoreNewCluster, false, nil
		r.w.Cluster = &ClusterState{BootstrapRestoreName: "r"}
	}
	r.broken, r.w.Cluster.PasswordRejected = r.chance(3), r.chance(3)
	return r
}

func (r *simulation) chance(oneIn int) bool { return r.random.IntN(oneIn) == 0 }

// advance simulates one step of the cluster, its clients and its users.
func (r *simulation) advance() {
	r.w.Now = r.w.Now.Add(time.Duration(r.random.IntN(700)) * time.Second)
	c, m := r.w.Cluster, r.w.ProgressMarker
	for task, j := range r.w.JobsByKind {
		if j.Terminating {
			delete(r.w.JobsByKind, task)
		}
	}
	if c == nil {
		return
	}
	if r.chance(20) {
		clear(r.w.JobsByKind) // the user deletes the Jobs, directly or through foreground deletion
	}
	if r.w.Mode == v1alpha1.RestoreNewCluster && r.chance(10) {
		r.broken = true // the restored member breaks, possibly after it has served
	}
	if m != nil && m.Phase == plan.RestoreStopping {
		r.pod, m.Phase = false, plan.RestoreStopped
	}
	if m != nil && (m.Phase == plan.RestoreStarting || m.Phase == plan.RestoreServing) {
		r.pod = !r.chance(4)
	}
	c.FirstMemberStartedAt, c.FirstMemberHasServedClients = time.Time{}, false
	if r.pod {
		c.FirstMemberStartedAt, c.FirstMemberHasServedClients = r.w.Now.Add(-time.Duration(r.random.IntN(900))*time.Second), !r.broken
	}
	if c.FirstMemberHasServedClients && r.disk.restored {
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
	r.log = append(r.log, fmt.Sprintf("%s %s %s: %s", d.Action, d.JobKind, d.Outcome, d.Reason))
	r.w.Finished = r.w.Finished || d.Outcome != OutcomeInProgress
	written := r.disk != nil && r.disk.restored && r.disk.writes > 0
	switch d.Action {
	case AddFinalizer, RemoveFinalizer:
		r.w.HasFinalizer = d.Action == AddFinalizer
	case StartJob:
		r.w.JobsByKind[d.JobKind] = JobState{Done: true, DataRevision: 15}
		switch d.JobKind {
		case RestoreVolumeJob:
			*r.disk = volume{restored: true, before: r.w.Mode == v1alpha1.RestoreInPlace}
		case RollbackJob:
			if r.w.Mode == v1alpha1.RestoreNewCluster && written {
				r.w.JobsByKind[d.JobKind] = JobState{Done: true, SuccessMessage: "what stays"}
				break
			}
			*r.disk = volume{}
			if written && !r.discardRequested {
				return "an undo loses what clients have written"
			}
		case DeleteOldDataJob:
			if r.disk.before = false; !r.disk.restored {
				return "the only data are deleted"
			}
		}
	case StopJob:
		r.w.JobsByKind[d.JobKind] = JobState{Terminating: true}
	case CreatePVC:
		r.w.FirstMemberPVCExists, r.disk = true, &volume{}
		r.w.ProgressMarker = &ProgressMarker{Phase: d.MarkerPhase, PhaseStartedAt: r.w.Now}
	case WriteProgressMarker:
		if r.w.ProgressMarker == nil {
			r.w.ProgressMarker = &ProgressMarker{PreRestoreRevision: 9}
		}
		r.w.ProgressMarker.Phase, r.w.ProgressMarker.PhaseStartedAt, r.w.ProgressMarker.RollbackCause =
			d.MarkerPhase, r.w.Now, d.RollbackCause
		r.w.ProgressMarker.NoClientWrites = d.NoClientWrites
	case MarkMemberServedClients:
		r.w.ProgressMarker.MemberHasServedClients = true
	case RemoveProgressMarker:
		r.w.ProgressMarker = nil
	case DeletePVC:
		r.w.ProgressMarker, r.w.FirstMemberPVCExists, r.disk = nil, false, nil
		if written {
			return "the claim goes with what clients have written"
		}
	}
	return ""
}

// TestNoRestoreLosesData simulates random restores, and checks that client writes to the restored data are
// lost only if the user has asked for a rollback. The cluster planner's data loss check does not cover this
// case: it relies on copies on other members, but a restored member is the only member.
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
