package hack

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

// systemWithoutApt returns a PATH with only the commands that the build scripts need, and with the
// given shell scripts.
func systemWithoutApt(t *testing.T, scripts map[string]string) string {
	t.Helper()
	bin := t.TempDir()
	for _, name := range strings.Fields("bash cksum cut dirname env grep head mktemp rm tail tr uname") {
		path, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(path, filepath.Join(bin, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return bin
}

func runScript(path string, env []string, args ...string) (stdout, stderr string, err error) {
	var out, errs bytes.Buffer
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Env, cmd.Stdout, cmd.Stderr = append([]string{"PATH=" + path, "CXX=c++"}, env...), &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// fakeCompiler returns a compiler script that reports the given RocksDB header version, and exits with
// linkExit when linking.
func fakeCompiler(version, linkExit string) string {
	return `case "$*" in *" -E "*) while read -r _; do :; done; echo ` + version +
		` ;; *) echo "cannot find -lrocksdb"; exit ` + linkExit + ` ;; esac`
}

func TestUnusableRocksDB(t *testing.T) {
	for reason, scripts := range map[string]map[string]string{
		"no C++ compiler (c++) is installed":  nil,
		"RocksDB's headers are not installed": {"c++": "exit 1"},
		"RocksDB 6.11.4 is too old":           {"c++": fakeCompiler("6 11 4", "0")},
		"RocksDB 9.10.0 does not link":        {"c++": fakeCompiler("9 10 0", "1")},
	} {
		path := systemWithoutApt(t, scripts)
		stdout, stderr, err := runScript(path, nil, "build/find-rocksdb.sh", "--or-none")
		if err != nil || stdout != "none\n" || strings.Count(stderr, "\n") != 1 ||
			!strings.Contains(stderr, "memory engine only: "+reason) || !strings.Contains(stderr, "brew install rocksdb") {
			t.Errorf("%s: make run and make test get %q, %q, %v", reason, stdout, stderr, err)
		}
		for _, args := range [][]string{{"build/find-rocksdb.sh"}, {"build/find-rocksdb.sh", "--static", "-static"}} {
			if stdout, stderr, err := runScript(path, nil, args...); err == nil || stdout != "" || !strings.Contains(stderr, reason) {
				t.Errorf("%s: %v must fail, but gives %q, %q, %v", reason, args, stdout, stderr, err)
			}
		}
	}
}

// writePrefix creates a RocksDB installation with an empty header and library.
func writePrefix(t *testing.T, prefix, library string) {
	t.Helper()
	if err := os.CopyFS(prefix, fstest.MapFS{"include/rocksdb/version.h": {}, library: {}}); err != nil {
		t.Fatal(err)
	}
}

func TestRocksDBPrefixLayouts(t *testing.T) {
	path := systemWithoutApt(t, map[string]string{"c++": fakeCompiler("10 2 1", "0")})
	here, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for library, want := range map[string]string{
		"lib64/librocksdb.so":  "/lib64' '-lrocksdb' '-luring'",
		"lib/librocksdb.a":     "'-lrocksdb' '-lsnappy'",
		"lib/librocksdb.dylib": "'-L" + here + "/",
		"other/librocksdb.so":  "RocksDB's library is not in",
	} {
		prefix := t.TempDir()
		writePrefix(t, prefix, library)
		relative := strings.Repeat("../", 32) + prefix
		stdout, stderr, _ := runScript(path,
			[]string{"PWD=" + here, "ROCKSDB_PREFIX=" + relative, "ROCKSDB_LDFLAGS=-luring"}, "build/rocksdb.sh", "env")
		if !strings.Contains(stdout+stderr, want) {
			t.Errorf("%s: want %q in\n%s%s", library, want, stdout, stderr)
		}
	}
}

func TestRocksDBIsFoundWithoutApt(t *testing.T) {
	homebrew := filepath.Join(t.TempDir(), "with space")
	prefix := filepath.Join(homebrew, "opt", "rocksdb")
	writePrefix(t, prefix, "lib/librocksdb.so")
	for name, c := range map[string]struct{ tool, script, env string }{
		"ROCKSDB_PREFIX": {"brew", "echo /elsewhere", "ROCKSDB_PREFIX=" + prefix},
		"Homebrew":       {"brew", `echo "$HOMEBREW"`, "HOMEBREW=" + homebrew},
		"pkg-config": {"pkg-config",
			`case $1 in *=includedir) echo "\"$P\"/include" ;; *=libdir) echo "\"$P\"/lib" ;; *-only-*) echo -X ;; esac`,
			"P=" + prefix},
	} {
		path := systemWithoutApt(t, map[string]string{"c++": fakeCompiler("10 2 1", "0"), c.tool: c.script})
		if stdout, stderr, err := runScript(path, []string{c.env}, "build/find-rocksdb.sh", "--or-none"); stdout != "10.2.1\n" ||
			stderr != "" || err != nil {
			t.Errorf("%s: got %q, %q, %v", name, stdout, stderr, err)
		}
		env, stderr, err := runScript(path, []string{c.env}, "build/rocksdb.sh", "env")
		for _, flag := range []string{"'-I" + prefix + "/include'", "'-L" + prefix + "/lib'", "_HEADERS=10.2.1-"} {
			if !strings.Contains(env, flag) {
				t.Errorf("%s: the cgo flags lack %s: %v\n%s%s", name, flag, err, env, stderr)
			}
		}
	}
}
