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

// rooms lists, for each room of the tree, the rooms that its production code
// may import. A package belongs to the room with the longest matching prefix
// and may always import its own room. "server/..." stands for every room below
// server that is not for tests only.
var rooms = map[string][]string{
	"api": {},

	"server/disk":              {},
	"server/pace":              {},
	"server/crl":               {},
	"server/crash":             {},
	"server/goheap":            {},
	"server/processors":        {"server/pace"},
	"server/engine":            {"server/disk"},
	"server/engine/memory":     {"server/engine", "server/disk"},
	"server/engine/rocksdb":    {"server/engine", "server/disk"},
	"server/engine/enginetest": {"server/engine", "server/disk"},
	"server/raftlog":           {"server/disk"},
	"server/mvcc":              {"server/engine", "server/mvcc/keyindex"},
	"server/mvcc/keyindex":     {},
	"server/lease":             {"server/engine"},
	"server/auth":              {"server/engine"},
	"server/state":             {"server/mvcc", "server/lease", "server/auth", "server/engine"},
	"server/etcdfile":          {"server/state", "server/mvcc", "server/lease", "server/auth", "server/engine", "server/pace"},
	"server/changes":           {"server/state", "server/mvcc", "server/lease", "server/etcdfile", "server/rpc/metastorepb"},
	"server/watch":             {"server/mvcc", "server/state", "server/pace"},
	"server/replica":           {"server/state", "server/raftlog", "server/engine", "server/disk"},
	"server/peer":              {"server/state"},
	"server/host": {"server/replica", "server/peer", "server/raftlog", "server/state", "server/watch",
		"server/lease", "server/auth", "server/engine", "server/disk", "server/pace"},
	"server/transport": {},
	"server/rpc": {"server/rpc/access", "server/rpc/budget", "server/rpc/callmetrics", "server/rpc/codec", "server/rpc/httpapi",
		"server/rpc/metastorepb", "server/rpc/requests", "server/transport", "server/watch", "server/auth", "server/state",
		"server/lease", "server/mvcc", "server/replica", "server/etcdfile", "server/changes", "server/engine", "server/pace"},
	"server/rpc/access":      {"server/state"},
	"server/rpc/budget":      {"server/pace"},
	"server/rpc/callmetrics": {"server/state", "server/watch"},
	"server/rpc/codec":       {"server/rpc/budget", "server/rpc/metastorepb", "server/mvcc", "server/watch"},
	"server/rpc/httpapi":     {"server/rpc/access", "server/rpc/budget", "server/replica", "server/state", "server/etcdfile"},
	"server/rpc/requests":    {"server/mvcc"},
	"server/rpc/metastorepb": {},
	"server/proxy":           {"server/crl"},
	"server/dashboard":       {"server/rpc/metastorepb"},
	"server/bench":           {},
	"server/config":          {"server/state", "server/auth", "server/engine/rocksdb"},
	"server/shares":          {"server/config", "server/host", "server/watch", "server/disk"},
	"server/datadir":         {"server/config", "server/exit", "server/state", "server/disk"},
	"server/metrics":         {"server/host", "server/replica", "server/peer", "server/raftlog", "server/state", "server/lease", "server/engine"},
	"server/listen":          {"server/config", "server/crl", "server/datadir", "server/rpc", "server/rpc/httpapi", "server/transport", "server/peer"},
	"server/discovery":       {"server/config", "server/datadir", "server/exit", "server/state", "server/peer"},
	"server/corruption":      {"server/exit", "server/host", "server/state", "server/mvcc"},
	"server/storage": {"server/config", "server/shares", "server/datadir", "server/discovery", "server/metrics", "server/exit", "server/etcdfile",
		"server/replica", "server/state", "server/mvcc", "server/auth", "server/raftlog", "server/engine", "server/engine/memory", "server/engine/rocksdb", "server/disk"},
	"server/check": {"server/storage", "server/config", "server/shares", "server/datadir", "server/metrics", "server/exit",
		"server/replica", "server/state", "server/mvcc", "server/engine", "server/engine/memory", "server/engine/rocksdb", "server/disk"},
	"server/exit": {"server/replica", "server/state", "server/raftlog", "server/engine", "server/disk"},
	"server/node": {"server/..."},
	// backup talks to members like any client, and makes data dirs with storage.
	"server/backup": {"server/rpc/metastorepb", "server/datadir", "server/storage", "server/check", "server/node", "server/config", "server/exit", "server/state", "server/etcdfile", "server/changes", "server/disk"},
	"server/cmd":    {"server/..."},
	"server/sim":    {"server/...", "server/engine/enginetest"},

	"server/difftest":   {"server/..."},
	"server/systemtest": {"server/..."},

	"operator/tuning":            {"api"},
	"operator/plan":              {"api"},
	"operator/sanitize":          {"api"},
	"operator/backup":            {"api"},
	"operator/restore":           {"operator/plan", "api"},
	"operator/resources":         {"api", "operator/tuning"},
	"operator/member":            {"server/rpc/metastorepb"},
	"operator/member/membertest": {"operator/member", "server/rpc/metastorepb"},
	"operator/pki":               {},
	"operator/keyspace":          {"operator/member", "operator/pki"},
	"operator/groups":            {"operator/member"},
	"operator/controller": {"operator/controller/kube", "operator/controller/backup", "operator/controller/schedule",
		"operator/controller/cluster", "operator/controller/restore", "operator/controller/keyspace", "operator/resources"},
	"operator/controller/kube":     {"operator/sanitize", "operator/backup", "operator/resources", "api"},
	"operator/controller/inputs":   {"operator/controller/kube", "operator/backup", "operator/resources", "api"},
	"operator/controller/backup":   {"operator/controller/kube", "operator/controller/inputs", "operator/backup", "operator/resources", "api"},
	"operator/controller/schedule": {"operator/controller/kube", "operator/controller/inputs", "operator/backup", "operator/resources", "api"},
	"operator/controller/cluster": {"operator/controller/kube", "operator/controller/backup", "operator/controller/schedule",
		"operator/sanitize", "operator/plan", "operator/restore", "operator/groups", "operator/resources", "operator/member", "operator/tuning", "operator/pki", "api"},
	"operator/controller/restore":    {"operator/controller/kube", "operator/controller/cluster", "operator/plan", "operator/restore", "operator/resources", "operator/member", "api"},
	"operator/controller/keyspace":   {"operator/controller/kube", "operator/controller/cluster", "operator/keyspace", "operator/resources", "operator/member", "operator/pki", "api"},
	"operator/plugin":                {"operator/plugin/advice", "operator/plugin/bundle", "operator/plugin/kubeapi", "operator/plan", "operator/resources", "api"},
	"operator/plugin/advice":         {"operator/plan", "operator/resources", "operator/tuning", "api"},
	"operator/plugin/bundle":         {"operator/plugin/advice", "operator/plugin/kubeapi", "operator/resources", "api"},
	"operator/plugin/kubeapi":        {"operator/sanitize", "api"},
	"operator/cmd/kubectl-metastore": {"operator/plugin", "operator/plugin/kubeapi"},
	"operator/cmd":                   {"operator/controller", "operator/sanitize", "operator/plan", "operator/backup", "operator/restore", "operator/resources", "operator/member", "operator/tuning", "operator/pki", "api"},

	"hack": {"server/rpc/metastorepb"},
	"e2e":  {"api", "operator/pki"},
}

