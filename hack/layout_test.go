package hack

import (
	"fmt"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "metastore.io/metastore"

// layers lists the layers of each component from top to bottom. Production code may import its own
// layer and the rows below it, but not another layer of its own row. Tests may import any layer of
// their component, except that api imports nothing of ours.
var layers = [][][]string{
	{
		{"server/test"},
		{"server/cmd"},
		{"server/backup"},
		{"server/tools"},
		{"server/node"},
		{"server/rpc"},
		{"server/raft"},
		{"server/store"},
		{"server/sys"},
	},
	{
		{"operator/cmd"},
		{"operator/controller", "operator/plugin"},
		{"operator/plan", "operator/resources"},
		{"operator/member", "operator/pki", "operator/sanitize", "operator/serverconfig", "operator/tuning"},
		{"api"},
	},
	{{"e2e"}, {"operator/pki"}, {"api"}},
	{{"hack"}},
}

// rpcLayers orders the main packages of server/rpc in the same way. None of them can import server/rpc itself.
var rpcLayers = [][]string{
	{"server/rpc/dispatch", "server/rpc/limits", "server/rpc/service"},
	{"server/rpc/authz", "server/rpc/recorder"},
	{"server/rpc/call"},
	{"server/rpc/policy"},
}

// restricted lists packages that only the given directories or files may import. Tests are exempt.
var restricted = map[string][]string{
	messages:                         {"server", "operator/member", "hack"},
	"server/raft/driver":             {"server/raft/driver", "server/node", "server/test"},
	"server/store/engine/memory":     {"server/node", "server/tools/check", "server/test", "server/store/state/statetest"},
	"server/store/state/statetest":   {},
	"server/store/engine/rocksdb":    {"server/node", "server/tools/check", "server/cmd", "server/test"},
	"server/store/engine/enginetest": {"server/test"},
	"operator/controller/cluster":    {"operator/controller/controller.go"},
	"operator/member/membertest":     {},
	"hack/test/freeport":             {"hack", "server/test"},
	"hack/test/cgroup":               {"hack", "server/test"},
	"hack/test/fault":                {"hack", "server/test"},
	"hack/test/prereq":               {"hack", "server/test"},
	"hack/test/testseed":             {"server/store/engine/enginetest"},
}

// testHelpers lists the packages that the tests of every component may import.
var testHelpers = []string{
	"hack/test/cgroup", "hack/test/fault", "hack/test/freeport", "hack/test/prereq", "hack/test/testseed",
	"hack/test/userenv",
}

// oracle is etcd's server. Tests compare against it, but production code must not depend on it,
// except for message packages and the proxies behind two subcommands.
const oracle = "go.etcd.io/etcd/server/v3"

var oracleExceptions = []string{
	oracle + "/etcdserver/api/v3lock/v3lockpb",
	oracle + "/etcdserver/api/v3election/v3electionpb",
	oracle + "/storage/wal", // decodes the WAL of an etcd data directory; grpcproxy links it anyway
	oracle + "/proxy/grpcproxy",
	oracle + "/proxy/tcpproxy", // a TCP load balancer with no other etcd dependencies
}

// messages is the protobuf package of MetaStore's own services, which any layer of the server may import.
const messages = "server/rpc/metastorepb"

// topLevel lists the required entries of the repository root. Hidden files other than .ci and the
// output of make are ignored.
var (
	topLevel = []string{
		".ci", "ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "Dockerfile", "LICENSE", "Makefile", "PROJECT",
		"README.md", "SECURITY.md",
		"api", "charts", "config", "docs", "e2e", "go.mod", "go.sum", "hack", "operator", "server",
	}
	makeOutput = []string{"bin", "dist"}
)

// importLine is an import in a file. dir is relative to the root.
type importLine struct {
	file, dir, target string
	test              bool
}

// violation returns the rule that the import breaks, or "".
func violation(l importLine) string {
	own, ours := strings.CutPrefix(l.target, module+"/")
	switch {
	case ours:
		return layerViolation(l, own)
	case under(l.dir, "server") && (under(l.target, "k8s.io") || under(l.target, "sigs.k8s.io")):
		return "server never imports Kubernetes"
	case !l.test && under(l.target, oracle) && !underAny(l.target, oracleExceptions):
		return "etcd's server must not be a dependency of production code"
	case under(l.target, "github.com/linxGnu/grocksdb") && !under(l.dir, "server/store/engine/rocksdb"):
		return "only server/store/engine/rocksdb talks to RocksDB"
	}
	return ""
}

// layerViolation checks an import of one of this module's packages.
func layerViolation(l importLine, target string) string {
	if l.test && (under(l.dir, "hack") || underAny(target, testHelpers)) {
		return ""
	}
	if allowed, ok := restricted[target]; ok {
		switch {
		case underAny(l.dir, allowed) && (target == messages || under(target, "hack")):
			return "" // these two cross the components
		case !l.test && !underAny(l.dir, allowed) && !slices.Contains(allowed, l.file):
			return fmt.Sprintf("only %v may import it", allowed)
		}
	}
	for _, rows := range slices.Concat([][][]string{rpcLayers}, layers) {
		from, fromLayer := findLayer(rows, l.dir)
		to, toLayer := findLayer(rows, target)
		if from < 0 || to < 0 {
			continue
		}
		if fromLayer == toLayer || to > from || l.test && fromLayer != "api" {
			return ""
		}
		return fmt.Sprintf("%s is not below %s", toLayer, fromLayer)
	}
	return "the packages are not in the layers of one component; see hack/layout_test.go"
}

// findLayer returns the layer that contains dir and its row, which is -1 if there is none.
func findLayer(rows [][]string, dir string) (row int, layer string) {
	for i, names := range rows {
		for _, name := range names {
			if under(dir, name) {
				return i, name
			}
		}
	}
	return -1, ""
}

func underAny(p string, roots []string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return under(p, root) })
}

