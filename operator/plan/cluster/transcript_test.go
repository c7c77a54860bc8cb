package cluster

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"metastore.io/metastore/api/v1alpha1"
)

// TestTranscripts runs the data-driven cases in testdata. Each case consists of a comment, the line "next", a
// State in the notation of parseWorld, the line "----", and the expected decision. With "next refuse=(A,B)",
// the API server refuses the actions A and B. Run with -rewrite to update the expectations.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, file string) {
		datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
			w, err := parseWorld(d.Input)
			if err != nil || d.Cmd != "next" {
				d.Fatalf(t, "%s: %v in\n%s", d.Cmd, err, d.Input)
			}
			if d.HasArg("refuse") {
				var actions []string
				d.ScanArgs(t, "refuse", &actions)
				w = withRefusedActions(w, actions...)
			}
			got := render(w, Next(w))
			if again := render(w, Next(w)); again != got {
				d.Fatalf(t, "%s\n---- is not deterministic: %s, then %s", d.Input, got, again)
			}
			return got + "\n"
		})
	})
}

func render(w State, d Decision) string {
	summary := d.Step.String()
	switch {
	case d.IsWaitOverdue(w.Now):
		summary = "wait, overdue"
	case d.IsWaiting():
		summary = "wait " + d.WaitDeadline.Sub(w.Now).String()
	case d.Step.Action == NoAction:
		summary = "nothing"
	}
	op := string(d.Operation)
	if op == "" {
		op = "-"
	}
	out := fmt.Sprintf("%s: %s\n%s: %s", op, summary, d.Reason, d.Message)
	if d.ReasonIfStepFails != "" {
		out += "\nif it fails: " + d.ReasonIfStepFails
	}
	for _, b := range d.SpecProblems {
		out += fmt.Sprintf("\nblocked %s: %s", b.Reason, b.Message)
	}
	return out
}

var epoch = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// parseWorld builds a State from the text of a test case in testdata. Each line has one of these forms:
//
//	spec replicas=3 size=10 [paused] [hibernated] [on-delete] [min-ready=30] [own-volumes] [backup]
//	set replicas=3 rev=a [differs] [claims-differ] [unobserved] [terminating] [refused=why]
//	alarm NOSPACE|CORRUPT of=a1
//	protected live=80 [grows]
//	autogrow max=40 [quota-follows]
//	repair [manual] [grace=10s] [replace-lost] [recover]
//	confirmed | used-permission | recovery ordinal=2 word=w | forcing w
//	tls client=Required peer=Required [client-certs] [peer-certs] | tls-trouble why
//	auth [wanted] [ready] [kept] [known] [enabled] [accepted] [current] | auth-trouble reason why
//	cluster of=2 (the responding cluster; ours is 1) | restored | class-missing why | no-fit why
//	restore phase=Stopped [above=9] [orphaned] | begins-with NAME | other-data | failed why | revision 12
//	last-backup|update-backup name Running|Complete|Failed|Missing why [lacks=7] [lacks-others] [last] | held
//	keyspace-backups [deleting=a/b,a/c] [live=a/d] [error=why] [since=1s] (the cluster's deletion)
//	objects Service/x Service/y | settings-differ | deleting | namespace-ends | new | blind | read-only
//	invalid why | contested why | taken why | leftover Kind/x
//	no-pods | only-first (these drop the pods, or all members but one, of the lines before)
//	waited TYPE ordinal=1 reason=PodMissing since=30s
//	2: pod=ready|starting|crash|pending ... vol=10 ... member=a2 ...
//
// The last form describes the pod, the volume and the member at one ordinal, with these attributes:
//
//   - Pod: rev=, age=, for= (time since Ready last changed), was-ready, unscheduled, started= (time since the
//     server started), exit=, waiting=, ending=, node=gone|down, restart[=grow|grow-unused], kept,
//     evicted, refused= (the start error).
//   - Volume: recorded=, vol-age=, fixed, vol-ending, vol-lost, other-token, vol-node=gone, vol-differs
//     (from https), vol-class=other, vol-has= (capacity), vol-of= (recorded cluster ID), lacks-requests,
//     too-large, stuck, other-labels,
//     owned, prunable, vol-held, unrecorded, unbound, no-class= (the storage class error).
//   - Member: db=, used= (defaults to db), quota=, compacted, leader, learner, lag=, silent, unstarted,
//     leaderless, https, other-url, index-full= (of 100), history-in= (keyspace ID), compacting.
//
// The StatefulSet and pods take client= and peer= for their TLS modes. survivor=2/100/99 is what a member
// without a quorum reports: the term and the index of its last log entry, and its commit index.
func parseWorld(text string) (State, error) {
	w := State{
		Now: epoch, Limits: DefaultLimits(), Bootstrapped: true, MembershipKnown: true,
		Spec: Spec{Replicas: 3, VolumeSizeBytes: 10}, PodsByOrdinal: map[int]Pod{}, VolumesByOrdinal: map[int]Volume{},
		ClusterID: ourCluster, StatusClusterID: ourCluster,
		SurvivorsByOrdinal: map[int]SurvivorRaftState{}, NextRecoveryApprovalValue: "x/2", CtlCommand: "metastore ctl",
	}
	for _, line := range strings.Split(text, "\n") {
		if strings.HasPrefix(line, "#") {
			continue
		}
		f := parseFields(line)
		if err := f.into(&w); err != nil {
			return w, fmt.Errorf("%q: %w", line, err)
		}
	}
	if !w.MembershipKnown {
		w.Members = nil
	}
	return w, nil
}