// testsOnly are rooms that production code must not reach.
var testsOnly = []string{"server/engine/enginetest", "server/sim", "server/difftest", "server/systemtest"}

// oracle is etcd's server. Tests compare with it, but production code must not depend
// on it. The exceptions are message packages and the proxies that two subcommands
// offer.
const oracle = "go.etcd.io/etcd/server/v3"

var oracleExceptions = []string{
	oracle + "/etcdserver/api/v3lock/v3lockpb",
	oracle + "/etcdserver/api/v3election/v3electionpb",
	oracle + "/storage/wal", // decodes the WAL of an etcd data directory; grpcproxy links it anyway
	oracle + "/proxy/grpcproxy",
	oracle + "/proxy/tcpproxy", // a balancer of TCP connections, which needs nothing else from etcd
}

// messages has the messages of MetaStore's own services, and nothing else. Clients outside server
// may import it.
const messages = "server/rpc/metastorepb"

// topLevel lists the required content of the root folder. Hidden files other than .ci do not
// count, and neither do files made by make.
var (
	topLevel = []string{
		".ci", "ARCHITECTURE.md", "CHANGELOG.md", "Dockerfile", "LICENSE", "Makefile", "PROJECT", "README.md",
		"api", "charts", "config", "docs", "e2e", "go.mod", "go.sum", "hack", "operator", "server",
	}
	leftByMake = []string{"bin", "dist"}
)

