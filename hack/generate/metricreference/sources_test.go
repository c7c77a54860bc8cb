package metricreference

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	ctrlmetrics "sigs.k8s.io/controller-runtime/pkg/metrics"

	"metastore.io/metastore/hack/test/freeport"
	_ "metastore.io/metastore/operator/controller" // registers the operator's metrics
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/metrics"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/rpc/metastorepb"
)

type metric struct {
	kind, help string
	labels     []string
}

// metricSet holds metrics by name.
type metricSet map[string]metric

// extract removes the matching metrics from s and returns them.
func (s metricSet) extract(matches func(name string) bool) metricSet {
	out := metricSet{}
	for name, m := range s {
		if matches(name) {
			out[name] = m
			delete(s, name)
		}
	}
	return out
}

func archiverMetrics(t *testing.T) metricSet {
	return scrapeHandler(t, pitr.NewArchiver(pitr.ArchiverConfig{}).StatusHandler())
}

func operatorMetrics(t *testing.T) metricSet {
	all := scrapeHandler(t, promhttp.HandlerFor(ctrlmetrics.Registry, promhttp.HandlerOpts{}))
	all.addVectors(t, ctrlmetrics.Registry.(*prometheus.Registry))
	return all.extract(func(name string) bool { return strings.HasPrefix(name, "metastore_") })
}

// memberMetrics returns the metrics of a member, and those that it serves at the host name of a keyspace.
func memberMetrics(t *testing.T) (member, keyspace metricSet) {
	const keyspaceHost = "a.keyspaces.test"
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	address := startMember(ctx, t, "keyspaces.test")

	// Some series exist only if there is a keyspace, a replica, a key, a restricted prefix or an alarm.
	conn := dial(t, address, address)
	for _, name := range []string{"a", "replica"} {
		if _, err := metastorepb.NewKeyspacesClient(conn).Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: name}); err != nil {
			t.Fatal(err)
		}
	}
	source := &metastorepb.ReplicaSource{Endpoints: []string{address}, Keyspace: "a"}
	if _, err := metastorepb.NewReplicasClient(conn).
		Start(ctx, &metastorepb.ReplicaStartRequest{Keyspace: "replica", Source: source}); err != nil {
		t.Fatal(err)
	}
	if _, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("/prefix/key")}); err != nil {
		t.Fatal(err)
	}
	fillProtectedKeyspace(ctx, t, address)
	for _, host := range []string{keyspaceHost, address} {
		alarm := &pb.AlarmRequest{Action: pb.AlarmRequest_ACTIVATE, MemberID: 1, Alarm: pb.AlarmType_NOSPACE}
		if _, err := pb.NewMaintenanceClient(dial(t, address, host)).Alarm(ctx, alarm); err != nil {
			t.Fatal(err)
		}
	}
	for missing := scrapeTimeMetricNames(t); len(missing) > 0; time.Sleep(10 * time.Millisecond) {
		if ctx.Err() != nil {
			t.Fatalf("the member does not export %v; this test must create the state that they describe", missing)
		}
		member = scrapeMember(t, address, address)
		missing = slices.DeleteFunc(missing, func(name string) bool { _, ok := member[name]; return ok })
	}

	// A node does not expose its registry, so assemble the same one. Only its descriptors are read.
	registry := metrics.New().Registry
	if _, err := rpc.New(nil, rpc.Options{MetricsRegistry: registry, EnableLatencyHistograms: true}); err != nil {
		t.Fatal(err)
	}
	member.addVectors(t, registry)
	member.extract(regexp.MustCompile(`^(go|process|promhttp)_`).MatchString)
	return member, scrapeMember(t, address, keyspaceHost)
}

// fillProtectedKeyspace creates a keyspace, and writes to it until quota protection refuses that.
func fillProtectedKeyspace(ctx context.Context, t *testing.T, address string) {
	settings := &metastorepb.KeyspaceSettings{QuotaBytes: new(int64(1 << 20)), QuotaProtection: new(int64(1))}
	_, err := metastorepb.NewKeyspacesClient(dial(t, address, address)).
		Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: "full", Settings: settings})
	kv := pb.NewKVClient(dial(t, address, "full.keyspaces.test"))
	for i := 0; err == nil; i++ {
		_, err = kv.Put(ctx, &pb.PutRequest{Key: fmt.Append(nil, "/prefix/", i), Value: make([]byte, 4<<10)})
	}
	if !strings.Contains(err.Error(), "quota protection") {
		t.Fatal(err)
	}
}

