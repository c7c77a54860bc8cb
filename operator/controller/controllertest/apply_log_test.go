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

// applyLog records the operator's last apply of each object and counts its writes. The maps are keyed by
// resource and name.
type applyLog struct {
	mu      sync.Mutex
	applied map[string][]byte
	writes  map[string]int
	// repeats counts the no-op writes, which the operator makes while its cache is stale.
	repeats    map[string]int
	versions   map[string]string
	reconciles int
}

// startOperatorWithApplyLog starts an operator whose writes are recorded.
func (f *fixture) startOperatorWithApplyLog() *applyLog {
	GinkgoHelper()
	l := &applyLog{applied: map[string][]byte{}, writes: map[string]int{}, repeats: map[string]int{}, versions: map[string]string{}}
	config := rest.CopyConfig(operatorConfig)
	config.Wrap(func(next http.RoundTripper) http.RoundTripper { return l.wrapTransport(next) })
	mgr := newManager(config, f.namespace)
	r := f.reconciler(mgr.GetClient(), mgr.GetAPIReader(), f.fake)
	r.Now = func() time.Time {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.reconciles++
		return time.Now()
	}
	f.run(mgr, r)
	return l
}

func (l *applyLog) wrapTransport(next http.RoundTripper) http.RoundTripper {
	return roundTripper(func(r *http.Request) (*http.Response, error) {
		kind, name := path.Base(path.Dir(r.URL.Path)), path.Base(r.URL.Path)
		if r.Method == http.MethodGet ||
			!slices.Contains([]string{
				"statefulsets", "services", "configmaps", "poddisruptionbudgets", "networkpolicies", "secrets",
			}, kind) {
			return next.RoundTrip(r)
		}
		body, err := io.ReadAll(r.Body)
		if err != nil {
			return nil, err
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		resp, err := next.RoundTrip(r)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.writes[kind+"/"+name]++
		if err == nil && l.isRepeat(kind+"/"+name, resp) {
			l.repeats[kind+"/"+name]++
		}
		if err == nil && resp.StatusCode < 300 && strings.Contains(r.Header.Get("Content-Type"), "apply-patch") {
			l.applied[kind+"/"+name] = body
		}
		return resp, err
	})
}

// isRepeat reports whether a write failed with a conflict or changed nothing.
func (l *applyLog) isRepeat(object string, resp *http.Response) bool {
	body, err := io.ReadAll(resp.Body)
	resp.Body = io.NopCloser(bytes.NewReader(body))
	var written struct {
		Metadata struct{ ResourceVersion string }
	}
	if err != nil || json.Unmarshal(body, &written) != nil { // some responses are not JSON
		return false
	}
	if resp.StatusCode >= http.StatusBadRequest {
		return resp.StatusCode == http.StatusConflict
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

// changes returns the number of writes to each object, excluding those that conflicted or changed nothing.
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

func (l *applyLog) reconcileCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reconciles
}
