package restore

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
)

// TestTranscripts runs every case in testdata. The lines after "next" are the state in the notation of parse,
// and the expected decision follows "----". With -rewrite, the test updates the expected decisions.
func TestTranscripts(t *testing.T) {
	datadriven.Walk(t, "testdata", func(t *testing.T, file string) {
		datadriven.RunTest(t, file, func(t *testing.T, d *datadriven.TestData) string {
			w, err := parse(d.Input)
			if err != nil || d.Cmd != "next" {
				d.Fatalf(t, "%s: %v in\n%s", d.Cmd, err, d.Input)
			}
			return render(w, Next(w)) + "\n"
		})
	})
}

func render(w State, d Decision) string {
	what := string(d.Action)
	switch {
	case d.Outcome != InProgress:
		what = "ends " + string(d.Outcome)
	case d.Overdue(w.Now):
		what = "wait, overdue"
	case d.Action == Nothing && !d.Deadline.IsZero():
		what = "wait " + d.Deadline.Sub(w.Now).String()
	case d.Action == Nothing && d.Reason != "":
		what = "wait"
	case d.Action == Nothing:
		return "nothing"
	}
	if d.Task != "" {
		what += " " + string(d.Task)
	}
	if d.Phase != "" {
		what += " phase=" + string(d.Phase)
	}
	if d.Undo != nil {
		what += " undo=" + d.Undo.Reason
	}
	if d.Unwritten {
		what += " unwritten"
	}
	if d.Bump != 0 {
		what += fmt.Sprint(" bump=", d.Bump)
	}
	step := string(d.Step)
	if step == "" {
		step = "-"
	}
	return fmt.Sprintf("%s: %s\n%s: %s", step, what, d.Reason, d.Message)
}

var epoch = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

// parse reads the notation of the transcripts; the name is r, the finalizer is on.
//
//	mode InPlace [bump=10] [backup] | deleting | free | finished | at STEP since=10s
//	cluster [begins-with=r] [begun] [paused] [hibernated] [deleting] [available] [revision=9]
//	        [confirmed] [recovering] [recovered] [locked] [served] [started=10s]
//	        [unreported] [lost] [ending] [invalid=why] [keyspace-revision=9] [keyspaces-unknown=why]
//	carried-out | backup complete|failed|running | missing REASON | other NAME | claim [ending]
//	mark phase=Stopped [since=10s] [above=9] [served] [undo=REASON] [unwritten]
//	keyspace [awaits] [usable] [deleting] [new] | confirmed
//	job verify|fill|undo|finish|load running|hindered [outdated] [small]|ending|failed=REASON|revision=10|kept
func parse(text string) (State, error) {
	w := State{Now: epoch, Limits: DefaultLimits(), Name: "r", FinishCommand: "metastore backup finish ...", HasFinalizer: true, Jobs: map[Task]Job{}}
	for _, line := range strings.Split(text, "\n") {
		if strings.HasPrefix(line, "#") {
			continue
		}
		words := strings.Fields(line)
		values := map[string]string{}
		for _, word := range words[1:] {
			k, v, _ := strings.Cut(word, "=")
			values[k] = v
		}
		if err := parseLine(&w, words, values); err != nil {
			return w, fmt.Errorf("%q: %w", line, err)
		}
	}
	return w, nil
}

func parseLine(w *State, words []string, values map[string]string) error {
	has := func(k string) bool { _, ok := values[k]; return ok }
	switch words[0] {
	case "mode":
		w.Mode, w.Bump, w.BackupFirst = v1alpha1.RestoreMode(words[1]), number(values["bump"]), has("backup")
	case "deleting":
		w.Deleting = true
	case "free":
		w.HasFinalizer = false
	case "finished":
		w.Finished = true
	case "at":
		w.Step, w.StepStartedAt = v1alpha1.RestoreStepName(words[1]), ago(values["since"])
	case "cluster":
		w.Cluster = &Cluster{
			BootstrapRestore: values["begins-with"], HasServed: has("begun"), Paused: has("paused"), Hibernated: has("hibernated"),
			Deleting: has("deleting"), Available: has("available"), Message: "how it is", Revision: number(values["revision"]),
			RecoveryAllowed: has("confirmed"), NextPermission: "store/2", Recovering: has("recovering"), Recovered: has("recovered"), PasswordRejected: has("locked"), SeedServed: has("served"),
			HasUnadoptedData: has("unreported"), DataLost: has("lost"), PVCsTerminating: has("ending"), SpecError: values["invalid"],
			KeyspaceRevision: number(values["keyspace-revision"]), KeyspaceRevisionError: values["keyspaces-unknown"],
		}
		if has("started") {
			w.Cluster.SeedStartedAt = ago(values["started"])
		}
	case "keyspace":
		w.Keyspace = &Keyspace{BootstrapsFromRestore: has("awaits"), RestoreRecorded: has("noted"), Usable: has("usable"), Deleting: has("deleting"), Recreated: has("new"), Message: "how it is"}
	case "confirmed":
		w.Confirmed = true
	case "backup":
		w.Backup = &Backup{Complete: has("complete")}
		if has("failed") {
			w.Backup.Failure = &Failure{"Unreachable", "why"}
		}
	case "missing":
		w.MissingInput = &Failure{words[1], "what to bring"}
	case "carried-out":
		w.AlreadyApplied = true
	case "other":
		w.OtherRestore = words[1]
	case "claim":
		w.PVCExists, w.PVCTerminating = true, has("ending")
	case "mark":
		w.PVCExists = true
		w.Marker = &Marker{Restore: "r", Phase: plan.RestorePhase(values["phase"]), PhaseAt: ago(values["since"]), RevisionBefore: number(values["above"])}
		w.Marker.Served, w.Marker.Unwritten = has("served"), has("unwritten")
		if has("undo") {
			w.Marker.Undo = &Failure{values["undo"], "why"}
		}
	case "job":
		j := Job{Done: !has("running") && !has("ending"), Revision: number(values["revision"]), Terminating: has("ending")}
		if has("hindered") {
			j.Done, j.Waiting, j.PodProblem = false, true, "why its pod does not run"
		}
		j.ImageOutdated, j.RequestsTooSmall = has("outdated"), has("small")
		if has("failed") {
			j.Failure = &Failure{values["failed"], "why"}
		}
		if has("kept") {
			j.Message = "what stays; to delete it, run a command"
		}
		w.Jobs[Task(words[1])] = j
	default:
		return fmt.Errorf("no such line")
	}
	return nil
}

func number(s string) int64 {
	if s == "" {
		return 0
	}
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		panic(err)
	}
	return n
}

func ago(s string) time.Time {
	if s == "" {
		return epoch
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		panic(err)
	}
	return epoch.Add(-d)
}
