package bundle

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
)

func TestScrub(t *testing.T) {
	for text, want := range map[string]string{
		`Range key:"a" range_end:"b"`:                      `Range key:REMOVED range_end:REMOVED`,
		`key "a\"b\\" is attached to lease 7`:              `key REMOVED is attached to lease 7`,
		`attach "a" to checked lease 7`:                    `attach REMOVED to checked lease 7`,
		`the prefix "/a/" has grown`:                       `the prefix REMOVED has grown`,
		`{"prefix":"/a/","keys":[{"key":"a\"b"}]}`:         `{"prefix":"REMOVED","keys":[{"key":"REMOVED"}]}`,
		`{"details":{"name":"/lock"},"name":"a"}`:          `{"details":{"name":"REMOVED"},"name":"a"}`,
		`growth under "a", "b" and others`:                 `growth under REMOVED and others`,
		`keyspace "api-key": key "a" is lost`:              `keyspace "api-key": key REMOVED is lost`,
		`key "cut off`:                                     `key REMOVED`,
		`failed: "key \"a\": no lease"`:                    `failed: "key REMOVED`,
		`keyspace "blue" is full`:                          `keyspace "blue" is full`,
		`12:00 {"error":"key \"a\": no","cert-key":"f"}`:   `12:00 {"error":"key REMOVED: no","cert-key":"f"}`,
		`key "a" {"b":1}`:                                  `key REMOVED {"b":1}`,
		`{"msg":"cut","request content":"Put key:\"a\" ra`: `{"msg":"cut","request content":"Put key:REMOVED`,
	} {
		if got := scrubStoreKeysByLine(text + "\nnext"); got != want+"\nnext" {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestMetricsLoseTheirPrefixSeries(t *testing.T) {
	const kept = "a{keyspace=\"k\"} 1\n"
	if got := dropPrefixSeries([]byte("b{keyspace=\"k\",prefix=\"/p/\"} 2\n" + kept)); string(got) != kept {
		t.Errorf("got %q", got)
	}
}

// FuzzScrub checks that no part of a key survives scrubbing, whatever bytes it contains.
func FuzzScrub(f *testing.F) {
	for _, key := range []string{"", `"`, `\`, `\"`, `key "`, "\xff\n", `{"a":1}`} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, key string) {
		text := fmt.Sprintf("read key %q: failed", "secret"+key+"secret")
		line, _ := json.Marshal(map[string]string{"error": text})
		for _, form := range []string{text, string(line), fmt.Sprintf("%q", text), string(line[:len(line)-1])} {
			if got := scrubStoreKeysByLine(form); strings.Contains(got, "secret") {
				t.Errorf("%s gives %s", form, got)
			}
		}
	})
}

func TestRedact(t *testing.T) {
	var object map[string]any
	err := yaml.Unmarshal([]byte(`
metadata:
  managedFields: [{manager: secret}]
  annotations:
    metastore.io/config-hash: kept-1
    kubectl.kubernetes.io/last-applied-configuration: secret
    kubernetes.io/change-cause: secret
    volume.beta.kubernetes.io/mount-options: password=secret
spec:
  template:
    metadata:
      annotations: {agent.example.org/kept-2: secret}
    spec:
      initContainers: [{name: kept-3, command: [secret]}]
      containers:
      - name: metastore
        command: [kept-4]
        env:
        - {name: GOMEMLIMIT, value: kept-5}
        - {name: kept-6, value: secret}
        - {name: AWS_SECRET_ACCESS_KEY, valueFrom: {configMapKeyRef: {name: kept-7}}}
        livenessProbe: {exec: {command: [secret]}, httpGet: {httpHeaders: [{name: Authorization, value: secret}]}}
      - {name: agent, image: kept-8, args: [secret], env: [{name: GOGC, value: secret}]}
      volumes: [{name: a, csi: {driver: kept-9, volumeAttributes: {token: secret}}}]
  mountOptions: [password=secret]
parameters: {password: secret}
status:
  conditions: [{message: 'kept-10: key "secret" is wrong'}]
  containerStatuses:
  - {name: metastore, state: {terminated: {message: '{"message":"kept-11: key \"secret\""}'}}}
  - {name: agent, state: {terminated: {message: secret}}}
`), &object)
	if err != nil {
		t.Fatal(err)
	}
	got, err := yaml.Marshal(redactValue("", object))
	if err != nil || strings.Contains(string(got), "secret") || strings.Count(string(got), "kept-") != 11 {
		t.Errorf("got error %v, and\n%s", err, got)
	}
}

func TestRedactServerConfig(t *testing.T) {
	var object map[string]any
	err := yaml.Unmarshal([]byte(`
metadata: {annotations: {metastore.io/server-config: secret}}
data: {x-0.1.yaml: "name: kept-1\n# spec.server.config\ntypo: secret\n"}
spec:
  server: {config: {log-level: kept-2, discovery-password: secret, kept-3: secret}}
  containers:
  - {name: metastore, command: [/metastore, --config-file=kept-4], args: [--typo=secret]}
  - {name: metastore, command: [/metastore], args: [kept-5]}
`), &object)
	if err != nil {
		t.Fatal(err)
	}
	got, err := yaml.Marshal(redactValue("", object))
	if err != nil || strings.Contains(string(got), "secret") || strings.Count(string(got), "kept-") != 5 {
		t.Errorf("got error %v, and\n%s", err, got)
	}
}

func TestRedactEvent(t *testing.T) {
	for _, c := range []struct{ message, fieldPath, want string }{
		{"Readiness probe failed: 503", "spec.containers{metastore}", "Readiness probe failed: 503"},
		{"Readiness probe failed: secret", "spec.containers{agent}", redactedPlaceholder},
		{
			"mount failed\nMounting arguments: -t cifs -o password=secret\nOutput: secret", "",
			"mount failed\nMounting arguments: " + redactedPlaceholder,
		},
	} {
		if got := redactEventMessage(c.message, c.fieldPath); got != c.want {
			t.Errorf("%q: got %q, want %q", c.message, got, c.want)
		}
	}
}

func TestUnrelatedEventsAreExcluded(t *testing.T) {
	c := &Collector{
		ObservedCluster: &advice.ObservedCluster{
			Cluster: &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: "a", Name: "store"}},
		},
		addedObjects: map[string]bool{"MetaStoreCluster/a/store": true, "MetaStoreRestore/a/back": true},
	}
	for object, want := range map[string]bool{
		"MetaStoreCluster a store": true, "Pod a store-4": true, "PersistentVolumeClaim a data-store-4": true,
		"Pod a back-verify-x2x4z": true,
		"Pod b store-4":           false, "Pod a store-frontend-x2x4z": false, "Secret a back-password": false,
	} {
		if o := strings.Fields(object); c.isRelatedToBundledObject(o[0], o[1], o[2]) != want {
			t.Errorf("%s: want related to be %v", object, want)
		}
	}
}

func TestPodAdditionsOfAClusterAreRedacted(t *testing.T) {
	pod := map[string]any{
		"env":      []any{map[string]any{"name": "TOKEN", "value": "hunter2"}},
		"sidecars": []any{map[string]any{"name": "shipper", "args": []any{"--password=hunter2"}}},
	}
	if got := fmt.Sprint(redactValue("spec", pod)); strings.Contains(got, "hunter2") || !strings.Contains(got, "shipper") {
		t.Errorf("the bundle has %s", got)
	}
}
