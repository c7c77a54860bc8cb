package cluster

import (
	"os"
	"regexp"
	"slices"
	"testing"
)

// withRefusedActions returns w as a reconcile sees it after the API server has refused all steps with these actions.
func withRefusedActions(w State, actions ...string) State {
	for range MaxRefusals {
		d := Next(w)
		if d.Step.Action == NoAction || !slices.Contains(actions, string(d.Step.Action)) {
			break
		}
		w.Refusals = append(w.Refusals, Refusal{Decision: d, Cause: "denied"})
	}
	return w
}

// refusalCases has a world for each action that writes to the API server. The action is the next step in it, and
// member 4 has lost its data.
var refusalCases = map[Action]struct {
	world string
	// excludesRepair says why no member may be replaced until the step is taken, or is empty.
	excludesRepair string
}{
	ApplyObject:               {world: "objects Secret/x-tls Service/x PodDisruptionBudget/x Certificate/x"},
	ApplyMemberConfigMap:      {world: "settings-differ"},
	ApplyStatefulSet:          {world: "set replicas=5 differs"},
	DeleteStatefulSetKeepPods: {world: "set replicas=5 claims-differ"},
	ExpandPVC:                 {world: "spec replicas=5 size=20\nset replicas=5 claims-differ"},
	CancelPVCExpansion:        {world: "3: vol=9999999 vol-has=10 stuck recorded=a3"},
	MarkVolumeExpansionFailed: {world: "3: pod=ready kept restart=grow-unused ending=1h"},
	RecordMemberIDOnPVC:       {world: "3: vol=10 recorded=a3 lacks-requests"},
	ProtectPVCFromPruning:     {world: "3: vol=10 recorded=a3 prunable"},
	UpdatePVCMetadata:         {world: "3: vol=10 recorded=a3 other-labels"},
	RemovePVCOwnerRef:         {world: "held\n3: vol=10 recorded=a3 owned"},
	AddPVCFinalizer:           {world: "spec replicas=5 backup\nheld"},
	RemovePVCFinalizer:        {world: "3: vol=10 recorded=a3 vol-held"},
	AddClusterFinalizer:       {world: "spec replicas=5 own-volumes"},
	RemoveClusterFinalizer:    {world: "held"},
	RemoveRecoveryApproval:    {world: "confirmed"},
	DeletePVC:                 {world: "5: vol=10 recorded=a5"},
	DeletePod:                 {world: "4: pod=crash exit=3 rev=old"},
	ForceDeletePod:            {world: "4: pod=crash exit=3 node=gone"},
	AddPodFinalizer:           {world: "4: pod=crash exit=3 restart=grow-unused"},
	RemovePodFinalizer:        {world: "3: pod=ready kept"},

	CreateBackup:        {"spec replicas=5 backup\ndeleting\nheld\nlast-backup b Missing", "the cluster is being deleted"},
	AddPVCOwnerRef:      {"spec replicas=5 own-volumes\ndeleting\nheld", "the cluster is being deleted"},
	StartQuorumRecovery: {"blind\nconfirmed\n0: survivor=2/9/9\nwaited RecoverQuorum reason=QuorumLost since=1h", "there is no quorum"},
	EndQuorumRecovery:   {"recovery ordinal=0", "the recovery makes the other members' data disposable"},
	MarkRestoreStopped:  {"no-pods\nrestore phase=Stopping\nset replicas=0", "the restore replaces all data"},
	MarkRestoreServing:  {"only-first\nrestore phase=Starting\nrevision 5", "the other volumes are kept for a rollback"},
}

func TestRefusedStepsDoNotBlockRepair(t *testing.T) {
	const broken = `spec replicas=5
set replicas=5
0: pod=ready vol=10 member=a0 leader
1: pod=ready vol=10 member=a1
2: pod=ready vol=10 member=a2
3: pod=ready vol=10 member=a3
4: pod=crash exit=3 vol=10 member=a4 silent
`
	for action, c := range refusalCases {
		t.Run(string(action), func(t *testing.T) {
			w, err := parseWorld(broken + c.world)
			if err != nil {
				t.Fatal(err)
			}
			if first := Next(w); first.Step.Action != action {
				t.Fatalf("the case does not plan the action: %s", render(w, first))
			}
			w = withRefusedActions(w, string(action))
			d := Next(w)
			repairs := d.Step.Action == RemoveMember && d.Step.PodOrdinal == 4
			switch {
			case c.excludesRepair == "" && !repairs:
				t.Errorf("member 4 is not replaced: %s", render(w, d))
			case c.excludesRepair != "" && !d.AwaitsRefusedStep:
				t.Errorf("the planner continues although %s: %s", c.excludesRepair, render(w, d))
			case !slices.ContainsFunc(d.SpecProblems, func(p SpecProblem) bool { return p.Reason == "ActionRefused" }):
				t.Errorf("the refusal is not reported: %s", render(w, d))
			}
		})
	}
}

func TestEveryActionHasARefusalPolicy(t *testing.T) {
	memberRequests := []Action{
		AddLearner, PromoteLearner, RemoveMember, UpdatePeerURL, MoveLeader, EnableAuth, DisableAuth,
		ChangeRootPassword, CompactHistory, DefragmentMember, DisarmAlarm,
	}
	source, err := os.ReadFile("decision.go")
	if err != nil {
		t.Fatal(err)
	}
	declared := regexp.MustCompile(`Action = "(\w+)"`).FindAllStringSubmatch(string(source), -1)
	for _, match := range declared {
		action := Action(match[1])
		_, hasPolicy := dependentsByAction[action]
		_, hasCase := refusalCases[action]
		if refusable := !slices.Contains(memberRequests, action); hasPolicy != refusable || hasCase != refusable {
			t.Errorf("%s: writes to the API server: %t, has a policy: %t, has a case: %t", action, refusable, hasPolicy, hasCase)
		}
	}
	if len(declared) != len(memberRequests)+len(dependentsByAction) {
		t.Errorf("found %d actions in decision.go", len(declared))
	}
}

func TestRefusedPodTemplateDoesNotBlockScaling(t *testing.T) {
	w, err := parseWorld("set replicas=1 differs\n0: pod=ready vol=10 member=a0 leader\n1: member=a1 learner unstarted")
	if err != nil {
		t.Fatal(err)
	}
	w.Refusals = []Refusal{{Decision: Next(w), Cause: "invalid template"}}
	if got, want := Next(w).Step.String(), "ApplySet replicas=2 keep-template"; got != want {
		t.Errorf("the step is %q, want %q", got, want)
	}
}
