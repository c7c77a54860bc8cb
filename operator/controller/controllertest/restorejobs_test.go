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
type artifact struct {
	// failureReasons maps a subcommand to the reason for which it fails.
	refuse map[string]string
	// hang names a subcommand that never exits.
	hang string
	// broken makes the restored member fail to start.
	broken bool
	// undoMessage is the message of the undo subcommand when it keeps the restored data.
	kept string
	// password is the root password in the artifact, if authentication is enabled there.
	password string
	// encryption is the encryption in the artifact's manifest.
	encryption string
	// restoredTime is the time that the restore subcommand reports; empty means artifactTime.
	filled string
	// pinnable is true if the image accepts a target time together with a revision.
	pinnable bool
}

// artifactRevision is the revision of every artifact of the suite.
const artifactRevision = 5

// membersKeyspaceRevision is the highest revision that members report to a restore if their cluster has keyspaces.
const membersKeyspaceRevision = 3_000_000_000

// artifactTime is the time to which every fake change archive resolves a recovery target.
const artifactMoment = "2026-03-01T13:01:59.25Z"

// useArtifact makes the fixture's restore Jobs read the given artifact. The Jobs change the fake members as
// the real command would change a volume.
func (f *fixture) reads(a artifact) {
	f.kubelet.runs(func(args []string) (string, int32, bool) {
		verb := args[1]
		f.kubelet.mu.Lock()
		f.ran = append(f.ran, args)
		f.kubelet.mu.Unlock()
		if verb == a.hang {
			return "", 0, false
		}
		word := map[string]any{"ok": true}
		if reason := a.refuse[verb]; reason != "" {
			word = map[string]any{"ok": false, "reason": reason, "message": "the artifact says so"}
		} else {
			f.do(verb, args, a, word)
		}
		text, err := json.Marshal(word)
		if err != nil {
			return err.Error(), 1, true
		}
		if word["ok"] != true {
			return string(text), 1, true
		}
		return string(text), 0, true
	})
}

func (f *fixture) do(verb string, args []string, a artifact, word map[string]any) {
	claim, set := f.claims()["data-x-0"], flagsOf(args)
	volume := string(claim.UID)
	if set["until"] != "" || set["until-revision"] != "" {
		word["until"] = map[string]any{"time": artifactMoment, "keyspace": "default", "revision": artifactRevision, "pinnable": a.pinnable}
	}
	switch verb {
	case "verify":
		word["manifest"] = map[string]any{"format": 1, "createdAt": metav1.Now(), "clusterID": "c1", "revision": artifactRevision, "encryption": a.encryption}
	case "restore":
		bump, _ := strconv.ParseInt(set["bump-revision"], 10, 64) // 0 if absent
		f.fake.Restore(volume, set["name"], set["initial-advertise-peer-urls"], set["initial-cluster-token"], uint64(artifactRevision+bump))
		if a.broken {
			f.fake.Wipe(volume)
		}
		f.fake.SetUsers(a.password != "", a.password)
		word["revision"] = artifactRevision + bump
		if a.filled != "" {
			word["until"] = map[string]any{"time": a.filled}
		}
	case "undo":
		f.fake.Undo(volume)
		word["message"] = a.kept
	case "finish":
		f.fake.Finish(volume)
	}
}

// lastJobArgs returns the arguments of the last Job that ran the given subcommand.
func (f *fixture) asked(verb string) []string {
	f.kubelet.mu.Lock()
	defer f.kubelet.mu.Unlock()
	for _, args := range slices.Backward(f.ran) {
		if args[1] == verb {
			return args
		}
	}
	return nil
}

func flagsOf(args []string) map[string]string {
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
