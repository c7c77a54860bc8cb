package serverflags

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

// buildLog returns the log output of build.
func buildLog(t *testing.T, args []string, file string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "log")
	if file != "" {
		file += "log-outputs: [" + name + "]\n"
	}
	f, fs := newFlags()
	args = append([]string{"--log-outputs=" + name}, args...)
	if file != "" {
		config := filepath.Join(t.TempDir(), "c.yaml")
		if err := os.WriteFile(config, []byte(file), 0o600); err != nil {
			t.Fatal(err)
		}
		args = append(args, "--config-file="+config)
	}
	if err := fs.Parse(args); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Config(fs); err != nil {
		t.Fatal(err)
	}
	logging.Sync()
	log, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(log)
}

// Enum flags accept the spellings that MetaStoreCluster uses.
func TestEnumSpellingsFromCRD(t *testing.T) {
	c, err := build(t, []string{"--storage-engine=Memory", "--auto-compaction-mode=Revision", "--rocksdb-compression=ZSTD"}, "")
	if err != nil || c.StorageEngine != config.EngineMemory || c.AutoCompactionMode != "revision" ||
		c.RocksDBOptions.Compression != rocksdb.ZSTDCompression {
		t.Errorf("engine %q, compaction %q, compression %q, %v", c.StorageEngine, c.AutoCompactionMode, c.RocksDBOptions.Compression, err)
	}
	f, fs := newFlags()
	if err := fs.Parse([]string{"--storage-engine=RocksDB"}); err != nil || f.cfg.StorageEngine != config.EngineRocksDB {
		t.Errorf("engine %q, %v", f.cfg.StorageEngine, err)
	}
	if c, err := build(t, nil, "storage-engine: Memory\n"); err != nil || c.StorageEngine != config.EngineMemory {
		t.Errorf("from a file: engine %q, %v", c.StorageEngine, err)
	}
}

// A binary without RocksDB logs a warning, unless the memory engine was requested explicitly.
func TestMemoryFallbackIsLogged(t *testing.T) {
	const told = "built without RocksDB"
	if log := buildLog(t, nil, ""); strings.Contains(log, told) == rocksdb.IsCompiledIn {
		t.Errorf("RocksDB is built in: %v; the log is %s", rocksdb.IsCompiledIn, log)
	}
	if log := buildLog(t, []string{"--storage-engine=memory"}, ""); strings.Contains(log, told) {
		t.Errorf("the memory engine was asked for, and the log is %s", log)
	}
}

// In etcd, --wal-dir moves the WAL to another disk. MetaStore ignores the flag, and logs an error.
func TestWALDirIsAnError(t *testing.T) {
	for _, log := range []string{
		buildLog(t, []string{"--storage-engine=memory", "--wal-dir=/fast"}, ""),
		buildLog(t, []string{"--storage-engine=memory"}, "wal-dir: /fast\n"),
	} {
		if !strings.Contains(log, `"level":"error"`) || !strings.Contains(log, "--wal-dir has no effect") ||
			!strings.Contains(log, "/fast") {
			t.Errorf("the log is %s", log)
		}
	}
}

// A config file overrides etcd's flags, and the log lists the ignored ones. It does not override MetaStore's
// own flags.
func TestFlagsWithConfigFile(t *testing.T) {
	c, err := build(t, []string{"--storage-engine=memory", "--force-new-cluster-once=word"}, "name: a\n")
	if err != nil || c.ForceNewClusterToken != "word" {
		t.Errorf("the word is %q, %v", c.ForceNewClusterToken, err)
	}
	etcd := etcdFlags()
	_, fs := newFlags()
	fs.VisitAll(func(fl *pflag.Flag) {
		inFile := []string{allowedClientCNsFlag, clientSkipSANFlag} // etcd has these only as config file keys
		ofEtcd := etcd.Lookup(fl.Name) != nil || fl.Hidden || slices.Contains(inFile, fl.Name)
		if isMetaStoreFlag(fl) == ofEtcd {
			t.Errorf("--%s is etcd's: %v", fl.Name, ofEtcd)
		}
	})
	log := buildLog(t, []string{"--storage-engine=memory", "--pre-vote=false"}, "name: a\n")
	if !strings.Contains(log, "are ignored because a config file is used") || !strings.Contains(log, "--pre-vote") ||
		strings.Contains(log, "--storage-engine") {
		t.Errorf("the log is %s", log)
	}
}

func TestFeatureGatesAccumulate(t *testing.T) {
	c, err := build(t, []string{
		"--storage-engine=memory", "--feature-gates=InitialCorruptCheck=true", "--feature-gates=CompactHashCheck=true",
	}, "")
	if err != nil || !c.FeatureGates.Enabled(config.InitialCorruptCheck) || !c.FeatureGates.Enabled(config.CompactHashCheck) {
		t.Errorf("the gates are %v, %v", c.FeatureGates, err)
	}
}

// Flags of older etcd releases, such as those that kubeadm passes, are rejected with the names of their
// replacements.
func TestFlagsOfEarlierReleases(t *testing.T) {
	for _, c := range []struct{ args, says string }{
		{"--name=m --experimental-initial-corrupt-check=true --experimental-watch-progress-notify-interval=5s --snapshot-count=10000",
			"--experimental-initial-corrupt-check is now --feature-gates=InitialCorruptCheck=true, " +
				"--experimental-watch-progress-notify-interval is now --watch-progress-notify-interval"},
		{"-enable-v2 -peer-ca-file x", "--enable-v2 has been removed, --peer-ca-file is now --peer-trusted-ca-file"},
		{"--name --enable-v2 --pre-vote", ""},
		{"--no-such-flag --experimental-nonsense", ""},
		{"-- --enable-v2", ""},
	} {
		_, fs := newFlags()
		err := CheckRemovedFlags(fs, NormalizeDashes(fs, strings.Fields(c.args)))
		if (err == nil) != (c.says == "") || err != nil && !strings.HasSuffix(err.Error(), c.says) {
			t.Errorf("%s: %v, want %q", c.args, err, c.says)
		}
	}
	t.Setenv("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "true")
	t.Setenv("ETCD_EXPERIMENTAL_MAX_LEARNERS", "2")
	log := buildLog(t, []string{"--storage-engine=memory"}, "")
	for _, replacement := range []string{`"now":"ETCD_FEATURE_GATES=InitialCorruptCheck=true"`, `"now":"ETCD_MAX_LEARNERS"`} {
		if !strings.Contains(log, replacement) {
			t.Errorf("%s is missing in %s", replacement, log)
		}
	}
}

// Without --data-dir, a member refuses to start empty next to etcd's default data directory. A member that
// already has its own data there still starts.
func TestDefaultDataDirOfEtcd(t *testing.T) {
	t.Chdir(t.TempDir())
	configure := func() error {
		var f Flags
		fs := pflag.NewFlagSet("metastore", pflag.ContinueOnError)
		f.Register(fs)
		if err := fs.Parse([]string{"--name=m", "--log-level=error"}); err != nil {
			t.Fatal(err)
		}
		_, err := f.Config(fs)
		return err
	}
	if err := errors.Join(configure(), os.MkdirAll("m.etcd/member/snap", 0o700)); err != nil {
		t.Fatal(err)
	}
	if err := configure(); err == nil ||
		!strings.Contains(err.Error(), "--data-dir=m.etcd --convert-etcd-data") {
		t.Errorf("next to etcd's data: %v", err)
	}
	if err := errors.Join(os.Mkdir("m.metastore", 0o700), os.WriteFile("m.metastore/MARKER", nil, 0o600), configure()); err != nil {
		t.Errorf("with data of its own: %v", err)
	}
}
