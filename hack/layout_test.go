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

	"server/sys/disk":                {},
	"server/sys/pace":                {},
	"server/sys/crl":                 {},
	"server/sys/crash":               {},
	"server/sys/goheap":              {},
	"server/sys/processors":          {"server/sys/pace"},
	"server/store/engine":            {"server/sys/disk"},
	"server/store/engine/memory":     {"server/store/engine", "server/sys/disk"},
	"server/store/engine/rocksdb":    {"server/store/engine", "server/sys/disk"},
	"server/store/engine/enginetest": {"server/store/engine", "server/sys/disk"},
	"server/raft/wal":                {"server/sys/disk"},
	"server/store/mvcc":              {"server/store/engine", "server/store/mvcc/keyindex"},
	"server/store/mvcc/keyindex":     {},
	"server/store/lease":             {"server/store/engine"},
	"server/store/auth":              {"server/store/engine"},
	"server/store/state":             {"server/store/mvcc", "server/store/lease", "server/store/auth", "server/store/engine"},
	"server/store/etcdsnap":          {"server/store/state", "server/store/mvcc", "server/store/lease", "server/store/auth", "server/store/engine", "server/sys/pace"},
	"server/store/changefeed":        {"server/store/state", "server/store/mvcc", "server/store/lease", "server/store/etcdsnap", "server/rpc/metastorepb"},
	"server/store/watch":             {"server/store/mvcc", "server/store/state", "server/sys/pace"},
	"server/raft/replica":            {"server/store/state", "server/raft/wal", "server/store/engine", "server/sys/disk"},
	"server/raft/peer":               {"server/store/state"},
	"server/raft/driver": {"server/raft/replica", "server/raft/peer", "server/raft/wal", "server/store/state", "server/store/watch",
		"server/store/lease", "server/store/auth", "server/store/engine", "server/sys/disk", "server/sys/pace"},
	"server/rpc/grpcserver": {},
	"server/rpc": {"server/rpc/access", "server/rpc/budget", "server/rpc/callmetrics", "server/rpc/codec", "server/rpc/httpapi",
		"server/rpc/metastorepb", "server/rpc/requests", "server/rpc/grpcserver", "server/store/watch", "server/store/auth", "server/store/state",
		"server/store/lease", "server/store/mvcc", "server/raft/replica", "server/store/etcdsnap", "server/store/changefeed", "server/store/engine", "server/sys/pace"},
	"server/rpc/access":      {"server/store/state"},
	"server/rpc/budget":      {"server/sys/pace"},
	"server/rpc/callmetrics": {"server/store/state", "server/store/watch"},
	"server/rpc/codec":       {"server/rpc/budget", "server/rpc/metastorepb", "server/store/mvcc", "server/store/watch"},
	"server/rpc/httpapi":     {"server/rpc/access", "server/rpc/budget", "server/raft/replica", "server/store/state", "server/store/etcdsnap"},
	"server/rpc/requests":    {"server/store/mvcc"},
	"server/rpc/metastorepb": {},
	"server/tools/proxy":     {"server/sys/crl"},
	"server/tools/dashboard": {"server/rpc/metastorepb"},
	"server/tools/bench":     {},
	"server/node/config":     {"server/store/state", "server/store/auth", "server/store/engine/rocksdb"},
	"server/node/sizing":     {"server/node/config", "server/raft/driver", "server/store/watch", "server/sys/disk"},
	"server/node/datadir":    {"server/node/config", "server/node/exit", "server/store/state", "server/sys/disk"},
	"server/node/metrics":    {"server/raft/driver", "server/raft/replica", "server/raft/peer", "server/raft/wal", "server/store/state", "server/store/lease", "server/store/engine"},
	"server/node/listen":     {"server/node/config", "server/sys/crl", "server/node/datadir", "server/rpc", "server/rpc/httpapi", "server/rpc/grpcserver", "server/raft/peer"},
	"server/node/discovery":  {"server/node/config", "server/node/datadir", "server/node/exit", "server/store/state", "server/raft/peer"},
	"server/node/corruption": {"server/node/exit", "server/raft/driver", "server/store/state", "server/store/mvcc"},
	"server/node/storage": {"server/node/config", "server/node/sizing", "server/node/datadir", "server/node/discovery", "server/node/metrics", "server/node/exit", "server/store/etcdsnap",
		"server/raft/replica", "server/store/state", "server/store/mvcc", "server/store/auth", "server/raft/wal", "server/store/engine", "server/store/engine/memory", "server/store/engine/rocksdb", "server/sys/disk"},
	"server/tools/check": {"server/node/storage", "server/node/config", "server/node/sizing", "server/node/datadir", "server/node/metrics", "server/node/exit",
		"server/raft/replica", "server/store/state", "server/store/mvcc", "server/store/engine", "server/store/engine/memory", "server/store/engine/rocksdb", "server/sys/disk"},
	"server/node/exit": {"server/raft/replica", "server/store/state", "server/raft/wal", "server/store/engine", "server/sys/disk"},
	"server/node":      {"server/..."},
	// backup talks to members like any client, and makes data dirs with storage.
	"server/backup":   {"server/rpc/metastorepb", "server/node/datadir", "server/node/storage", "server/tools/check", "server/node", "server/node/config", "server/node/exit", "server/store/state", "server/store/etcdsnap", "server/store/changefeed", "server/sys/disk"},
	"server/cmd":      {"server/..."},
	"server/test/sim": {"server/...", "server/store/engine/enginetest"},

	"server/test/differential": {"server/..."},
	"server/test/system":       {"server/..."},

	"operator/tuning":            {"api"},
	"operator/plan/cluster":      {"api"},
	"operator/sanitize":          {"api"},
	"operator/plan/backup":       {"api"},
	"operator/plan/restore":      {"operator/plan/cluster", "api"},
	"operator/resources":         {"api", "operator/tuning"},
	"operator/member":            {"server/rpc/metastorepb"},
	"operator/member/membertest": {"operator/member", "server/rpc/metastorepb"},
	"operator/pki":               {},
	"operator/plan/keyspace":     {"operator/member", "operator/pki"},
	"operator/plan/groups":       {"operator/member"},
	"operator/controller": {"operator/controller/kube", "operator/controller/backup", "operator/controller/schedule",
		"operator/controller/cluster", "operator/controller/restore", "operator/controller/keyspace", "operator/resources"},
	"operator/controller/kube":     {"operator/sanitize", "operator/plan/backup", "operator/resources", "api"},
	"operator/controller/inputs":   {"operator/controller/kube", "operator/plan/backup", "operator/resources", "api"},
	"operator/controller/backup":   {"operator/controller/kube", "operator/controller/inputs", "operator/plan/backup", "operator/resources", "api"},
	"operator/controller/schedule": {"operator/controller/kube", "operator/controller/inputs", "operator/plan/backup", "operator/resources", "api"},
	"operator/controller/cluster": {"operator/controller/kube", "operator/controller/backup", "operator/controller/schedule",
		"operator/sanitize", "operator/plan/cluster", "operator/plan/restore", "operator/plan/groups", "operator/resources", "operator/member", "operator/tuning", "operator/pki", "api"},
	"operator/controller/restore":    {"operator/controller/kube", "operator/controller/cluster", "operator/plan/cluster", "operator/plan/restore", "operator/resources", "operator/member", "api"},
	"operator/controller/keyspace":   {"operator/controller/kube", "operator/controller/cluster", "operator/plan/keyspace", "operator/resources", "operator/member", "operator/pki", "api"},
	"operator/plugin":                {"operator/plugin/advice", "operator/plugin/bundle", "operator/plugin/kubeapi", "operator/plan/cluster", "operator/resources", "api"},
	"operator/plugin/advice":         {"operator/plan/cluster", "operator/resources", "operator/tuning", "api"},
	"operator/plugin/bundle":         {"operator/plugin/advice", "operator/plugin/kubeapi", "operator/resources", "api"},
	"operator/plugin/kubeapi":        {"operator/sanitize", "api"},
	"operator/cmd/kubectl-metastore": {"operator/plugin", "operator/plugin/kubeapi"},
	"operator/cmd":                   {"operator/controller", "operator/sanitize", "operator/plan/cluster", "operator/plan/backup", "operator/plan/restore", "operator/resources", "operator/member", "operator/tuning", "operator/pki", "api"},

	"hack": {"server/rpc/metastorepb"},
	"e2e":  {"api", "operator/pki"},
}