// importLine is an import in a file. folder is relative to the root.
type importLine struct {
	file, folder, target string
	test                 bool
}

// violation returns the rule that the import breaks, or "".
func violation(l importLine) string {
	own, ours := strings.CutPrefix(l.target, module+"/")
	switch {
	case ours:
		return ownViolation(l, own)
	case under(l.folder, "server") && (under(l.target, "k8s.io") || under(l.target, "sigs.k8s.io")):
		return "server never imports Kubernetes"
	case !l.test && under(l.target, oracle) && !slices.ContainsFunc(oracleExceptions, func(e string) bool { return under(l.target, e) }):
		return "etcd's server is no dependency of production code"
	case under(l.target, "github.com/linxGnu/grocksdb") && !under(l.folder, "server/engine/rocksdb"):
		return "only server/engine/rocksdb talks to RocksDB"
	}
	return ""
}

// ownViolation checks an import of this module's own package.
func ownViolation(l importLine, target string) string {
	switch {
	case (l.test || slices.Contains(testsOnly, room(l.folder))) && target == "hack/freeport":
		return "" // tests of both halves get ports there
	case under(l.folder, "api") && !under(target, "api"):
		return "api imports nothing of ours"
	case under(l.folder, "server") && !under(target, "server"):
		return "server imports nothing outside server"
	case under(l.folder, "operator") && under(target, "server") && !(under(l.folder, "operator/member") && target == messages):
		return "operator and server never import each other; only operator/member knows the messages of " + messages
	case l.test:
		return "" // a test may reach across the rooms of its own half
	}
	from, to := room(l.folder), room(target)
	if from == "" {
		return fmt.Sprintf("package %s belongs to no room: give it a rule in hack/layout_test.go", l.folder)
	}
	if from == to {
		return ""
	}
	if slices.Contains(rooms[from], to) {
		return ""
	}
	if to != "" && slices.Contains(rooms[from], "server/...") && under(to, "server") && !slices.Contains(testsOnly, to) {
		return ""
	}
	if isEngine(to) {
		return "an engine is named only where things are wired (server/storage)"
	}
	return fmt.Sprintf("%s may import %v only", from, rooms[from])
}

func isEngine(room string) bool {
	return strings.HasPrefix(room, "server/engine/") && !slices.Contains(testsOnly, room)
}

// room returns the longest key of rooms that holds folder, or "".
func room(folder string) string {
	for f := folder; f != "." && f != "/"; f = path.Dir(f) {
		if _, ok := rooms[f]; ok {
			return f
		}
	}
	return ""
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
			return skipFolder(root, p)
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
			lines = append(lines, importLine{file: rel, folder: path.Dir(rel), target: target, test: strings.HasSuffix(rel, "_test.go")})
		}
		return nil
	})
	if err != nil {
		t.Fatalf("read imports: %v", err)
	}
	return lines
}

// skipFolder returns fs.SkipDir for folders that hold no code of this module.
func skipFolder(root, p string) error {
	name := filepath.Base(p)
	if p == root {
		return nil
	}
	if strings.HasPrefix(name, ".") || name == "testdata" || slices.Contains(leftByMake, name) {
		return fs.SkipDir
	}
	if _, err := os.Stat(filepath.Join(p, "go.mod")); err == nil {
		return fs.SkipDir
	}
	return nil
}

