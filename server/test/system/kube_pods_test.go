package system

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/encoding/protowire"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/system/member"
)

var kubePods = flag.Int("kube.pods", 11_000, "number of pods on which kube-apiserver starts")

const (
	// Every podSampleInterval-th pod is updated during the test, and looked up in the watch cache.
	podSampleInterval   = 100
	podUpdatesPerSecond = 200
)

// A kube-apiserver that starts on many pods in a member with 1 GiB fills its watch cache while the pods are
// being updated, and keeps the cache current.
func TestKubeAPIServerStartsOnManyPods(t *testing.T) {
	t.Parallel()
	binary, engine := kubeAPIServerBinary(t), member.StorageEngines()[0]
	if engine != config.EngineRocksDB {
		t.Skip("the memory engine needs more than 1 GiB for many pods")
	}
	// These are the settings that the operator derives from a memory limit of 1Gi.
	m := member.NewCluster(t, engine, 1, "--quota-backend-bytes=17179869184", "--rocksdb-block-cache-bytes=268435456",
		"--rocksdb-write-buffer-bytes=33554432", "--rocksdb-max-write-buffer-number=4")[0]
	m.Env = append(m.Env, "GOMEMLIMIT=486MiB")
	m.Start()
	m.WaitServing()
	pods := &podWriter{client: member.Connect(t, m), revisions: map[string]int64{}}
	pods.create(t)

	for _, tc := range []struct {
		name        string
		flags       []string
		wantsStream bool
	}{
		{"pages", []string{"--feature-gates=EtcdRangeStream=false"}, false}, // as in Kubernetes 1.36 and earlier
		{"default", nil, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			stop := pods.startUpdates(t)
			defer stop()
			began := time.Now()
			s := startKubeAPIServer(t, binary, m.ClientURL(), tc.flags...)
			waitUntilCached := func() {
				want := pods.sampledRevisions()
				member.Eventually(t, 10*time.Minute, func() error { // long enough for a busy machine
					failIfExited(t, s.exited)
					return s.checkCachedPods(want)
				})
			}
			waitUntilCached()
			t.Logf("ready with %d pods after %s", *kubePods, time.Since(began).Round(time.Millisecond))
			waitUntilCached() // The cache has the updates that were written during the list.
			stop()
			waitUntilCached()
			if streamed := hasServedRangeStream(t, m); streamed != tc.wantsStream {
				t.Errorf("RangeStream was used: %t, want %t", streamed, tc.wantsStream)
			}
		})
	}
	peak := procStatusBytes(t, m, "VmHWM")
	t.Logf("peak RSS of the member: %d MiB", peak>>20)
	if peak > 1<<30 && !builtWithRaceDetector() {
		t.Error("the member exceeded 1 GiB")
	}
}

func hasServedRangeStream(t *testing.T, m *member.Member) bool {
	t.Helper()
	for line := range strings.Lines(member.HTTPGet(t, m.ClientURL()+"/metrics")) {
		if strings.HasPrefix(line, `grpc_server_started_total{grpc_method="RangeStream"`) {
			return !strings.HasSuffix(line, " 0\n")
		}
	}
	return false
}

// checkCachedPods returns an error unless the API server is ready, and its watch cache has each sampled pod at
// the given revision or a later one.
func (s *kubeAPIServer) checkCachedPods(want map[string]int64) error {
	if _, err := s.call(http.MethodGet, "/readyz", nil); err != nil {
		return err
	}
	// A list with a selector and resourceVersion=0 is never passed on to the store. It fails until the cache is
	// filled.
	body, err := s.call(http.MethodGet, "/api/v1/pods?resourceVersion=0&labelSelector=sampled%3Dtrue", nil)
	if err != nil {
		return err
	}
	var list struct {
		Items []struct {
			Metadata struct{ Name, ResourceVersion string }
		}
	}
	if err := json.Unmarshal(body, &list); err != nil {
		return err
	}
	if len(list.Items) != len(want) {
		return fmt.Errorf("the cache has %d sampled pods, want %d", len(list.Items), len(want))
	}
	for _, pod := range list.Items {
		if rev, err := strconv.ParseInt(pod.Metadata.ResourceVersion, 10, 64); err != nil || rev < want[pod.Metadata.Name] {
			return fmt.Errorf("the cache has %+v, want revision %d", pod.Metadata, want[pod.Metadata.Name])
		}
	}
	return nil
}

