package controllertest

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	. "github.com/onsi/gomega"
	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// fakeArtifact describes the artifact that a restore reads, and the faults to inject.
type fakeArtifact struct {
	// failureReasons maps a subcommand to the reason for which it fails.
	failureReasons map[string]string
	// hang names a subcommand that never exits.
	hang string
	// broken makes the restored member fail to start.
	broken bool
	// undoMessage is the message that the undo subcommand reports when it keeps the restored data.
	undoMessage string
	// password is the root password in the artifact, if authentication is enabled there.
	password string
	// encryption is the encryption in the artifact's manifest.
	encryption string
	// restoredTime is the time that the restore subcommand reports; empty means artifactTime.
	restoredTime string
	// pinnable is true if the fake server image accepts a target time together with a target revision.
	pinnable bool
}

// artifactRevision is the revision of every artifact of the suite.
const artifactRevision = 5

// membersKeyspaceRevision is the highest revision that members report to a restore if their cluster has keyspaces.
const membersKeyspaceRevision = 3_000_000_000

// artifactTime is the time to which every fake change archive resolves a recovery target.
const artifactTime = "2026-03-01T13:01:59.25Z"

// useArtifact makes the fixture's restore Jobs read the given artifact. The Jobs change the fake members as
// the real command would change a volume.
func (f *fixture) useArtifact(a fakeArtifact) {
	f.kubelet.setJobCommand(func(args []string) (string, int32, bool) {
		verb := args[1]
		f.kubelet.mu.Lock()
		f.jobArgs = append(f.jobArgs, args)
		f.kubelet.mu.Unlock()
		if verb == a.hang {
			return "", 0, false
		}
		result := map[string]any{"ok": true}
		if reason := a.failureReasons[verb]; reason != "" {
			result = map[string]any{"ok": false, "reason": reason, "message": "the artifact says so"}
		} else {
			f.runRestoreSubcommand(verb, args, a, result)
		}
		text, err := json.Marshal(result)
		if err != nil {
			return err.Error(), 1, true
		}
		if result["ok"] != true {
			return string(text), 1, true
		}
		return string(text), 0, true
	})
}

func (f *fixture) runRestoreSubcommand(verb string, args []string, a fakeArtifact, result map[string]any) {
	pvc, set := f.pvcs()["data-x-0"], parseFlags(args)
	volume := string(pvc.UID)
	if set["until"] != "" || set["until-revision"] != "" {
		result["until"] = map[string]any{"time": artifactTime, "keyspace": "default", "revision": artifactRevision, "pinnable": a.pinnable}
	}
	switch verb {
	case "verify":
		result["manifest"] = map[string]any{
			"format": 1, "createdAt": metav1.Now(), "clusterID": "c1", "revision": artifactRevision, "encryption": a.encryption,
		}
	case "restore":
		bump, _ := strconv.ParseInt(set["bump-revision"], 10, 64) // the bump is 0 if the flag is absent
		f.fake.RestoreVolume(volume, set["name"], set["initial-advertise-peer-urls"], set["initial-cluster-token"],
			uint64(artifactRevision+bump))
		if a.broken {
			f.fake.WipeVolume(volume)
		}
		f.fake.SetAuth(a.password != "", a.password)
		result["revision"] = artifactRevision + bump
		if a.restoredTime != "" {
			result["until"] = map[string]any{"time": a.restoredTime}
		}
	case "undo":
		f.fake.UndoRestore(volume)
		result["message"] = a.undoMessage
	case "finish":
		f.fake.FinishRestore(volume)
	}
}

// lastJobArgs returns the arguments of the last Job that ran the given subcommand.
func (f *fixture) lastJobArgs(verb string) []string {
	f.kubelet.mu.Lock()
	defer f.kubelet.mu.Unlock()
	for _, args := range slices.Backward(f.jobArgs) {
		if args[1] == verb {
			return args
		}
	}
	return nil
}

func parseFlags(args []string) map[string]string {
	out := map[string]string{}
	for _, a := range args {
		k, v, _ := strings.Cut(strings.TrimPrefix(a, "--"), "=")
		out[k] = v
	}
	return out
}

// jobs returns the namespace's Jobs by name.
func (f *fixture) jobs() map[string]batchv1.Job {
	list := &batchv1.JobList{}
	Expect(kube.List(f.ctx, list, client.InNamespace(f.namespace))).To(Succeed())
	out := map[string]batchv1.Job{}
	for _, j := range list.Items {
		out[j.Name] = j
	}
	return out
}