// strangers returns the unexpected names in the root folder, and the missing ones.
func strangers(names []string) (extra, missing []string) {
	for _, n := range names {
		hidden := strings.HasPrefix(n, ".") && n != ".ci"
		if !hidden && !slices.Contains(leftByMake, n) && !slices.Contains(topLevel, n) {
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

func TestImportsKeepTheRules(t *testing.T) {
	lines := readImports(t, "..")
	if len(lines) == 0 {
		t.Fatal("no import found: the walk looks in the wrong place")
	}
	for _, l := range lines {
		if rule := violation(l); rule != "" {
			t.Errorf("%s imports %s: %s", l.file, l.target, rule)
		}
	}
}

func TestTopLevelIsTheUsers(t *testing.T) {
	entries, err := os.ReadDir("..")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	extra, missing := strangers(names)
	if len(extra) > 0 || len(missing) > 0 {
		t.Errorf("top level: unexpected %q, missing %q", extra, missing)
	}
}

func TestCheckerFindsViolations(t *testing.T) {
	own := func(p string) string { return module + "/" + p }
	for _, c := range []struct {
		folder, target string
		test, bad      bool
	}{
		{"server/mvcc", own("server/engine"), false, false},
		{"server/mvcc", own("server/engine/memory"), false, true},
		{"server/mvcc", own("server/engine/memory"), true, false},
		{"server/mvcc", own("server/replica"), false, true},
		{"server/mvcc", own("server/mvcc/keyindex"), false, false},
		{"server/state", own("server/mvcc/keyindex"), false, true},
		{"server/engine", own("server/raftlog"), false, true},
		{"server/engine/memory", own("server/engine"), false, false},
		{"server/rpc", own("server/replica"), false, false},
		{"server/rpc", own("server/host"), false, true},
		{"server/node", own("server/engine/rocksdb"), false, false},
		{"server/node", own("server/sim"), false, true},
		{"server/cmd/metastore", own("server/systemtest/member"), false, true},
		{"server/cmd/metastore", own("server/systemtest/member"), true, false},
		{"server/systemtest/member", own("hack/freeport"), false, false},
		{"server/node", own("hack/freeport"), false, true},
		{"server/cmd/metastore", own("server/node"), false, false},
		{"server/brandnew", own("server/node"), false, true},
		{"server/node", own("api/v1alpha1"), true, true},
		{"server/node", "k8s.io/apimachinery/pkg/util/wait", true, true},
		{"server/node", "sigs.k8s.io/yaml", false, true},
		{"server/node", "github.com/linxGnu/grocksdb", false, true},
		{"server/engine/rocksdb", "github.com/linxGnu/grocksdb", false, false},
		{"server/rpc", oracle + "/etcdserver", false, true},
		{"server/rpc", oracle + "/etcdserver", true, false},
		{"server/rpc", oracle + "/etcdserver/api/v3lock/v3lockpb", false, false},
		{"api/v1alpha1", own("operator/tuning"), true, true},
		{"operator/plan", own("api/v1alpha1"), false, false},
		{"operator/plan", own("operator/resources"), false, true},
		{"operator/controller/cluster", own("operator/plan"), false, false},
		{"operator/controller/cluster", own("operator/controller/restore"), false, true},
		{"operator/controller/cluster", own("operator/member/membertest"), false, true},
		{"operator/controller/controllertest", own("operator/member/membertest"), true, false},
		{"operator/controller", own("server/mvcc"), true, true},
		{"operator/controller/keyspace", own("server/rpc/metastorepb"), false, true},
		{"operator/member", own("server/rpc/metastorepb"), false, false},
		{"operator/member", own("server/rpc"), true, true},
		{"operator/cmd/operator", own("operator/controller"), false, false},
	} {
		rule := violation(importLine{folder: c.folder, target: c.target, test: c.test})
		if (rule != "") != c.bad {
			t.Errorf("%s -> %s (test %v): got %q, want a violation: %v", c.folder, c.target, c.test, rule, c.bad)
		}
	}
}

func TestCheckerFindsStrangers(t *testing.T) {
	extra, missing := strangers(append([]string{"bin", ".git", "vendor"}, topLevel[1:]...))
	if !slices.Equal(extra, []string{"vendor"}) || !slices.Equal(missing, topLevel[:1]) {
		t.Errorf("got unexpected %q, missing %q", extra, missing)
	}
}