// testsOnly are rooms that production code must not reach.
var testsOnly = []string{"server/store/engine/enginetest", "server/test/sim", "server/test/differential", "server/test/system"}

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
	case under(l.target, "github.com/linxGnu/grocksdb") && !under(l.folder, "server/store/engine/rocksdb"):
		return "only server/store/engine/rocksdb talks to RocksDB"
	}
	return ""
}

// ownViolation checks an import of this module's own package.
func ownViolation(l importLine, target string) string {
	switch {
	case (l.test || slices.Contains(testsOnly, room(l.folder))) && target == "hack/test/freeport":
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
		return "an engine is named only where things are wired (server/node/storage)"
	}
	return fmt.Sprintf("%s may import %v only", from, rooms[from])
}

func isEngine(room string) bool {
	return strings.HasPrefix(room, "server/store/engine/") && !slices.Contains(testsOnly, room)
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
		{"server/store/mvcc", own("server/store/engine"), false, false},
		{"server/store/mvcc", own("server/store/engine/memory"), false, true},
		{"server/store/mvcc", own("server/store/engine/memory"), true, false},
		{"server/store/mvcc", own("server/raft/replica"), false, true},
		{"server/store/mvcc", own("server/store/mvcc/keyindex"), false, false},
		{"server/store/state", own("server/store/mvcc/keyindex"), false, true},
		{"server/store/engine", own("server/raft/wal"), false, true},
		{"server/store/engine/memory", own("server/store/engine"), false, false},
		{"server/rpc", own("server/raft/replica"), false, false},
		{"server/rpc", own("server/raft/driver"), false, true},
		{"server/node", own("server/store/engine/rocksdb"), false, false},
		{"server/node", own("server/test/sim"), false, true},
		{"server/cmd/metastore", own("server/test/system/member"), false, true},
		{"server/cmd/metastore", own("server/test/system/member"), true, false},
		{"server/test/system/member", own("hack/test/freeport"), false, false},
		{"server/node", own("hack/test/freeport"), false, true},
		{"server/cmd/metastore", own("server/node"), false, false},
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
		{"operator/controller/cluster", own("operator/controller/restore"), false, true},
		{"operator/controller/cluster", own("operator/member/membertest"), false, true},
		{"operator/controller/controllertest", own("operator/member/membertest"), true, false},
		{"operator/controller", own("server/store/mvcc"), true, true},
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
