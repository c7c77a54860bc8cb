package backup

import (
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/api/v1alpha1"
)

var epoch = time.Date(2030, 1, 1, 12, 0, 0, 0, time.UTC)

const (
	goodResult  = `{"ok":true,"manifest":{"format":1,"createdAt":"2030-01-01T12:00:30.5Z","revision":7,"keys":3,"storedBytes":99,"raftIndex":18446744073709551615,"hash":4294967295}}`
	lateResult  = `{"ok":true,"manifest":{"format":1,"createdAt":"2030-01-01T12:00:30Z","revision":2,"raftIndex":2}}`
	olderResult = `{"ok":false,"reason":"AlreadyExists","message":"there is a backup","manifest":{"format":1,"createdAt":"2030-01-01T11:59:59Z","revision":7}}`
	ownResult   = `{"ok":false,"reason":"AlreadyExists","message":"there is a backup","manifest":{"format":1,"createdAt":"2030-01-01T12:00:00Z","revision":7}}`
	otherThing  = `{"ok":false,"reason":"AlreadyExists","message":"there is something else"}`
)

// stateAtAge returns the state of a backup whose MetaStoreBackup has the given age.
func stateAtAge(age time.Duration) State {
	return State{Now: epoch.Add(age), CreatedAt: epoch, ActiveDeadline: time.Hour, Timeouts: DefaultTimeouts()}
}

func job(change ...func(*JobState)) *JobState {
	j := &JobState{}
	for _, fn := range change {
		fn(j)
	}
	return j
}

func withResult(message string) func(*JobState) {
	r, err := ParseJobResult(message)
	if err != nil {
		panic(err)
	}
	return func(j *JobState) { j.Result = r }
}

func withFailure(reason string) func(*JobState) {
	return withResult(`{"ok":false,"reason":"` + reason + `","message":"it is so"}`)
}

func withJobFailed(reason string) func(*JobState) {
	return func(j *JobState) { j.Failed, j.FailedReason = true, reason }
}

func complete(j *JobState)    { j.Complete = true }
func terminating(j *JobState) { j.Terminating = true }
func unschedulable(j *JobState) {
	j.PodProblemReason, j.PodProblem = "Unschedulable", "no node has room"
}

// formatDecision renders a decision in the notation of the test cases.
func formatDecision(w State, d Decision) string {
	out := []string{}
	for _, part := range []string{string(d.Action), string(d.Outcome), d.Reason} {
		if part != "" {
			out = append(out, part)
		}
	}
	if d.EmitWarningEvent {
		out = append(out, "!")
	}
	if !d.RequeueAt.IsZero() {
		out = append(out, "wake "+d.RequeueAt.Sub(w.Now).String())
	}
	return strings.Join(out, " ")
}

