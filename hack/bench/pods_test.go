package main

import (
	"bytes"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/hack/test/prereq"
)

func TestSoakPodsWorkload(t *testing.T) {
	prereq.Soak(t)
	binary := filepath.Join(t.TempDir(), "metastore")
	// Unlike `go build`, `go run` caches the linked binary. With -exec, it copies the binary instead of running it.
	if out, err := exec.Command("go", "run", "-tags", "netgo,osusergo", "-exec", "cp", "../../server/cmd/metastore",
		binary).CombinedOutput(); err != nil {
		t.Fatalf("build the server: %v\n%s", err, out)
	}
	s := settings{MetaStore: binary, Engines: []string{"memory"}, Pods: 600, TLS: true, diskDir: t.TempDir()}
	r, err := s.measure(t.Context(), s.servers(podsWorkload)[0], comparison{Disk: diskReal, Members: 1, Workload: podsWorkload})
	if err != nil {
		t.Fatal(err)
	}
	if r.Total.Operations != 1200 || r.Server.RSSPeakBytes == 0 || r.DataBytes == 0 {
		t.Errorf("got %+v", r)
	}
	for _, f := range r.Figures {
		if f.Value <= 0 {
			t.Errorf("%s: got %v", f.Name, f.Value)
		}
	}
}

func TestSkippedPhasesDoNotRun(t *testing.T) {
	p := &podsRun{apiServer: &apiServer{}, cluster: &cluster{settings: &settings{Skip: optionalPhases}}}
	var names, run []string
	for _, phase := range p.phases() {
		if names = append(names, phase.name); phase.do != nil {
			run = append(run, phase.name)
		}
	}
	if run[len(run)-1] != "churn" {
		t.Errorf("these phases run: %q", run)
	}
	for _, last := range lastPhases {
		if !slices.Contains(names, last) {
			t.Errorf("there is no phase %q", last)
		}
	}
}

func TestPodSizesAndKeyOrder(t *testing.T) {
	const pods = 20_000
	sum := 0
	for i := range pods {
		size := podBytes(i)
		if sum += size; size < minPodBytes || size > maxPodBytes || podName(i) >= podName(i+1) {
			t.Fatalf("%s has %d bytes and precedes %s", podName(i), size, podName(i+1))
		}
	}
	if mean := sum / pods; mean < 7300 || mean > 7500 {
		t.Errorf("the mean size is %d", mean)
	}
}

func TestIncorrectPodsAreRejected(t *testing.T) {
	c := compressibleCorpus()
	pods := []object{{5, 1}, {7, 2}}
	kv := func(i int, o object) *mvccpb.KeyValue {
		return &mvccpb.KeyValue{Key: []byte(podPrefix + podName(i)), ModRevision: o.modRevision, Value: c.value(o, i, podBytes(i))}
	}
	for name, kvs := range map[string][]*mvccpb.KeyValue{
		"correct":        {kv(0, pods[0]), kv(1, pods[1])},
		"out of order":   {kv(1, pods[1]), kv(0, pods[0])},
		"extra key":      {kv(0, pods[0]), kv(1, pods[1]), kv(2, pods[1])},
		"wrong revision": {kv(0, object{6, 1})},
		"wrong value":    {kv(0, object{5, 2})},
	} {
		if err := c.verifyPods(pods, 0, kvs); (err == nil) != (name == "correct") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func TestRefusalIsNotPrintedAsATime(t *testing.T) {
	run := func(seconds float64, refused ...string) report {
		return report{Figures: []figure{{"page", seconds, "s"}, {"list", seconds, "s"}}, Refused: refused}
	}
	r := results{Comparisons: []comparison{{Workload: podsWorkload, Servers: []serverResults{
		{Name: "etcd", Runs: []report{run(4)}}, {Name: "metastore", Runs: []report{run(1), run(1, "page")}},
	}}}}
	var out bytes.Buffer
	if err := r.print(&out); err != nil {
		t.Fatal(err)
	}
	if want := "page 4 s refused list 4 s 1 s (0.25)"; !strings.HasSuffix(strings.Join(strings.Fields(out.String()), " "), want) {
		t.Errorf("want %q in\n%s", want, &out)
	}
}