// scrapeTimeMetricNames returns the names of the metrics that package rpc computes at scrape time. It reads them
// from the source, because their collector has no descriptors.
func scrapeTimeMetricNames(t *testing.T) (names []string) {
	files, _ := filepath.Glob(root + "server/rpc/*metrics.go") // the pattern is valid
	for _, file := range files {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range regexp.MustCompile(`newMetricDesc\("(\w+)"`).FindAllSubmatch(source, -1) {
			names = append(names, string(m[1]))
		}
	}
	if len(names) == 0 {
		t.Fatal("found no call of newMetricDesc in server/rpc")
	}
	return names
}

// startMember runs a member until the test ends, and returns its client address.
func startMember(ctx context.Context, t *testing.T, keyspaceDomain string) string {
	client, peer := []url.URL{{Scheme: "http", Host: freeport.On("127.0.0.1")}}, []url.URL{{Scheme: "http", Host: freeport.On("127.0.0.1")}}
	c := config.Default()
	c.DataDir, c.KeyspaceDomain, c.Logger = t.TempDir(), keyspaceDomain, slog.New(slog.DiscardHandler)
	c.ListenClientURLs, c.AdvertiseClientURLs, c.ListenPeerURLs, c.AdvertisePeerURLs = client, client, peer, peer
	n, err := node.Start(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
	select {
	case <-n.Ready():
	case <-ctx.Done():
		t.Fatal("the member is not ready")
	}
	return client[0].Host
}

func dial(t *testing.T, address, host string) *grpc.ClientConn {
	conn, err := grpc.NewClient(address, grpc.WithAuthority(host), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

func scrapeMember(t *testing.T, address, host string) metricSet {
	response, err := http.DefaultClient.Do(&http.Request{URL: &url.URL{Scheme: "http", Host: address, Path: "/metrics"}, Host: host})
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	return parse(t, response.Body)
}

func scrapeHandler(t *testing.T, h http.Handler) metricSet {
	response := httptest.NewRecorder()
	h.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	return parse(t, response.Body)
}

func parse(t *testing.T, r io.Reader) metricSet {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(r)
	if err != nil {
		t.Fatal(err)
	}
	out := metricSet{}
	for name, f := range families {
		m := metric{kind: strings.ToLower(f.GetType().String()), help: f.GetHelp()}
		for _, l := range f.Metric[0].Label {
			m.labels = append(m.labels, l.GetName())
		}
		out[name] = m
	}
	return out
}

// descriptorText matches the result of Desc.String, which is the only way to read a descriptor.
var descriptorText = regexp.MustCompile(`^Desc\{fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*"),.* variableLabels: \{(.*)\}\}$`)

// addVectors adds the registry's metric vectors, which a scrape omits while they have no samples.
func (s metricSet) addVectors(t *testing.T, r *prometheus.Registry) {
	ch := make(chan *prometheus.Desc)
	go func() {
		r.Describe(ch)
		close(ch)
	}()
	var descriptors []*prometheus.Desc
	for d := range ch {
		descriptors = append(descriptors, d)
	}
	for _, d := range descriptors {
		kind := vectorKind(r, d)
		if kind == "" {
			continue
		}
		m := descriptorText.FindStringSubmatch(d.String())
		if m == nil {
			t.Fatalf("cannot parse %s", d)
		}
		help, _ := strconv.Unquote(m[2]) // Desc.String quotes it with %q
		s[m[1]] = metric{kind: kind, help: help, labels: strings.Split(m[3], ",")}
	}
}

// vectorKind returns the type of the vector that d describes, or "" if d does not describe a vector. A descriptor
// has no type, but registering it a second time fails with an error that holds the original collector.
func vectorKind(r *prometheus.Registry, d *prometheus.Desc) string {
	var duplicate prometheus.AlreadyRegisteredError
	if !errors.As(r.Register(descriptorOnly{d}), &duplicate) {
		return ""
	}
	c := duplicate.ExistingCollector
	if wrapper, ok := c.(interface{ Unwrap() prometheus.Collector }); ok {
		c = wrapper.Unwrap()
	}
	switch c.(type) {
	case *prometheus.CounterVec:
		return "counter"
	case *prometheus.GaugeVec:
		return "gauge"
	case *prometheus.HistogramVec:
		return "histogram"
	case *prometheus.SummaryVec:
		return "summary"
	}
	return ""
}

// descriptorOnly is a collector with one descriptor and no samples.
type descriptorOnly struct{ desc *prometheus.Desc }

func (c descriptorOnly) Describe(ch chan<- *prometheus.Desc) { ch <- c.desc }
func (c descriptorOnly) Collect(chan<- prometheus.Metric)    {}