func TestNext(t *testing.T) {
	missing := &WaitReason{Reason: "SecretMissing", Message: "Secret a does not exist", NeedsUserAction: true}
	quorum := &WaitReason{Reason: "ClusterNotAvailable", Message: "no member answers"}
	ttl := 10 * time.Minute
	for _, tc := range []struct {
		name string
		age  time.Duration
		set  func(*State)
		want string
		says string
	}{
		{"begins", 0, nil, "CreateTake Started", ""},
		{"makes its claim", 0, func(w *State) { w.DestinationPVCMissing = true }, "CreateClaim ClaimMissing", ""},
		{"is to own its artifact", 0, func(w *State) { w.ShouldDeleteArtifact = true }, "AddFinalizer ArtifactOwned", ""},
		{"owns its artifact", 0, func(w *State) { w.ShouldDeleteArtifact, w.HasFinalizer = true, true }, "CreateTake Started", ""},
		{
			"waits for what is missing", time.Minute, func(w *State) { w.WaitReason = missing },
			"SecretMissing ! wake 4m0s", "Secret a does not exist",
		},
		{
			"but not for ever", 5 * time.Minute, func(w *State) { w.WaitReason = missing }, "Failed SecretMissing !",
			"Secret a does not exist; gave up after waiting 5m0s",
		},
		{"nor beyond its deadline", time.Minute, func(w *State) {
			w.WaitReason, w.ActiveDeadline = missing, time.Minute
		}, "Failed SecretMissing !", ""},
		{"waits longer for what may pass", 6 * time.Minute, func(w *State) { w.WaitReason = quorum }, "ClusterNotAvailable wake 54m0s", ""},
		{"until its deadline", time.Hour, func(w *State) { w.WaitReason = quorum }, "Failed ClusterNotAvailable !", ""},
		{"is too late to begin", time.Hour, nil, "Failed DeadlineExceeded !", ""},

		{"runs", time.Minute, func(w *State) { w.BackupJob = job() }, "Running wake 1h0m0s", ""},
		{"cannot run", time.Minute, func(w *State) { w.BackupJob = job(unschedulable) }, "Unschedulable ! wake 1h0m0s", "no node has room"},
		{"is complete", time.Minute, func(w *State) {
			w.BackupJob = job(withResult(goodResult))
		}, "Complete Complete", "3 keys at revision 7, 99 bytes"},
		{"is complete by an attempt that nobody saw end", time.Minute, func(w *State) {
			w.BackupJob = job(withResult(ownResult))
		}, "Complete Complete", ""},
		{"lacks what was acknowledged before it", time.Minute, func(w *State) {
			w.BackupJob, w.AppliedIndexAtStart = job(withResult(lateResult)), 303
		}, "Failed Behind !", "ends at Raft index 2, but the cluster had applied index 303"},
		{"is complete by such an attempt, on a node whose clock is behind", time.Minute, func(w *State) {
			w.BackupJob, w.HasUniqueArtifactPath = job(withResult(olderResult)), true
		}, "Complete Complete", ""},
		{"has the name of another", time.Minute, func(w *State) {
			w.BackupJob = job(withResult(olderResult))
		}, "Failed AlreadyExists !", "there is a backup; use another backup name"},
		{"has the name of something else", time.Minute, func(w *State) {
			w.BackupJob = job(withResult(otherThing))
		}, "Failed AlreadyExists !", ""},
		{"has lost its result", time.Minute, func(w *State) { w.BackupJob = job(complete) }, "DropTake ResultLost", ""},
		{"waits for its lost Job to go", time.Minute, func(w *State) { w.BackupJob = job(complete, terminating) }, "JobDeleted", ""},
		{"tries again", time.Minute, func(w *State) {
			w.BackupJob = job(withFailure("DestinationFull"))
		}, "Retrying ! wake 1h0m0s", "DestinationFull: it is so; retrying"},
		{"has tried often enough", time.Minute, func(w *State) {
			w.BackupJob = job(withFailure("DestinationFull"), withJobFailed("BackoffLimitExceeded"))
		}, "Failed DestinationFull !", "it is so"},
		{"knows what no second try mends", time.Minute, func(w *State) {
			w.BackupJob = job(withFailure("DestinationReadOnly"))
		}, "Failed DestinationReadOnly !", "it is so"},
		{"took too long", time.Hour, func(w *State) {
			w.BackupJob = job(withJobFailed("DeadlineExceeded"), unschedulable)
		}, "Failed DeadlineExceeded !", "(1h0m0s); no node has room"},
		{"took too long, and nobody says so", 62 * time.Minute, func(w *State) {
			w.BackupJob = job(withFailure("Unreachable"))
		}, "Failed DeadlineExceeded !", "(1h0m0s); last attempt: it is so"},
		{"has lost its pods", time.Minute, func(w *State) {
			w.BackupJob = job(withJobFailed("BackoffLimitExceeded"))
		}, "Failed JobFailed !", "The backup Job failed (BackoffLimitExceeded)"},
		{"failed where it could not run", time.Minute, func(w *State) {
			w.BackupJob = job(withJobFailed("BackoffLimitExceeded"), unschedulable)
		}, "Failed Unschedulable !", ""},

		{"clears up", time.Minute, func(w *State) { w.Outcome, w.BackupJob = OutcomeComplete, job(complete) }, "DropTake Complete", ""},
		{"keeps what a failed one logged", time.Minute, func(w *State) {
			w.Outcome, w.BackupJob = OutcomeFailed, job(withJobFailed("x"))
		}, "", ""},
		{"stops what would try again", time.Minute, func(w *State) {
			w.Outcome, w.BackupJob = OutcomeFailed, job()
		}, "DropTake Failed", ""},
		{"stays", time.Hour, func(w *State) { w.Outcome = OutcomeComplete }, "", ""},
		{"stays for its time", time.Minute, func(w *State) {
			w.Outcome, w.FinishedAt, w.TTLAfterFinished = OutcomeComplete, epoch, &ttl
		}, "wake 9m0s", ""},
		{"stays for its time if the clock was behind when it ended", time.Minute, func(w *State) {
			w.Outcome, w.FinishedAt, w.TTLAfterFinished = OutcomeComplete, epoch.Add(-24*time.Hour), &ttl
		}, "wake 9m0s", ""},
		{"stays while it is restored", 10 * time.Minute, func(w *State) {
			w.Outcome, w.FinishedAt, w.TTLAfterFinished, w.NeededByRestore = OutcomeComplete, epoch, &ttl, true
		}, "wake 1m0s", ""},
		{"goes after its time", 10 * time.Minute, func(w *State) {
			w.Outcome, w.FinishedAt, w.TTLAfterFinished = OutcomeFailed, epoch, &ttl
		}, "DeleteBackup TTLExpired", ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := stateAtAge(tc.age)
			if tc.set != nil {
				tc.set(&w)
			}
			expect(t, w, tc.want, tc.says)
		})
	}
}