// under reports whether p is root or lies below it.
func under(p, root string) bool { return p == root || strings.HasPrefix(p, root+"/") }

// readImports parses the import blocks of every Go file of the module, whatever its
// build tags; nested modules have their own rules.
func readImports(t *testing.T, root string) []importLine {
	t.Helper()
	var lines []importLine
	err := filepath.WalkDir(root, func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			return skipDir(root, p)
		}
		if filepath.Ext(p) != ".go" {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), p, nil, parser.ImportsOnly)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, p)
		if err != nil {
			return err
		}
		rel = filepath.ToSlash(rel)
		for _, spec := range file.Imports {
			target, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				return fmt.Errorf("%s: import %s: %w", rel, spec.Path.Value, err)
			}
			lines = append(lines, importLine{file: rel, dir: path.Dir(rel), target: target, test: strings.HasSuffix(rel, "_test.go")})
		}
		return nil
	})
	if err != nil {
		t.Fatalf("read imports: %v", err)
	}
	return lines
}

// skipDir returns fs.SkipDir for directories that hold no code of this module.
func skipDir(root, p string) error {
	name := filepath.Base(p)
	if p == root {
		return nil
	}
	if strings.HasPrefix(name, ".") || name == "testdata" || slices.Contains(makeOutput, name) {
		return fs.SkipDir
	}
	if _, err := os.Stat(filepath.Join(p, "go.mod")); err == nil {
		return fs.SkipDir
	}
	return nil
}

// diffTopLevel returns the unexpected names in the repository root, and the missing ones.
func diffTopLevel(names []string) (extra, missing []string) {
	for _, n := range names {
		hidden := strings.HasPrefix(n, ".") && n != ".ci"
		if !hidden && !slices.Contains(makeOutput, n) && !slices.Contains(topLevel, n) {
			extra = append(extra, n)
		}
	}
	for _, n := range topLevel {
		if !slices.Contains(names, n) {
			missing = append(missing, n)
		}
	}
	return extra, missing
}

func TestImportLayers(t *testing.T) {
	lines := readImports(t, "..")
	if len(lines) == 0 {
		t.Fatal("no import found: the walk started in the wrong directory")
	}
	for _, l := range lines {
		if rule := violation(l); rule != "" {
			t.Errorf("%s imports %s: %s", l.file, l.target, rule)
		}
	}
}

