package sanitize_test

import (
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/rest"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/sanitize"
)

// keyspace returns the JSON of a MetaStoreKeyspace, as an API server with an older, less strict CRD may have
// stored it.
func keyspace(name, spec, status string) string {
	return fmt.Sprintf(
		`{"apiVersion":"metastore.io/v1alpha1","kind":"MetaStoreKeyspace","metadata":{"name":%q,"namespace":"a"},"spec":{%s},"status":{%s}}`,
		name,
		spec,
		status,
	)
}

func withCPU(value string) string {
	return `"deletionBackup":{"resources":{"requests":{"memory":"1Gi","cpu":` + value + `}}},"watchers":9007199254740993`
}

func clientOf(t *testing.T, handler http.HandlerFunc) client.WithWatch {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		handler(w, r)
	}))
	t.Cleanup(server.Close)
	scheme, mapper := runtime.NewScheme(), meta.NewDefaultRESTMapper(nil)
	if err := v1alpha1.AddToScheme(scheme); err != nil {
		t.Fatal(err)
	}
	mapper.Add(v1alpha1.GroupVersion.WithKind("MetaStoreKeyspace"), meta.RESTScopeNamespace)
	c, err := client.NewWithWatch(sanitize.WrapRESTConfig(&rest.Config{Host: server.URL}), client.Options{Scheme: scheme, Mapper: mapper})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// listWith serves a list with two valid MetaStoreKeyspaces around one with the given spec and status, and
// returns that one as the client decodes it.
func listWith(t *testing.T, spec, status string) *v1alpha1.MetaStoreKeyspace {
	t.Helper()
	valid := keyspace("valid", `"quota":"1Gi"`, "")
	c := clientOf(t, func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w,
			`{"apiVersion":"metastore.io/v1alpha1","kind":"MetaStoreKeyspaceList","metadata":{"resourceVersion":"7"},"items":[%s,%s,%s]}`,
			valid, keyspace("odd", spec, status), valid)
	})
	list := &v1alpha1.MetaStoreKeyspaceList{}
	if err := c.List(t.Context(), list); err != nil {
		t.Fatal(err)
	}
	if len(list.Items) != 3 || list.ResourceVersion != "7" || list.Items[2].Spec.Quota.Value() != 1<<30 ||
		sanitize.InvalidValuesError(&list.Items[2]) != nil {
		t.Fatalf("the rest of the list has changed: %+v", list)
	}
	return &list.Items[1]
}

func TestInvalidValuesAreRemovedAndReported(t *testing.T) {
	for _, value := range []string{"1e0.5", "1e-999999999", "1e999999999", "1.0000000000000000001e999999999", strings.Repeat("9", 1<<20)} {
		k := listWith(t, withCPU(`"`+value+`"`), "")
		requests := k.Spec.DeletionBackup.Resources.Requests
		if len(requests) != 1 || requests.Memory().Value() != 1<<30 || *k.Spec.Watchers != 9007199254740993 {
			t.Errorf("%.40s: requests are %v and watchers %d; want only the CPU removed", value, requests, *k.Spec.Watchers)
		}
		want := fmt.Sprintf("spec.deletionBackup.resources.requests.cpu is %.40q, but must be a quantity such as 500m or 2Gi", value)
		if err := sanitize.InvalidValuesError(k); err == nil || err.Error() != want {
			t.Errorf("Err = %v, want %s", err, want)
		}
	}
}

func TestQuantitiesAreCapped(t *testing.T) {
	for value, want := range map[string]int64{
		`"10000000000G"`: math.MaxInt64, `"1e999"`: math.MaxInt64, `"100Ei"`: math.MaxInt64, `"9223372036854775808"`: math.MaxInt64,
		`"1e-999"`: 1, `"1.5Gi"`: 3 << 29, `"1E"`: 1e18, `"1e3"`: 1000, `1048576`: 1 << 20,
	} {
		if k := listWith(t, `"quota":`+value, ""); k.Spec.Quota.Value() != want || sanitize.InvalidValuesError(k) != nil {
			t.Errorf("quota %s is %d (%v), want %d", value, k.Spec.Quota.Value(), sanitize.InvalidValuesError(k), want)
		}
	}
}

func TestInvalidStatusValuesAreRemovedSilently(t *testing.T) {
	k := listWith(t, `"fieldOfANewerCRD":{"size":"1e0.5"}`,
		`"revision":1e19,"sizeBytes":5,"conditions":[{"type":"Ready","lastTransitionTime":"2026-01-01t00:00:00z"}]`)
	if s := k.Status; s.Revision != 0 || s.SizeBytes != 5 || len(s.Conditions) != 1 || sanitize.InvalidValuesError(k) != nil {
		t.Errorf("status is %+v and Err %v", s, sanitize.InvalidValuesError(k))
	}
}

// A list of thousands of backups is tens of megabytes large, so it must be streamed: a few copies of it would
// exceed the operator's memory limit.
func TestListsAreSanitizedOneItemAtATime(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"apiVersion":"metastore.io/v1alpha1","items":[%s,{"kind":`, keyspace("odd", `"quota":"1e999"`, ""))
	}))
	defer server.Close()
	c, err := rest.HTTPClientFor(sanitize.WrapRESTConfig(&rest.Config{Host: server.URL}))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := c.Get(server.URL + "/apis/metastore.io/v1alpha1/metastorekeyspaces")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); err == nil || !strings.Contains(string(got), `"quota":"9223372036854775807"`) {
		t.Errorf("a truncated list yields %q and %v, want its first item and an error", got, err)
	}
}

func TestFieldsAroundTheItemsAreKept(t *testing.T) {
	for items, want := range map[string]int{`null`: 0, `[]`: 0, `[ ` + keyspace("a", "", "") + ` ]`: 1} {
		c := clientOf(t, func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w,
				`{"apiVersion":"metastore.io/v1alpha1","items":%s,"kind":"MetaStoreKeyspaceList","metadata":{"continue":"next"}}`+"\n",
				items)
		})
		list := &v1alpha1.MetaStoreKeyspaceList{}
		if err := c.List(t.Context(), list); err != nil || len(list.Items) != want || list.Continue != "next" {
			t.Errorf("items %s: got %+v, %v", items, list, err)
		}
	}
}

func TestWatchEventsArriveWhileTheResponseIsOpen(t *testing.T) {
	events := make(chan string, 1)
	defer close(events)
	c := clientOf(t, func(w http.ResponseWriter, _ *http.Request) {
		w.(http.Flusher).Flush()
		for object := range events {
			_, _ = io.WriteString(w, `{"type":"ADDED","object":`+object+"}\n")
			w.(http.Flusher).Flush()
		}
	})
	watch, err := c.Watch(t.Context(), &v1alpha1.MetaStoreKeyspaceList{})
	if err != nil {
		t.Fatal(err)
	}
	defer watch.Stop()
	for _, cpu := range []string{`"1"`, `"1e0.5"`, `"2"`} {
		events <- keyspace("blue", withCPU(cpu), "")
		event := <-watch.ResultChan()
		k, ok := event.Object.(*v1alpha1.MetaStoreKeyspace)
		if !ok || (sanitize.InvalidValuesError(k) != nil) != (cpu == `"1e0.5"`) {
			t.Fatalf("cpu %s: got the event %+v", cpu, event)
		}
	}
}