// ourCluster is the ID of the cluster under test.
const ourCluster = 1

type fields struct {
	head   string
	rest   []string
	values map[string]string
}

func parseFields(line string) fields {
	parts := strings.Fields(line)
	f := fields{head: parts[0], rest: parts[1:], values: map[string]string{}}
	for _, p := range f.rest {
		k, v, _ := strings.Cut(p, "=")
		f.values[k] = v
	}
	return f
}

func (f fields) has(k string) bool { _, ok := f.values[k]; return ok }

func (f fields) text(k, fallback string) string {
	if f.has(k) {
		return f.values[k]
	}
	return fallback
}

func (f fields) number(k string, fallback int) int {
	n, err := strconv.Atoi(f.text(k, strconv.Itoa(fallback)))
	if err != nil {
		panic(err)
	}
	return n
}

func (f fields) ago(k string, fallback time.Duration) time.Time {
	d, err := time.ParseDuration(f.text(k, fallback.String()))
	if err != nil {
		panic(err)
	}
	return epoch.Add(-d)
}

func (f fields) id(k string) MemberID {
	n, err := strconv.ParseUint(f.text(k, "0"), 16, 64)
	if err != nil {
		panic(err)
	}
	return MemberID(n)
}

func (f fields) into(w *State) error {
	switch f.head {
	case "spec":
		w.Spec.Replicas, w.Spec.VolumeSizeBytes = f.number("replicas", 3), int64(f.number("size", 10))
		w.Spec.Paused, w.Spec.Hibernated, w.Spec.UsesOnDeleteStrategy = f.has("paused"), f.has("hibernated"), f.has("on-delete")
		w.Spec.MinReadyDuration, w.Spec.DeleteVolumesWithCluster = time.Duration(f.number("min-ready", 0))*time.Second, f.has("own-volumes")
		w.Spec.BackupThenDelete = f.has("backup")
	case "set":
		w.StatefulSet = &StatefulSet{
			Replicas: f.number("replicas", 3), UpdateRevision: f.text("rev", "a"), DiffersFromSpec: f.has("differs"),
			ClaimTemplateDiffers: f.has("claims-differ"), GenerationObserved: !f.has("unobserved"), Terminating: f.has("terminating"),
			TLSModes: f.modes(), PodCreateError: f.text("refused", ""),
		}
	case "objects":
		w.ObjectNamesToApply = f.rest
	case "repair":
		w.Spec.Repair = RepairPolicy{
			ManualOnly: f.has("manual"), ReplaceOnLostNode: f.has("replace-lost"), AutoRecoverQuorum: f.has("recover"),
			GracePeriod: epoch.Sub(f.ago("grace", 0)),
		}
	case "alarm":
		w.Alarms = append(w.Alarms, Alarm{Type: v1alpha1.AlarmType(f.rest[0]), MemberID: f.id("of")})
	case "protected":
		w.Quota = QuotaUsage{
			IsProtected: true, LiveBytes: int64(f.number("live", 0)), GrowsWithVolume: f.has("grows"),
			LargestClause: `; the largest prefix is "/a/"`,
		}
	case "autogrow":
		w.Spec.MaxAutoGrowBytes, w.Spec.QuotaScalesWithVolume = int64(f.number("max", 0)), f.has("quota-follows")
	case "used-permission":
		w.QuorumRecoveryApprovalUsed = true
	case "confirmed":
		w.QuorumRecoveryApproved = true
	case "recovery":
		w.ActiveRecovery = &QuorumRecovery{SurvivorOrdinal: f.number("ordinal", 0), ID: f.text("word", "w")}
	case "restore":
		w.ActiveRestore = &ActiveRestore{
			Name: "r", Phase: RestorePhase(f.text("phase", "")), PreRestoreRevision: int64(f.number("above", 0)),
			RestoreObjectDeleted: f.has("orphaned"),
		}
	case "cluster":
		w.ClusterID = uint64(f.number("of", ourCluster))
	case "restored":
		w.DataComesFromRestore = true
	case "class-missing":
		w.StorageClassError = strings.Join(f.rest, " ")
	case "no-fit":
		w.ShrinkError = strings.Join(f.rest, " ")
	case "begins-with":
		w.Spec.BootstrapRestoreName = f.rest[0]
	case "other-data":
		w.HasPreviousClusterData = true
	case "failed":
		w.BootstrapRestoreError = strings.Join(f.rest, " ")
	case "revision":
		n, err := strconv.Atoi(f.rest[0])
		w.HighestRevision = int64(n)
		return err
	case "forcing":
		w.RecoveryIDInConfigMap = f.rest[0]
	case "settings-differ":
		w.ConfigMapDiffers = true
	case "tls":
		w.TLS = TLSState{DesiredModes: f.modes(), ClientCertReady: f.has("client-certs"), PeerCertReady: f.has("peer-certs")}
	case "auth":
		w.Auth = AuthState{
			EnabledInSpec: f.has("wanted"), PasswordAvailable: f.has("ready"), EnabledByOperator: f.has("kept"),
			StatusKnown: f.has("known"), Enabled: f.has("enabled"),
			PasswordAccepted: f.has("accepted"), PasswordUpToDate: f.has("current"),
			AwaitsClientCertificates: f.has("awaits-certificates"),
		}
	case "auth-trouble":
		w.Auth.ProblemReason, w.Auth.ProblemMessage = f.rest[0], strings.Join(f.rest[1:], " ")
	case "tls-trouble":
		w.TLS.CertificateProblem = strings.Join(f.rest, " ")
	case "taken":
		w.NameConflictMessage = strings.Join(f.rest, " ")
	case "leftover":
		w.PreviousClusterObjectName = f.rest[0]
	case "contested":
		w.ObjectConflictMessages = append(w.ObjectConflictMessages, strings.Join(f.rest, " "))
	case "invalid":
		w.SpecError = strings.Join(f.rest, " ")
	case "last-backup":
		w.FinalBackup = f.backup()
	case "update-backup":
		w.PreUpdateBackup = f.backup()
	case "keyspace-backups":
		w.KeyspaceBackups = KeyspaceBackups{
			DeletingKeyspaces: strings.Fields(strings.ReplaceAll(f.text("deleting", ""), ",", " ")),
			LiveKeyspaces:     strings.Fields(f.text("live", "")),
			ListError:         f.text("error", ""), ClusterDeletedAt: f.ago("since", time.Minute),
		}
	case "no-pods":
		clear(w.PodsByOrdinal)
	case "only-first":
		w.Members = w.Members[:1]
	case "read-only":
		w.IsReadOnly = true
	case "held":
		w.HasFinalizer = true
	case "namespace-ends":
		w.NamespaceDeleting = true
	case "deleting":
		w.Deleting = true
	case "new":
		w.Bootstrapped, w.MembershipKnown = false, false
	case "blind":
		w.MembershipKnown = false
	case "waited":
		w.CurrentOperation = OperationStatus{
			Type: operation(f.rest[0]), MemberOrdinal: f.number("ordinal", -1),
			Reason: f.text("reason", ""), StartedAt: f.ago("since", 0),
		}
	default:
		ordinal, err := strconv.Atoi(strings.TrimSuffix(f.head, ":"))
		if err != nil {
			return err
		}
		f.intoOrdinal(w, ordinal)
	}
	return nil
}