func TestNextDuringDeletion(t *testing.T) {
	done := func(w *State) { w.Outcome = OutcomeComplete }
	failed := func(w *State) { w.Outcome, w.MayHavePartialOutput = OutcomeFailed, true }
	ttl := 10 * time.Minute
	for _, tc := range []struct {
		name string
		age  time.Duration
		set  func(*State)
		want string
		says string
	}{
		{"without an artifact of its own", 0, func(w *State) { w.HasFinalizer = false }, "Deleting", ""},
		{"before anything was stored", 0, nil, "DropFinalizer NothingStored", ""},
		{"of a failed one leaves what another has stored", 0, func(w *State) {
			w.Outcome, w.BackupJob = OutcomeFailed, job(withResult(olderResult), withJobFailed("x"), terminating)
		}, "DeletingArtifact wake 15m0s", ""},
		{"of a failed one stops its Job", 0, func(w *State) { failed(w); w.BackupJob = job(withJobFailed("x")) }, "DropTake Deleting", ""},
		{"of a failed one removes what a killed try may have left", 0, func(w *State) {
			failed(w)
			w.HasOtherCompleteBackup = false
		}, "CreateDelete DeletingArtifact", ""},
		{"of a failed one that is complete all the same", time.Minute, func(w *State) {
			failed(w)
			w.ArtifactDeleteJob = job(withFailure(v1alpha1.ReasonCommandAlreadyExists))
		}, "DropFinalizer ArtifactLeft !", "remains in the destination: it is so"},
		{"of a failed one is done", time.Minute, func(w *State) {
			failed(w)
			w.ArtifactDeleteJob = job(complete)
		}, "DropFinalizer ArtifactDeleted", ""},
		{"of a failed one whose storage is gone", 15 * time.Minute, func(w *State) {
			failed(w)
			w.ArtifactDeleteJob = job(withFailure("Unreachable"))
		}, "DropFinalizer ArtifactLeft !", "could not be deleted"},
		{"stops the Job", 0, func(w *State) { w.BackupJob = job() }, "DropTake Deleting", ""},
		{"waits for it to stop", time.Minute, func(w *State) {
			w.BackupJob = job(terminating)
		}, "DeletingArtifact wake 14m0s", "Waiting for the backup Job to stop"},
		{"but not for ever", 15 * time.Minute, func(w *State) { w.BackupJob = job(terminating) }, "DropFinalizer JobStopping !", ""},
		{"just when it was complete", time.Minute, func(w *State) {
			w.BackupJob = job(withResult(goodResult))
		}, "CreateDelete DeletingArtifact", ""},
		{"of a complete one", 10 * time.Second, done, "CreateDelete DeletingArtifact", ""},
		{"waits for others that are deleted by the same command", time.Second, done, "DeletingArtifact wake 9s", ""},
		{"of all leaves their artifacts", time.Minute, func(w *State) {
			done(w)
			w.HasOtherCompleteBackup = false
		}, "DropFinalizer ArtifactLeft !", "has no other complete backup"},
		{"leaves what may be another cluster's", time.Minute, func(w *State) {
			done(w)
			w.MayBelongToOtherCluster, w.FinishedAt, w.TTLAfterFinished = true, epoch, &ttl
		}, "DropFinalizer ArtifactLeft !", "not from the current cluster"},
		{"of the last one goes on once it has begun", time.Minute, func(w *State) {
			done(w)
			w.HasOtherCompleteBackup, w.ArtifactDeleteJob = false, job()
		}, "DeletingArtifact wake 14m0s", ""},
		{"of the last one after its time", time.Minute, func(w *State) {
			done(w)
			w.HasOtherCompleteBackup, w.CreatedAt, w.FinishedAt, w.TTLAfterFinished =
				false, epoch.Add(-ttl), epoch.Add(maxClockSkew-ttl), &ttl
		}, "CreateDelete DeletingArtifact", ""},
		{"of the last one before its time", time.Minute, func(w *State) {
			done(w)
			w.HasOtherCompleteBackup, w.CreatedAt, w.FinishedAt, w.TTLAfterFinished =
				false, epoch.Add(-ttl), epoch.Add(maxClockSkew-ttl+1), &ttl
		}, "DropFinalizer ArtifactLeft !", ""},
		{"of the last one by a clock that is ahead", 14 * time.Minute, func(w *State) {
			done(w)
			w.HasOtherCompleteBackup, w.FinishedAt, w.TTLAfterFinished = false, epoch, &ttl
		}, "DropFinalizer ArtifactLeft !", ""},
		{"of the last one by a clock that was behind", time.Minute, func(w *State) {
			done(w)
			w.HasOtherCompleteBackup, w.FinishedAt, w.TTLAfterFinished = false, epoch.Add(-24*time.Hour), &ttl
		}, "DropFinalizer ArtifactLeft !", ""},
		{"of a volume that is gone", 0, func(w *State) { done(w); w.DestinationPVCDeleted = true }, "DropFinalizer ClaimGone", ""},
		{"goes on", time.Minute, func(w *State) { done(w); w.ArtifactDeleteJob = job() }, "DeletingArtifact wake 14m0s", ""},
		{"is tried again", time.Minute, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(withFailure("Unreachable"))
		}, "DeletingArtifact wake 14m0s", "it is so"},
		{"cannot be tried", time.Minute, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(unschedulable)
		}, "DeletingArtifact wake 14m0s", "no node has room"},
		{"is done", 0, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(withResult(`{"ok":true}`))
		}, "DropFinalizer ArtifactDeleted", ""},
		{"is done, and its result lost", 0, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(complete)
		}, "DropFinalizer ArtifactDeleted", ""},
		{"was done by somebody else", 0, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(withFailure(v1alpha1.ReasonCommandNotFound))
		}, "DropFinalizer ArtifactDeleted", ""},
		{"gives up", time.Minute, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(withFailure("Unreachable"), withJobFailed("x"))
		}, "DropFinalizer ArtifactLeft !", "remains in the destination: it is so"},
		{"finds another cluster's artifact", time.Minute, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(withFailure("WrongCluster"))
		}, "DropFinalizer ArtifactLeft !", "remains in the destination: it is so"},
		{"gives up without a word", time.Minute, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(withJobFailed("x"))
		}, "DropFinalizer ArtifactLeft !", "the Job failed: x"},
		{"takes too long", 15 * time.Minute, func(w *State) {
			done(w)
			w.ArtifactDeleteJob = job(unschedulable)
		}, "DropFinalizer ArtifactLeft !", "no node has room"},
		{
			"could never be tried", 15 * time.Minute, done, "DropFinalizer ArtifactLeft !",
			"the deletion timed out before its Job could be created",
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := stateAtAge(tc.age)
			w.Deleting, w.DeletionRequestedAt, w.HasFinalizer, w.ShouldDeleteArtifact, w.HasOtherCompleteBackup =
				true, epoch, true, true, true
			if tc.set != nil {
				tc.set(&w)
			}
			expect(t, w, tc.want, tc.says)
		})
	}
}

