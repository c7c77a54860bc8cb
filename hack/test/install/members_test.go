package install

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/rpc/metastorepb"
)

// scrapeMembers starts three members, puts and reads a key, and returns the names of all
// samples in their metrics.
func scrapeMembers(t *testing.T, engine string) []string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	endpoints := startMembers(t, engine, 3)
	client, err := clientv3.New(clientv3.Config{Endpoints: endpoints, DialTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := client.Put(ctx, "a", "b"); err != nil {
		t.Fatal(err)
	}
	if _, err := client.Get(ctx, "a"); err != nil {
		t.Fatal(err)
	}
	// Some metrics exist only if there is a keyspace.
	keyspaces := metastorepb.NewKeyspacesClient(client.ActiveConnection())
	if _, err := keyspaces.Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	// Others exist only for a replica, which cannot start until the members have agreed on their feature level.
	start := &metastorepb.ReplicaStartRequest{Keyspace: "a", Source: &metastorepb.ReplicaSource{Endpoints: endpoints}}
	for ticker := time.Tick(100 * time.Millisecond); ; <-ticker {
		if _, err := metastorepb.NewReplicasClient(client.ActiveConnection()).Start(ctx, start); err == nil {
			break
		} else if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	var out []string
	for _, endpoint := range endpoints {
		out = append(out, scrape(ctx, t, endpoint)...)
	}
	return out
}

func scrape(ctx context.Context, t *testing.T, endpoint string) []string {
	t.Helper()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, endpoint+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for name, family := range families {
		out = append(out, name)
		if len(family.Metric) > 0 && family.Metric[0].Histogram != nil {
			out = append(out, name+"_bucket", name+"_count", name+"_sum")
		}
	}
	return out
}

// startMembers runs member processes until the test ends, and prints their logs if the test fails.
func startMembers(t *testing.T, engine string, n int) (endpoints []string) {
	t.Helper()
	server := buildBinary(t, "./server/cmd/metastore")
	var peers, initial []string
	for i := range n {
		peers = append(peers, "http://"+freeport.On("127.0.0.1"))
		endpoints = append(endpoints, "http://"+freeport.On("127.0.0.1"))
		initial = append(initial, fmt.Sprintf("m%d=%s", i, peers[i]))
	}
	for i := range n {
		cmd := exec.Command(string(server), "--name", fmt.Sprintf("m%d", i), "--data-dir", t.TempDir(), "--storage-engine", engine,
			"--listen-client-urls", endpoints[i], "--advertise-client-urls", endpoints[i],
			"--listen-peer-urls", peers[i], "--initial-advertise-peer-urls", peers[i], "--initial-cluster", strings.Join(initial, ","))
		var log bytes.Buffer
		cmd.Stdout, cmd.Stderr = &log, &log
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait() // the error only reports the kill signal
			if t.Failed() {
				t.Logf("m%d ends with: %s", i, log.Bytes()[max(0, log.Len()-1000):])
			}
		})
	}
	return endpoints
}
