package main

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/store/engine/rocksdb"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/test/system/member"
)

// Each invalid setting makes the member exit with the right code and a one-line error.
func TestInvalidSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		args []string
		code int
		says string
	}{
		{"unknown flag", []string{"--no-such-flag"}, exit.InvalidUsage, "unknown flag: --no-such-flag"},
		{"argument", []string{"put"}, exit.InvalidUsage, `"put" is not a valid command line argument`},
		{"engine", []string{"--storage-engine=bolt"}, exit.InvalidUsage, "--storage-engine=bolt is not valid: expected rocksdb or memory"},
		{
			"scheme", []string{"--listen-peer-urls=tcp://127.0.0.1:1"}, exit.InvalidUsage,
			"--listen-peer-urls=tcp://127.0.0.1:1 is not valid",
		},
		{
			"no port", []string{"--listen-client-urls=http://127.0.0.1", "--advertise-client-urls=http://127.0.0.1:1"},
			exit.InvalidUsage, "a URL with a host and a port",
		},
		{"host name", []string{"--listen-peer-urls=http://example.test:2380"}, exit.InvalidUsage, "a URL with an IP address"},
		{"unparsable", []string{"--listen-peer-urls=http://%zz"}, exit.InvalidUsage, "--listen-peer-urls=http://%zz is not valid"},
		{
			"election", []string{"--election-timeout=200"}, exit.InvalidUsage,
			"--election-timeout=200 is not valid: expected at least five times the heartbeat interval, 500 ms",
		},
		{"not a number", []string{"--snapshot-count=many"}, exit.InvalidUsage, `"--snapshot-count"`},
		{"compaction", []string{"--auto-compaction-retention=soon"}, exit.InvalidUsage, "--auto-compaction-retention=soon is not valid"},
		{
			"compaction mode", []string{"--auto-compaction-mode=daily"}, exit.InvalidUsage,
			"--auto-compaction-mode=daily is not valid: expected periodic or revision",
		},
		{"log level", []string{"--log-level=loud"}, exit.InvalidUsage, "--log-level=loud is not valid"},
		{
			"not in the list", []string{"--name=x", "--initial-cluster=y=http://127.0.0.1:2380"}, exit.InvalidUsage,
			`a list that contains this member's name, "x"`,
		},
		{"advertise", []string{"--listen-client-urls=http://127.0.0.1:0"}, exit.InvalidUsage, "--advertise-client-urls is required"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := member.New(t, "m", config.EngineMemory)
			runWith(m, c.args...)
			if code := m.WaitForExitCode(10 * time.Second); code != c.code {
				t.Errorf("exit code %d, want %d", code, c.code)
			}
			if out := m.Output.String(); !strings.Contains(out, c.says) || !strings.Contains(out, "metastore: ") {
				t.Errorf("it says:\n%s\nwant: %s", out, c.says)
			}
		})
	}
}

// runWith starts the member with only these flags and a data directory.
func runWith(m *member.Member, args ...string) {
	m.T.Helper()
	m.InitialCluster, m.Flags = "", nil
	m.StartWithArgs(append([]string{"--data-dir=" + m.Dir}, args...))
}

func TestRocksDBKnobsAreChecked(t *testing.T) {
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		m := member.New(t, "m", config.EngineRocksDB)
		m.Start()
		if code := m.WaitForExitCode(10 * time.Second); code != exit.InvalidUsage ||
			!strings.Contains(m.Output.String(), "built without RocksDB") {
			t.Fatalf("exit code %d:\n%s", code, m.Output)
		}
		return
	}
	m := member.New(t, "m", config.EngineRocksDB)
	m.Flags = []string{"--rocksdb-level0-slowdown-writes-trigger=2", "--rocksdb-level0-file-num-compaction-trigger=4"}
	m.Start()
	if code := m.WaitForExitCode(10 * time.Second); code != exit.InvalidUsage ||
		!strings.Contains(m.Output.String(), "Level0SlowdownWritesTrigger") {
		t.Fatalf("exit code %d:\n%s", code, m.Output)
	}
}

