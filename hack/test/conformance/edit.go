package main

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
)

// These files are inserted into the module copies, or define how the copies are patched. A change to any of
// them invalidates the copies.
var (
	//go:embed insert/server_process.go.txt
	serverProcess []byte
	//go:embed insert/client_host.go.txt
	clientHost []byte
	//go:embed insert/etcd.conf.yml
	exampleConfig []byte
	//go:embed edit.go
	editSource []byte
)

// edit patches the module's copy in dir so that it can be built.
func (m module) edit(ctx context.Context, dir string) error {
	if m == etcdTests {
		return editEtcdTests(ctx, dir)
	}
	return editAPIServer(dir)
}

// editEtcdTests changes the module to require its sibling modules by version instead of by relative path. One
// of them, the client cache, is not published, so the only test that needs it is removed.
func editEtcdTests(ctx context.Context, dir string) error {
	if err := os.Remove(filepath.Join(dir, "integration/cache_test.go")); err != nil {
		return err
	}
	args := []string{"mod", "edit", "-droprequire=go.etcd.io/etcd/cache/v3"}
	for _, m := range []string{"api", "cache", "client/pkg", "client", "etcdctl", "etcdutl", "pkg", "server"} {
		args = append(args, "-dropreplace=go.etcd.io/etcd/"+m+"/v3")
	}
	if _, err := goCommand(ctx, dir, args...); err != nil {
		return err
	}
	framework := filepath.Join(dir, "framework/e2e")
	if err := os.WriteFile(filepath.Join(framework, "client_host.go"), clientHost, 0o644); err != nil {
		return err
	}
	if err := replaceIn(filepath.Join(framework, "cluster.go"), []replacement{
		{`curlHost := fmt\.Sprintf\("localhost:%d", port\)`, `curlHost := fmt.Sprintf("%s:%d", clientHost(), port)`},
	}); err != nil {
		return err
	}
	// TestEtcdUnixPeers signals its member, and would remove the data directory while the shutdown still writes to it.
	if err := replaceIn(filepath.Join(dir, "e2e/etcd_config_test.go"), []replacement{
		{`defer os\.Remove\("etcd\.unix:1"\)\n\trequire\.NoError\(t, err\)\n`,
			"defer os.Remove(\"etcd.unix:1\")\n\trequire.NoError(t, err)\n\tdefer func() { _ = proc.Stop(); proc.Wait() }()\n"},
	}); err != nil {
		return err
	}
	// One test starts a member with this configuration file, which it expects two directories up. In etcd's
	// repository, that is outside the module.
	return os.WriteFile(filepath.Join(filepath.Dir(dir), exampleConfigName), exampleConfig, 0o644)
}

const exampleConfigName = "etcd.conf.yml.sample"

// editAPIServer patches the storage tests to start a server process instead of an embedded etcd.
func editAPIServer(dir string) error {
	pkg := filepath.Join(dir, "pkg/storage/etcd3/testserver")
	if err := os.WriteFile(filepath.Join(pkg, "server_process.go"), serverProcess, 0o644); err != nil {
		return err
	}
	file := filepath.Join(pkg, "test_server.go")
	return replaceIn(file, []replacement{
		{`\te, err := embed\.StartEtcd\(cfg\)\n(?s:.*?)\n\t\}\(\)\n`, "\tendpoints := startProcess(t, cfg)\n"},
		{`e\.Server\.Cluster\(\)\.ClientURLs\(\)`, "endpoints"},
	})
}

// replacement is a regular expression and its substitute. The pattern must match exactly once, so that an
// incompatible module version fails instead of being patched incorrectly.
type replacement struct{ pattern, with string }

func replaceIn(file string, replacements []replacement) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for _, r := range replacements {
		re := regexp.MustCompile(r.pattern)
		if n := len(re.FindAllIndex(text, -1)); n != 1 {
			return fmt.Errorf("patch %s: pattern %q matches %d times, want exactly once", file, r.pattern, n)
		}
		text = re.ReplaceAllLiteral(text, []byte(r.with))
	}
	return os.WriteFile(file, text, 0o644)
}
