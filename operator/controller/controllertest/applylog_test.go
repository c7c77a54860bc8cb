package controllertest

import (
	"bytes"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	. "github.com/onsi/ginkgo/v2"
	"k8s.io/client-go/rest"
)

// applyLog keeps what the operator has applied last to each object, and how often it
// has written it, by kind and name.
type applyLog struct {
	mu      sync.Mutex
	applied map[string][]byte
	writes  map[string]int
	// repeats are the writes that changed nothing. The operator makes them while its cache is behind.
	repeats  map[string]int
	versions map[string]string
	looked   int
}

// startLogged starts an operator whose writes are kept.
func (f *fixture) startLogged() *applyLog {
	GinkgoHelper()
	l := &applyLog{applied: map[string][]byte{}, writes: map[string]int{}, repeats: map[string]int{}, versions: map[string]string{}}
	config := rest.CopyConfig(shipped)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return l.before(next) })
	mgr := newManager(config, f.namespace)
	r := f.reconciler(mgr.GetClient(), mgr.GetAPIReader(), f.fake)
	r.Now = func() time.Time {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.looked++
		return time.Now()
	}
	f.run(mgr, r)
	return l
}

func (l *applyLog) before(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		kind, name := path.Base(path.Dir(r.URL.Path)), path.Base(r.URL.Path)
		if r.Method == http.MethodGet || !slices.Contains([]string{"statefulsets", "services", "configmaps", "poddisruptionbudgets", "networkpolicies", "secrets"}, kind) {
			return next.RoundTrip(r)
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		answer, err := next.RoundTrip(r)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.writes[kind+"/"+name]++
		if err == nil && l.repeated(kind+"/"+name, answer) {
			l.repeats[kind+"/"+name]++
		}
		if err == nil && answer.StatusCode < 300 && strings.Contains(r.Header.Get("Content-Type"), "apply-patch") {
			l.applied[kind+"/"+name] = body
		}
		return answer, err
	})
}

// repeated tells whether a write was refused because the object had changed, or changed nothing.
func (l *applyLog) repeated(object string, answer *http.Response) bool {
	body, err := io.ReadAll(answer.Body)
	answer.Body = io.NopCloser(bytes.NewReader(body))
	var written struct {
		Metadata struct{ ResourceVersion string }
	}
	if err != nil || json.Unmarshal(body, &written) != nil { // some answers are no JSON
		return false
	}
	if answer.StatusCode >= http.StatusBadRequest {
		return answer.StatusCode == http.StatusConflict
	}
	before := l.versions[object]
	l.versions[object] = written.Metadata.ResourceVersion
	return before != "" && before == written.Metadata.ResourceVersion
}

func (l *applyLog) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.writes)
	clear(l.repeats)
}

func (l *applyLog) counts() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.writes)
}

// changes are the writes without the repeated ones.
func (l *applyLog) changes() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	out := maps.Clone(l.writes)
	for object, count := range l.repeats {
		out[object] -= count
	}
	return out
}

func (l *applyLog) bodies() map[string][]byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.applied)
}

func (l *applyLog) looks() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.looked
}