func TestConfigFile(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	file := filepath.Join(t.TempDir(), "m.yaml")
	write := func(content string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("name: from-file\ndata-dir: " + m.Dir + "\nstorage-engine: memory\n" +
		"listen-client-urls: http://" + m.ClientAddr + "\nadvertise-client-urls: http://" + m.ClientAddr + "\n" +
		"listen-peer-urls: http://" + m.PeerAddr + "\ninitial-advertise-peer-urls: http://" + m.PeerAddr + "\n" +
		"initial-cluster: from-file=http://" + m.PeerAddr + "\n")
	m.StartWithArgs([]string{"--config-file=" + file})
	m.WaitServing()
	list, err := member.Connect(t, m).MemberList(member.ContextWithTimeout(t, 5*time.Second))
	if err != nil || list.Members[0].Name != "from-file" {
		t.Fatalf("%v, %v", list, err)
	}
	m.Terminate()

	write("max-txn-ops: many\n")
	m.StartWithArgs([]string{"--config-file=" + file})
	if code := m.WaitForExitCode(10 * time.Second); code != exit.InvalidUsage ||
		!strings.Contains(m.Output.String(), "max-txn-ops: many is not valid") {
		t.Fatalf("exit code %d:\n%s", code, m.Output)
	}
}

func TestEnvironment(t *testing.T) {
	t.Setenv("ETCD_NAME", "from-env")
	t.Setenv("ETCD_STORAGE_ENGINE", "bolt")
	m := member.New(t, "m", config.EngineMemory)
	runWith(m)
	if code := m.WaitForExitCode(10 * time.Second); code != exit.InvalidUsage ||
		!strings.Contains(m.Output.String(), "--storage-engine=bolt") {
		t.Fatalf("exit code %d:\n%s", code, m.Output)
	}
}

// The contents of the data directory determine whether a member may start.
func TestDataDir(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name string
		harm func(t *testing.T, m *member.Member)
		code int
		says string
	}{
		{"somebody else's files", func(t *testing.T, m *member.Member) {
			m.Dir = filepath.Join(t.TempDir(), "other")
			if err := os.MkdirAll(filepath.Join(m.Dir, "member", "wal"), 0o700); err != nil {
				t.Fatal(err)
			}
		}, exit.WrongDataDir, "no MetaStore marker"},
		{"another token", func(_ *testing.T, m *member.Member) {
			m.Flags = []string{"--initial-cluster-token=other"}
		}, exit.WrongDataDir, `belongs to the cluster with the token "etcd-cluster"`},
		{"newer format", func(t *testing.T, m *member.Member) {
			rewriteMarker(t, m, fmt.Sprint(`"format":`, state.MaxSupportedFeatureLevel),
				fmt.Sprint(`"format":`, state.MaxSupportedFeatureLevel+1))
		}, exit.VersionTooOld, "run a newer version"},
		{"damaged marker", func(t *testing.T, m *member.Member) {
			corruptFile(t, filepath.Join(m.Dir, "MARKER"), 20)
		}, exit.DataCorrupt, "does not match its checksum"},
		{"log gone", func(t *testing.T, m *member.Member) {
			if err := os.RemoveAll(filepath.Join(m.Dir, "log")); err != nil {
				t.Fatal(err)
			}
		}, exit.DataCorrupt, "the log is empty"},
		{"engine pointer damaged", func(t *testing.T, m *member.Member) {
			if err := os.WriteFile(filepath.Join(m.Dir, "engine", "CURRENT"), []byte("first\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}, exit.DataCorrupt, "instead of an engine number"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := member.New(t, "m", config.EngineMemory)
			m.Start()
			m.WaitServing()
			m.Terminate()
			c.harm(t, m)
			m.Start()
			if code := m.WaitForExitCode(10 * time.Second); code != c.code {
				t.Errorf("exit code %d, want %d", code, c.code)
			}
			if !strings.Contains(m.Output.String(), c.says) {
				t.Errorf("it says:\n%s\nwant: %s", member.LastLines(m.Output.String(), 3), c.says)
			}
		})
	}
}

func TestDataDirInUse(t *testing.T) {
	t.Parallel()
	m := member.New(t, "m", config.EngineMemory)
	m.Start()
	m.WaitServing()
	again := member.New(t, "m", config.EngineMemory)
	again.Dir = m.Dir
	again.Start()
	if code := again.WaitForExitCode(10 * time.Second); code != exit.DataDirLocked ||
		!strings.Contains(again.Output.String(), "in use by another process") {
		t.Fatalf("exit code %d:\n%s", code, again.Output)
	}
}

func TestEngineOfDataDirStays(t *testing.T) {
	t.Parallel()
	if !rocksdb.IsCompiledIn {
		t.Log("one engine in this build: another one cannot be asked for")
		return
	}
	m := member.New(t, "m", config.EngineRocksDB)
	m.Start()
	m.WaitServing()
	m.Terminate()
	m.Engine = config.EngineMemory
	m.Start()
	if code := m.WaitForExitCode(10 * time.Second); code != exit.WrongDataDir ||
		!strings.Contains(m.Output.String(), "was written by the rocksdb engine") {
		t.Fatalf("exit code %d:\n%s", code, m.Output)
	}
}

// rewriteMarker modifies the marker as a newer version would write it, including the checksum.
func rewriteMarker(t *testing.T, m *member.Member, old, replacement string) {
	t.Helper()
	name := filepath.Join(m.Dir, "MARKER")
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	text, _, _ := strings.Cut(string(b), "\n")
	text = strings.Replace(text, old, replacement, 1)
	sum := crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli))
	if err := os.WriteFile(name, fmt.Appendf(nil, "%s\n%08x\n", text, sum), 0o600); err != nil {
		t.Fatal(err)
	}
}

func corruptFile(t *testing.T, file string, at int) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	b[at] ^= 4
	if err := os.WriteFile(file, b, 0o600); err != nil {
		t.Fatal(err)
	}
}