func expect(t *testing.T, w State, want, says string) {
	t.Helper()
	d := Next(w)
	if got := formatDecision(w, d); got != want || !strings.Contains(d.Message, says) {
		t.Errorf("got %q (%s), want %q that says %q", got, d.Message, want, says)
	}
	if (d.Outcome == OutcomeComplete) != (d.Manifest != nil) {
		t.Errorf("outcome %q with the manifest %v", d.Outcome, d.Manifest)
	}
}

// TestEveryBackupFinishes advances the clock on states that never change, and expects each backup to reach an
// outcome.
func TestEveryBackupFinishes(t *testing.T) {
	for name, set := range map[string]func(*State){
		"nothing runs":          func(w *State) { w.BackupJob = job(unschedulable) },
		"nothing ends":          func(w *State) { w.BackupJob = job() },
		"nothing is there":      func(w *State) { w.WaitReason = &WaitReason{Reason: "X", NeedsUserAction: true} },
		"nobody answers":        func(w *State) { w.WaitReason = &WaitReason{Reason: "X"} },
		"everything is refused": func(w *State) { w.BackupJob = job(withFailure("Unreachable")) },
	} {
		w := stateAtAge(0)
		set(&w)
		for range 10 {
			d := Next(w)
			if d.Outcome == OutcomeFailed {
				w.Outcome = OutcomeFailed
				break
			}
			if !d.RequeueAt.After(w.Now) {
				t.Fatalf("%s: %+v is not woken", name, d)
			}
			w.Now = d.RequeueAt
		}
		if w.Outcome != OutcomeFailed {
			t.Errorf("%s: there is no end", name)
		}
	}
}