func TestTopLevelEntries(t *testing.T) {
	entries, err := os.ReadDir("..")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	extra, missing := diffTopLevel(names)
	if len(extra) > 0 || len(missing) > 0 {
		t.Errorf("top level: unexpected %q, missing %q", extra, missing)
	}
}

func TestCheckerFindsViolations(t *testing.T) {
	own := func(p string) string { return module + "/" + p }
	for _, c := range []struct {
		dir, target string
		test, bad   bool
	}{
		{"server/store/mvcc", own("server/store/engine"), false, false},
		{"server/store/mvcc", own("server/store/engine/memory"), false, true},
		{"server/store/mvcc", own("server/store/engine/memory"), true, false},
		{"server/store/mvcc", own("server/raft/raftgroup"), false, true},
		{"server/store/mvcc", own("server/store/mvcc/keyindex"), false, false},
		{"server/store/engine", own("server/raft/wal"), false, true},
		{"server/store/engine/memory", own("server/store/engine"), false, false},
		{"server/rpc", own("server/raft/raftgroup"), false, false},
		{"server/rpc/dispatch", own("server/rpc/service"), false, true},
		{"server/rpc/service", own("server/rpc/limits"), false, true},
		{"server/rpc/service", own("server/rpc/call"), false, false},
		{"server/rpc", own("server/raft/driver"), false, true},
		{"server/node", own("server/store/engine/rocksdb"), false, false},
		{"server/node", own("server/test/sim"), false, true},
		{"server/cmd/metastore", own("server/test/system/member"), false, true},
		{"server/cmd/metastore", own("server/test/system/member"), true, false},
		{"server/test/system/member", own("hack/test/freeport"), false, false},
		{"server/node", own("hack/test/freeport"), false, true},
		{"server/cmd/metastore", own("server/node"), false, false},
		{"operator/plugin", own("operator/controller/kube"), false, true},
		{"server/store/changefeed", own("server/rpc/metastorepb"), false, false},
		{"server/brandnew", own("server/node"), false, true},
		{"server/node", own("api/v1alpha1"), true, true},
		{"server/node", "k8s.io/apimachinery/pkg/util/wait", true, true},
		{"server/node", "sigs.k8s.io/yaml", false, true},
		{"server/node", "github.com/linxGnu/grocksdb", false, true},
		{"server/store/engine/rocksdb", "github.com/linxGnu/grocksdb", false, false},
		{"server/rpc", oracle + "/etcdserver", false, true},
		{"server/rpc", oracle + "/etcdserver", true, false},
		{"server/rpc", oracle + "/etcdserver/api/v3lock/v3lockpb", false, false},
		{"api/v1alpha1", own("operator/tuning"), true, true},
		{"operator/plan/cluster", own("api/v1alpha1"), false, false},
		{"operator/plan/cluster", own("operator/resources"), false, true},
		{"operator/controller/cluster", own("operator/plan/cluster"), false, false},
		{"operator/controller/cluster", own("operator/member/membertest"), false, true},
		{"operator/controller/controllertest", own("operator/member/membertest"), true, false},
		{"operator/controller/restore", own("operator/controller/cluster"), false, true},
		{"operator/controller", own("server/store/mvcc"), true, true},
		{"operator/controller/keyspace", own("server/rpc/metastorepb"), false, true},
		{"operator/member", own("server/rpc/metastorepb"), false, false},
		{"operator/member", own("server/rpc"), true, true},
		{"operator/cmd/operator", own("operator/controller"), false, false},
	} {
		rule := violation(importLine{dir: c.dir, target: c.target, test: c.test})
		if (rule != "") != c.bad {
			t.Errorf("%s -> %s (test %v): got %q, want a violation: %v", c.dir, c.target, c.test, rule, c.bad)
		}
	}
}

func TestDiffTopLevel(t *testing.T) {
	extra, missing := diffTopLevel(append([]string{"bin", ".git", "vendor"}, topLevel[1:]...))
	if !slices.Equal(extra, []string{"vendor"}) || !slices.Equal(missing, topLevel[:1]) {
		t.Errorf("got unexpected %q, missing %q", extra, missing)
	}
}