func (f fields) intoOrdinal(w *State, ordinal int) {
	if state, ok := f.values["pod"]; ok {
		w.PodsByOrdinal[ordinal] = Pod{
			ControllerRevision: f.text("rev", "a"), CreatedAt: f.ago("age", 10*time.Minute),
			Ready: state == "ready", ReadyChangedAt: f.ago("for", time.Minute), WasReady: f.has("was-ready"),
			Unschedulable:          f.has("unscheduled"),
			ViolatesTopologySpread: f.has("violates-spread"),
			Running:                state == "ready" || state == "starting", StartedAt: f.ago("started", 0),
			PassedStartupProbe: f.has("alive"),
			ExitCode:           f.number("exit", 0), WaitingReason: f.text("waiting", ""),
			Terminating: f.has("ending"), TerminatingSince: f.ago("ending", 0), EvictionAdmitted: f.has("evicted"),
			PendingRestartReason: map[string]RestartReason{
				"": RestartForQuota, "grow": RestartForFileSystemResize, "grow-unused": RestartForOfflineExpansion, "no": "",
			}[f.text("restart", "no")], HasExpansionFinalizer: f.has("kept"), StartError: f.text("refused", ""),
			NodeDeleted: f.text("node", "") == "gone", NodeUnreachable: f.text("node", "") == "down",
			TLSModes: f.modes(),
		}
	}
	if f.has("vol") {
		v := Volume{
			CreatedAt: f.ago("vol-age", 10*time.Minute), RequestedBytes: int64(f.number("vol", 10)),
			Expandable: !f.has("fixed"), Terminating: f.has("vol-ending"), PersistentVolumeLost: f.has("vol-lost"),
			OwnedByCluster: f.has("owned"), MissingOperatorMetadata: f.has("prunable"),
			HasFinalizer: f.has("vol-held"), MemberID: f.id("member"),
			NodeDeleted: f.text("vol-node", "") == "gone", StorageClassDiffers: f.text("vol-class", "") == "other",
			CapacityBytes: int64(f.number("vol-has", f.number("vol", 10))), UsesPeerTLS: f.has("https") != f.has("vol-differs"),
			ClusterTokenDiffers: f.has("other-token"), RestoreHistoryIncomplete: f.has("lacks-requests"),
			InheritedMetadataDiffers: f.has("other-labels"), TooLarge: f.has("too-large"), ExpansionStuck: f.has("stuck"),
			Unbound: f.has("unbound") || f.has("no-class"), StorageClassError: f.text("no-class", ""),
		}
		if f.has("recorded") || f.has("unrecorded") {
			v.MemberID = f.id("recorded")
		}
		if v.MemberID != 0 {
			v.ClusterID = uint64(f.number("vol-of", ourCluster))
		}
		w.VolumesByOrdinal[ordinal] = v
	}
	if text, ok := f.values["survivor"]; ok {
		s := SurvivorRaftState{MemberID: f.id("recorded")}
		if _, err := fmt.Sscanf(text, "%d/%d/%d", &s.LastLogTerm, &s.LastLogIndex, &s.CommitIndex); err != nil {
			panic(err)
		}
		if text, ok := f.values["group2"]; ok {
			var end RaftLogPosition
			if _, err := fmt.Sscanf(text, "%d/%d", &end.Term, &end.Index); err != nil {
				panic(err)
			}
			s.LastEntryByGroupID = map[int]RaftLogPosition{2: end}
		}
		w.SurvivorsByOrdinal[ordinal] = s
	}
	if f.has("member") {
		w.Members = append(w.Members, Member{
			ID: f.id("member"), Ordinal: ordinal, IsLearner: f.has("learner"), HasStarted: !f.has("unstarted"),
			Responsive: !f.has("silent") && !f.has("unstarted"), IsLeader: f.has("leader"), LagEntries: uint64(f.number("lag", 0)),
			HasNoLeader: f.has("leaderless"), UsesPeerTLS: f.has("https"), PeerURLMismatch: f.has("other-url"),
			DBSizeBytes: int64(f.number("db", 0)), DBSizeInUseBytes: int64(f.number("used", f.number("db", 0))),
			QuotaBytes:       int64(f.number("quota", 0)),
			HistoryCompacted: f.has("compacted"),
			IndexMemory: IndexMemory{
				UsedBytes:          int64(f.number("index-full", 0)),
				LimitBytes:         100,
				LacksHeadroom:      f.has("index-full"),
				CompactionSuffices: f.has("history-in"),
				KeyspaceID:         uint32(f.number("history-in", 0)),
				IsCompacting:       f.has("compacting"),
			},
		})
	}
}

func (f fields) backup() *RequiredBackup {
	b := &RequiredBackup{Name: f.rest[0], State: BackupState(f.rest[1]), StatusMessage: strings.Join(f.rest[2:], " ")}
	if b.State == "Missing" {
		b.State = BackupMissing
	}
	b.MissingRevisionCount, b.MayMissKeyspaceOrAuthWrites = int64(f.number("lacks", 0)), f.has("lacks-others")
	b.IsLastAttempt = f.has("last")
	return b
}

func (f fields) modes() v1alpha1.TLSModes {
	return v1alpha1.TLSModes{Client: v1alpha1.TLSMode(f.text("client", "")), Peer: v1alpha1.TLSMode(f.text("peer", ""))}
}

func operation(s string) (op v1alpha1.OperationType) { return v1alpha1.OperationType(s) }
