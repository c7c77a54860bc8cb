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

// TestTranscripts runs the data-driven cases in testdata. Each case has a comment, the command next, a State
// in the notation of parseWorld, and after ---- the expected decision. Run with -rewrite to update the
// expectations.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, file string) {
		datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
			w, err := parseWorld(d.Input)
			if err != nil || d.Cmd != "next" {
				d.Fatalf(t, "%s: %v in\n%s", d.Cmd, err, d.Input)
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
	case d.Overdue(w.Now):
		summary = "wait, overdue"
	case d.Waiting():
		summary = "wait " + d.Deadline.Sub(w.Now).String()
	case d.Step.Action == Nothing:
		summary = "nothing"
	}
	op := string(d.Operation)
	if op == "" {
		op = "-"
	}
	out := fmt.Sprintf("%s: %s\n%s: %s", op, summary, d.Reason, d.Message)
	if d.ReasonIfFailed != "" {
		out += "\nif it fails: " + d.ReasonIfFailed
	}
	for _, b := range d.Blocked {
		out += fmt.Sprintf("\nblocked %s: %s", b.Reason, b.Message)
	}
	return out
}

var epoch = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// parseWorld reads the notation of the transcripts:
//
//	spec replicas=3 size=10 [paused] [hibernated] [on-delete] [min-ready=30] [own-volumes] [backup]
//	set replicas=3 rev=a [differs] [claims-differ] [unobserved] [terminating] [refused=why]
//	alarm NOSPACE|CORRUPT of=a1
//	autogrow max=40 [quota-follows]
//	repair [manual] [grace=10s] [replace-lost] [recover]
//	confirmed | used-permission | recovery ordinal=2 word=w | forcing w
//	tls client=Required peer=Required [client-certs] [peer-certs] | tls-trouble why
//	auth [wanted] [ready] [kept] [known] [enabled] [accepted] [current] | auth-trouble reason why
//	cluster of=2 (the one that answers; ours is 1) | restored | class-missing why
//	restore phase=Stopped [above=9] [orphaned] | begins-with NAME | other-data | failed why | revision 12
//	last-backup|update-backup name Running|Complete|Failed|Missing why [lacks=7] [lacks-others] [last] | held
//	keyspace-backups [deleting=a/b,a/c] [live=a/d] [error=why] [since=1s] (the cluster's deletion)
//	objects Service/x Service/y | settings-differ | deleting | namespace-ends | new | blind | invalid why | contested why | taken why | leftover Kind/x
//	waited TYPE ordinal=1 reason=PodMissing since=30s
//	2: pod=ready|starting|crash|pending ... vol=10 ... member=a2 ...
//
// A pod takes rev=, age=, for= (how long Ready has its value), was-ready, unscheduled, started= (how long the server runs), exit=, waiting=, ending=,
// node=gone|down; a volume recorded=, vol-age=, fixed, vol-ending, vol-lost, other-token,
// vol-node=gone, vol-differs (from https), vol-class=other, vol-has= (its capacity), vol-of=
// (the recorded cluster), lacks-requests, owned, prunable, vol-held, unrecorded, unbound,
// no-class= (why); a pod restart[=grow|grow-unused], kept, refused= (why); a member db=, used=
// (else db), quota=, compacted, leader, learner, lag=, silent, unstarted, leaderless, https,
// other-url. StatefulSet and pods take client= and peer= for their TLS modes. survivor=2/100/99
// is what a member without a quorum reports: the term and the index of its last log entry, and
// its commit index.
func parseWorld(text string) (State, error) {
	w := State{
		Now: epoch, Limits: DefaultLimits(), Bootstrapped: true, MembershipKnown: true,
		Spec: Spec{Replicas: 3, VolumeBytes: 10}, Pods: map[int]Pod{}, Volumes: map[int]Volume{},
		ClusterID: ourCluster, StatusClusterID: ourCluster,
		Survivors: map[int]Survivor{}, NextApproval: "x/2",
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
		w.Spec.Replicas, w.Spec.VolumeBytes = f.number("replicas", 3), int64(f.number("size", 10))
		w.Spec.Paused, w.Spec.Hibernated, w.Spec.OnDelete = f.has("paused"), f.has("hibernated"), f.has("on-delete")
		w.Spec.MinReady, w.Spec.DeleteVolumes = time.Duration(f.number("min-ready", 0))*time.Second, f.has("own-volumes")
		w.Spec.BackupThenDelete = f.has("backup")
	case "set":
		w.StatefulSet = &StatefulSet{
			Replicas: f.number("replicas", 3), Revision: f.text("rev", "a"), Differs: f.has("differs"),
			ClaimTemplateDiffers: f.has("claims-differ"), Observed: !f.has("unobserved"), Terminating: f.has("terminating"),
			Modes: f.modes(), PodCreateError: f.text("refused", ""),
		}
	case "objects":
		w.ObjectsToApply = f.rest
	case "repair":
		w.Spec.Repair = Repair{
			Manual: f.has("manual"), ReplaceOnLostNode: f.has("replace-lost"), RecoverQuorum: f.has("recover"),
			Grace: epoch.Sub(f.ago("grace", 0)),
		}
	case "alarm":
		w.Alarms = append(w.Alarms, Alarm{Type: v1alpha1.AlarmType(f.rest[0]), Member: f.id("of")})
	case "autogrow":
		w.Spec.AutoGrowBytes, w.Spec.QuotaFollowsVolume = int64(f.number("max", 0)), f.has("quota-follows")
	case "used-permission":
		w.ApprovalUsed = true
	case "confirmed":
		w.RecoveryApproved = true
	case "recovery":
		w.Recovery = &Recovery{Ordinal: f.number("ordinal", 0), ID: f.text("word", "w")}
	case "restore":
		w.Restore = &Restore{Name: "r", Phase: RestorePhase(f.text("phase", "")), RevisionBefore: int64(f.number("above", 0)), Orphaned: f.has("orphaned")}
	case "cluster":
		w.ClusterID = uint64(f.number("of", ourCluster))
	case "restored":
		w.Restored = true
	case "class-missing":
		w.StorageClassError = strings.Join(f.rest, " ")
	case "begins-with":
		w.Spec.BootstrapRestore = f.rest[0]
	case "other-data":
		w.HasOldData = true
	case "failed":
		w.RestoreFailure = strings.Join(f.rest, " ")
	case "revision":
		n, err := strconv.Atoi(f.rest[0])
		w.Revision = int64(n)
		return err
	case "forcing":
		w.ConfiguredRecoveryID = f.rest[0]
	case "settings-differ":
		w.ConfigMapDiffers = true
	case "tls":
		w.TLS = TLS{Desired: f.modes(), ClientCertReady: f.has("client-certs"), PeerCertReady: f.has("peer-certs")}
	case "auth":
		w.Auth = Auth{
			Desired: f.has("wanted"), PasswordAvailable: f.has("ready"), EnabledByOperator: f.has("kept"), Known: f.has("known"), Enabled: f.has("enabled"),
			PasswordAccepted: f.has("accepted"), PasswordCurrent: f.has("current"),
		}
	case "auth-trouble":
		w.Auth.Reason, w.Auth.Problem = f.rest[0], strings.Join(f.rest[1:], " ")
	case "tls-trouble":
		w.TLS.Problem = strings.Join(f.rest, " ")
	case "taken":
		w.NameConflicts = strings.Join(f.rest, " ")
	case "leftover":
		w.Leftover = f.rest[0]
	case "contested":
		w.ContestedObjects = append(w.ContestedObjects, strings.Join(f.rest, " "))
	case "invalid":
		w.SpecError = strings.Join(f.rest, " ")
	case "last-backup":
		w.FinalBackup = f.backup()
	case "update-backup":
		w.UpdateBackup = f.backup()
	case "keyspace-backups":
		w.KeyspaceBackups = KeyspaceBackups{
			Deleting: strings.Fields(strings.ReplaceAll(f.text("deleting", ""), ",", " ")), Live: strings.Fields(f.text("live", "")),
			ListError: f.text("error", ""), ClusterDeletedAt: f.ago("since", time.Minute),
		}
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
		w.Operation = Operation{
			Type: operation(f.rest[0]), Ordinal: f.number("ordinal", -1),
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
		w.Pods[ordinal] = Pod{
			Revision: f.text("rev", "a"), CreatedAt: f.ago("age", 10*time.Minute),
			Ready: state == "ready", ReadyChangedAt: f.ago("for", time.Minute), WasReady: f.has("was-ready"), Unschedulable: f.has("unscheduled"),
			ViolatesSpread: f.has("violates-spread"),
			Running:        state == "ready" || state == "starting", StartedAt: f.ago("started", 0), ExitCode: f.number("exit", 0), WaitingReason: f.text("waiting", ""),
			Terminating: f.has("ending"), TerminatingAt: f.ago("ending", 0),
			NeedsRestart: map[string]RestartReason{"": RestartForQuota, "grow": RestartForFileSystemResize, "grow-unused": RestartForOfflineExpansion, "no": ""}[f.text("restart", "no")], Held: f.has("kept"), StartError: f.text("refused", ""), NodeGone: f.text("node", "") == "gone", NodeDown: f.text("node", "") == "down",
			Modes: f.modes(),
		}
	}
	if f.has("vol") {
		v := Volume{
			CreatedAt: f.ago("vol-age", 10*time.Minute), RequestBytes: int64(f.number("vol", 10)),
			Expandable: !f.has("fixed"), Terminating: f.has("vol-ending"), Lost: f.has("vol-lost"), Owned: f.has("owned"), MissingMetadata: f.has("prunable"), HasFinalizer: f.has("vol-held"), Member: f.id("member"),
			NodeGone: f.text("vol-node", "") == "gone", StorageClassDiffers: f.text("vol-class", "") == "other",
			CapacityBytes: int64(f.number("vol-has", f.number("vol", 10))), PeerTLS: f.has("https") != f.has("vol-differs"),
			TokenDiffers: f.has("other-token"), MissingRequests: f.has("lacks-requests"), Unbound: f.has("unbound") || f.has("no-class"), StorageClassError: f.text("no-class", ""),
		}
		if f.has("recorded") || f.has("unrecorded") {
			v.Member = f.id("recorded")
		}
		if v.Member != 0 {
			v.Cluster = uint64(f.number("vol-of", ourCluster))
		}
		w.Volumes[ordinal] = v
	}
	if text, ok := f.values["survivor"]; ok {
		s := Survivor{Member: f.id("recorded")}
		if _, err := fmt.Sscanf(text, "%d/%d/%d", &s.LogTerm, &s.LogIndex, &s.CommitIndex); err != nil {
			panic(err)
		}
		if text, ok := f.values["group2"]; ok {
			var end LogEnd
			if _, err := fmt.Sscanf(text, "%d/%d", &end.Term, &end.Index); err != nil {
				panic(err)
			}
			s.OtherLogs = map[int]LogEnd{2: end}
		}
		w.Survivors[ordinal] = s
	}
	if f.has("member") {
		w.Members = append(w.Members, Member{
			ID: f.id("member"), Ordinal: ordinal, Learner: f.has("learner"), Started: !f.has("unstarted"),
			Responsive: !f.has("silent") && !f.has("unstarted"), Leader: f.has("leader"), Lag: uint64(f.number("lag", 0)),
			Leaderless: f.has("leaderless"), PeerTLS: f.has("https"), PeerURLMismatch: f.has("other-url"),
			DBBytes: int64(f.number("db", 0)), UsedBytes: int64(f.number("used", f.number("db", 0))), QuotaBytes: int64(f.number("quota", 0)),
			Compacted: f.has("compacted"),
		})
	}
}

func (f fields) backup() *Backup {
	b := &Backup{Name: f.rest[0], State: BackupState(f.rest[1]), Message: strings.Join(f.rest[2:], " ")}
	if b.State == "Missing" {
		b.State = BackupMissing
	}
	b.MissingRevisions, b.MissesOtherWrites = int64(f.number("lacks", 0)), f.has("lacks-others")
	b.LastAttempt = f.has("last")
	return b
}

func (f fields) modes() v1alpha1.TLSModes {
	return v1alpha1.TLSModes{Client: v1alpha1.TLSMode(f.text("client", "")), Peer: v1alpha1.TLSMode(f.text("peer", ""))}
}

func operation(s string) (op v1alpha1.OperationType) { return v1alpha1.OperationType(s) }