// podWriter writes pods directly to the store.
type podWriter struct {
	client *clientv3.Client

	mu sync.Mutex
	// revisions holds the last acknowledged revision of each sampled pod, by name.
	revisions map[string]int64
}

// create writes all pods, in random order as in a real cluster.
func (w *podWriter) create(t *testing.T) {
	t.Helper()
	const writers = 32
	order := rand.New(rand.NewPCG(1, 1)).Perm(*kubePods)
	var wg sync.WaitGroup
	for part := range slices.Chunk(order, len(order)/writers+1) {
		wg.Go(func() {
			for _, i := range part {
				if err := w.put(t.Context(), i); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	if wg.Wait(); t.Failed() {
		t.FailNow()
	}
}

// startUpdates rewrites the sampled pods until stop is called.
func (w *podWriter) startUpdates(t *testing.T) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		limit := rate.NewLimiter(podUpdatesPerSecond, 1)
		for i := 0; limit.Wait(ctx) == nil; i += podSampleInterval {
			if i >= *kubePods {
				i = 0
			}
			if err := w.put(t.Context(), i); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() { cancel(); wg.Wait() }
}

func (w *podWriter) put(ctx context.Context, i int) error {
	name := fmt.Sprintf("pod-%07d", i)
	r, err := w.client.Put(ctx, "/registry/pods/default/"+name, encodePod(name, i))
	if err != nil {
		return fmt.Errorf("put %s: %w", name, err)
	}
	if i%podSampleInterval == 0 {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.revisions[name] = r.Header.Revision
	}
	return nil
}

func (w *podWriter) sampledRevisions() map[string]int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.revisions)
}

// encodePod returns the i-th pod as kube-apiserver stores it: a magic number, and a runtime.Unknown that wraps
// the pod's protobuf encoding. The field numbers are those of k8s.io/api/core/v1/generated.proto, which the
// server's tests may not import. Most pods have 5 to 8 KB and every 15th has 20 KB, for an average of 7.4 KB.
func encodePod(name string, i int) string {
	field := func(number protowire.Number, parts ...string) string {
		return string(protowire.AppendString(protowire.AppendTag(nil, number, protowire.BytesType), strings.Join(parts, "")))
	}
	pair := func(number protowire.Number, first, second string) string {
		return field(number, field(1, first), field(2, second))
	}
	random := rand.New(rand.NewPCG(uint64(i), 0))
	sizeBytes := 5000 + random.IntN(3000)
	if i%15 == 0 {
		sizeBytes = 20_000
	}
	const otherFieldsBytes = 250
	var env strings.Builder
	for n := 0; env.Len() < sizeBytes-otherFieldsBytes; n++ {
		env.WriteString(pair(7, fmt.Sprint("SERVICE_ENDPOINT_", n),
			fmt.Sprintf("https://%016x.default.svc.cluster.local:8443/%016x", random.Uint64(), random.Uint64())))
	}
	metadata := field(1, field(1, name), field(3, "default"), field(5, fmt.Sprintf("00000000-0000-4000-8000-%012x", i)),
		pair(11, "sampled", strconv.FormatBool(i%podSampleInterval == 0)))
	container := field(2, field(1, "app"), field(2, "registry.test/app:1"), env.String())
	spec := field(2, container, field(10, fmt.Sprint("node-", i/30)))
	status := field(3, field(1, "Running"))
	return "k8s\x00" + pair(1, "v1", "Pod") + field(2, metadata, spec, status)
}