func TestParseResult(t *testing.T) {
	r, err := ParseJobResult(goodResult)
	if err != nil || r.Manifest == nil {
		t.Fatal(r, err)
	}
	want := v1alpha1.BackupManifest{
		Format: 1, Revision: 7, Keys: 3, StoredBytes: 99, RaftIndex: 1<<63 - 1, Hash: 1<<32 - 1, CreatedAt: r.Manifest.CreatedAt,
	}
	if *r.Manifest != want || r.Manifest.CreatedAt.Unix() != epoch.Unix()+30 {
		t.Errorf("got %+v", *r.Manifest)
	}
	r, err = ParseJobResult(`{"ok":false,"reason":"not a word!","message":"` + strings.Repeat("ä", maxJobMessageBytes) + `"}`)
	if err != nil || r.Reason != "notaword" || len(r.Message) > maxJobMessageBytes+8 || !strings.HasSuffix(r.Message, "ä ...") {
		t.Errorf("got %+v, %v", r, err)
	}
	if r, err = ParseJobResult(`{}`); err != nil || r.Succeeded || r.Reason != "Failed" {
		t.Errorf("got %+v, %v", r, err)
	}
	for _, text := range []string{"", "killed", `{"ok":`} {
		if _, err := ParseJobResult(text); err == nil {
			t.Errorf("%q is taken for a result", text)
		}
	}
}
