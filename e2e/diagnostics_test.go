package e2e

import (
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	. "github.com/onsi/ginkgo/v2"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// collectOnFailure saves diagnostics if the spec has failed: the namespace's objects, events and logs, and
// the operator's log.
func (e *environment) collectOnFailure(ctx context.Context, namespace string) {
	if !CurrentSpecReport().Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	name := regexp.MustCompile(`[^a-zA-Z0-9]+`).ReplaceAllString(CurrentSpecReport().FullText(), "-")
	dir := filepath.Join(e.logDir, strings.Trim(name, "-"))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		GinkgoWriter.Printf("cannot save logs: %v\n", err)
		return
	}
	e.saveOutput(ctx, dir, "objects.txt", "-n", namespace, "get",
		"metastoreclusters,metastorebackups,metastorebackupschedules,metastorekeyspaces,all,pvc,configmaps,pdb,endpointslices",
		"-o", "wide")
	e.saveOutput(ctx, dir, "nodes.txt", "get", "nodes", "-o", "wide")
	e.saveOutput(ctx, dir, "clusters.yaml", "-n", namespace, "get", "metastoreclusters", "-o", "yaml")
	e.saveOutput(ctx, dir, "describe.txt", "-n", namespace, "describe",
		"metastoreclusters,metastorebackups,metastorebackupschedules,metastorerestores,metastorekeyspaces,statefulsets,jobs,pods,pvc")
	e.saveOutput(ctx, dir, "events.txt", "-n", namespace, "get", "events", "--sort-by=.lastTimestamp")
	e.saveOutput(ctx, dir, "operator.log", "-n", e.operator.Namespace, "logs", "deployment/"+e.operator.Name, "--timestamps")
	var pods corev1.PodList
	if err := e.client.List(ctx, &pods, client.InNamespace(namespace)); err != nil {
		GinkgoWriter.Printf("cannot save pod logs: %v\n", err)
	}
	for _, pod := range pods.Items {
		e.saveOutput(ctx, dir, pod.Name+".log", "-n", namespace, "logs", pod.Name, "--all-containers", "--timestamps")
		e.saveOutput(ctx, dir, pod.Name+"-previous.log", "-n", namespace, "logs", pod.Name, "--all-containers",
			"--timestamps", "--previous")
	}
	GinkgoWriter.Printf("saved objects, events and logs in %s\n", dir)
}

// saveOutput writes the output of kubectl, or its error, to a file.
func (e *environment) saveOutput(ctx context.Context, dir, file string, args ...string) {
	out, err := e.runKubectl(ctx, "", append([]string{"--request-timeout=10s"}, args...)...)
	if err != nil {
		out = err.Error()
	}
	if err := os.WriteFile(filepath.Join(dir, file), []byte(out), 0o644); err != nil {
		GinkgoWriter.Printf("cannot save %s: %v\n", file, err)
	}
}
