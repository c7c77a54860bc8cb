package cluster

import (
	"fmt"
	"slices"
	"testing"
)

func TestDisruptionBudgetFollowsTheNextStep(t *testing.T) {
	const two = "0: pod=ready vol=10 member=a0 leader\n1: pod=ready vol=10 member=a1\n"
	const three = two + "2: pod=ready vol=10 member=a2\n"
	const stopped = "0: vol=10 recorded=a0\n1: vol=10 recorded=a1\n2: vol=10 recorded=a2\nset replicas=0\nblind\n"
	for _, c := range []struct{ name, world, want string }{
		{"idle", three + "set", "{2 [] false} true"},
		{"before a restart", three + "set rev=b", "{3 [] false} true"},
		{"during a restart", two + "2: pod=ready ending=1s vol=10 member=a2\nset rev=b", "{2 [] false} true"},
		{"restarts left to the user", three + "set rev=b\nspec on-delete", "{2 [] false} true"},
		{"before a scale-down", three + "set\nspec replicas=1", "{3 [] false} true"},
		{"pod not yet deleted by a scale-down", three + "set replicas=2\nspec replicas=1", "{3 [] false} true"},
		{"stopped fourth voter", three + "3: vol=10 member=a3 silent\nset", "{3 [] false} true"},
		{"pod of a removed member", three + "3: pod=ready vol=10 recorded=a3\nset replicas=4", "{2 [3] false} true"},
		{"vacant ordinal without a pod", two + "set", "{2 [2] false} true"},
		{"lagging learner", three + "3: pod=ready vol=10 member=a3 learner lag=5000\nset replicas=4\nspec replicas=5",
			"{2 [3] false} true"},
		{"before a promotion", three + "3: pod=ready vol=10 member=a3 learner\nset replicas=4\nspec replicas=5",
			"{3 [] false} true"},
		{"broken single member", "0: pod=crash exit=3 vol=10 recorded=a0\nset replicas=1\nspec replicas=1\nblind",
			"{0 [] false} true"},
		{"broken first member", "0: pod=crash exit=1 vol=10\nset replicas=1\nnew", "{0 [] false} true"},
		{"no quorum", three + "set\nblind", "{2 [] false} false"},
		{"before a restart that follows a refusable step", three + "set rev=b\nspec size=20", "{3 [] false} true"},
		{"hibernating", three + "set replicas=0\nspec hibernated\nblind", "{2 [] false} false"},
		{"hibernated", stopped + "spec hibernated", "{0 [] false} true"},
		{"resuming", stopped + "spec", "{2 [] false} true"},
		{"last copy", "0: pod=ready vol=10 vol-ending member=a0 leader\nset replicas=1", "{0 [] true} true"},
	} {
		w, err := parseWorld(c.world)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(NextDisruptionBudget(w)); got != c.want {
			t.Errorf("%s: the budget is %s, want %s", c.name, got, c.want)
		}
	}
}

// Evictions arrive at any time, including between the operator's last observation and its step. With three or
// more voters, a quorum of them must keep running, and both the operator and the drains must finish. In every other
// run, the API server refuses some steps for a while.
func TestDrainsAndStepsKeepTheQuorum(t *testing.T) {
	for seed := range uint64(200) {
		r := &drainSimulator{simulator: newSimulator(seed)}
		r.faultsStopped, r.spec.Replicas = true, 3
		for i := range 150 {
			switch r.random.IntN(20) {
			case 0:
				r.spec.Replicas = 3 + 2*r.random.IntN(3)
			case 1:
				r.set.UpdateRevision = fmt.Sprint(i)
			case 2:
				r.class = 1 - r.class
			case 3, 4:
				if seed%2 == 1 {
					refusable := []Action{DeletePod, DeletePVC, ApplyStatefulSet, RecordMemberIDOnPVC, NoAction}
					r.refused = refusable[r.random.IntN(len(refusable))]
				}
			}
			r.step(t, seed, r.drain)
		}
		r.refused = NoAction
		for i := 0; r.step(t, seed, func() {}).Reason != ReasonFullyReconciled; i++ {
			if i == 300 {
				r.logHistory(t)
				t.Fatalf("seed %d: the cluster does not converge", seed)
			}
		}
		if !r.evict(0) {
			t.Fatalf("seed %d: the budget %+v of an idle cluster allows no eviction", seed, r.budget)
		}
	}
}

// drainSimulator adds a PodDisruptionBudget and the Eviction API to the simulator.
type drainSimulator struct {
	*simulator
	budget DisruptionBudget
	// refused is the action that the API server refuses, or NoAction.
	refused Action
}

// step runs one reconcile. It calls interfere before the observation and before the step.
func (r *drainSimulator) step(t *testing.T, seed uint64, interfere func()) Decision {
	r.tick(t)
	voters, running := r.countRunningVoters()
	hadQuorum := voters >= 3 && running >= quorumSize(voters)
	interfere()
	w := r.observe()
	budget, known := NextDisruptionBudget(w)
	if known && fmt.Sprint(budget) != fmt.Sprint(r.budget) {
		w.ObjectNamesToApply = []string{DisruptionBudgetPrefix + "x"}
	}
	w = withRefusedActions(w, string(r.refused))
	d := Next(w)
	interfere()
	since := w.waitStartTime(d.Operation, d.MemberOrdinal, d.Reason)
	r.last = OperationStatus{Type: d.Operation, MemberOrdinal: d.MemberOrdinal, Reason: d.Reason, StartedAt: since}
	r.log = append(r.log, fmt.Sprintf("%s (%s), budget %+v", d.Step, d.Message, r.budget))
	switch d.Step.Action {
	case NoAction:
	case ApplyObject:
		r.budget = budget
	default:
		r.execute(t, w, d.Step)
	}
	if voters, running = r.countRunningVoters(); hadQuorum && running < quorumSize(voters) {
		r.logHistory(t)
		t.Fatalf("seed %d: only %d of %d voters keep running", seed, running, voters)
	}
	return d
}

func (r *drainSimulator) countRunningVoters() (voters, running int) {
	for _, m := range r.members {
		if !m.IsLearner {
			voters++
			running += boolToInt(r.serves(m.Ordinal) && !r.pods[m.Ordinal].Terminating)
		}
	}
	return voters, running
}

// drain sometimes tries to evict several pods at once.
func (r *drainSimulator) drain() {
	if r.random.IntN(8) == 0 {
		for range 4 {
			r.evict(r.random.IntN(7))
		}
	}
}

// evict terminates a pod if the budget allows it, as the Eviction API does.
func (r *drainSimulator) evict(ordinal int) bool {
	others := 0
	for n, p := range r.pods {
		others += boolToInt(n != ordinal && p.Ready && !p.Terminating && !slices.Contains(r.budget.NonVoterOrdinals, n))
	}
	if r.budget.DataAtRisk || others < r.budget.MinAvailable && !slices.Contains(r.budget.NonVoterOrdinals, ordinal) {
		return false
	}
	r.log = append(r.log, fmt.Sprint("evict ", ordinal))
	r.terminatePod(ordinal)
	return true
}
