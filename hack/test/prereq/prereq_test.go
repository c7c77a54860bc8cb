package prereq

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

// recorder records how a test ends, instead of ending the real test.
type recorder struct {
	testing.TB
	outcome string
}

func (r *recorder) Skipf(format string, args ...any)  { r.end("skip: "+format, args) }
func (r *recorder) Fatalf(format string, args ...any) { r.end("fail: "+format, args) }

func (r *recorder) end(format string, args []any) {
	r.outcome = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func outcomeOf(t *testing.T, test func(testing.TB)) string {
	r := &recorder{TB: t, outcome: "run"}
	done := make(chan struct{})
	go func() {
		defer close(done)
		test(r)
	}()
	<-done
	return r.outcome
}

func TestSkipsBecomeFailuresUnderMake(t *testing.T) {
	cache := t.TempDir()
	if err := os.WriteFile(filepath.Join(cache, "installed"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("METASTORE_CACHE", cache)
	t.Setenv("KUBEBUILDER_ASSETS", "")
	run := flag.Lookup("test.run").Value
	defer run.Set(run.String())

	modes := []struct{ underMake, run string }{{"", ""}, {"", "TestName"}, {"1", ""}}
	for name, c := range map[string]struct {
		test func(testing.TB)
		want [3]string // by mode
	}{
		"a soak test":       {Soak, [3]string{"skip", "run", "run"}},
		"an installed tool": {func(t testing.TB) { Tool(t, "test-x", "installed") }, [3]string{"skip", "run", "run"}},
		"a missing tool":    {func(t testing.TB) { Tool(t, "test-x", "missing") }, [3]string{"skip", "skip", "fail"}},
		"envtest":           {func(t testing.TB) { KubeBinary(t, "test-x", "etcd") }, [3]string{"skip", "skip", "fail"}},
	} {
		for i, mode := range modes {
			t.Setenv(envUnderMake, mode.underMake)
			run.Set(mode.run)
			got := outcomeOf(t, c.test)
			namesTarget := got == "run" || strings.Contains(got, "`make test-")
			if !strings.HasPrefix(got, c.want[i]) || !namesTarget {
				t.Errorf("%s with %+v: got %q, want %s and a make target", name, mode, got, c.want[i])
			}
		}
	}
}
