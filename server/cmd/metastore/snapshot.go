package main

import (
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/cmd/metastore/serverflags"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/etcdsnap"
)

// newSnapshotCommand returns the equivalent of etcdutl's snapshot command.
func newSnapshotCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "Inspect or restore an etcd or MetaStore snapshot file",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	registerStatusFormatFlag(c)
	c.AddCommand(newSnapshotRestoreCommand(), newSnapshotStatusCommand())
	return c
}

func registerStatusFormatFlag(c *cobra.Command) {
	c.PersistentFlags().StringP(writeOutFlag, "w", formatSimple,
		"Output format of the status command: "+strings.Join(snapshotStatusFormats, ", ")+".")
	registerJSONFlag(c.PersistentFlags())
}

// noEffectUsage begins the help text of an etcdutl flag that MetaStore ignores.
const noEffectUsage = "Accepted for etcdutl compatibility, but has no effect: "

// requireOneFile is a cobra argument validator that requires exactly one snapshot file.
func requireOneFile(_ *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return usageError(fmt.Errorf("expected one argument, the snapshot file, but got %d", len(args)))
}

func usageError(err error) error { return &exit.Error{Code: exit.InvalidUsage, Err: err} }

func newSnapshotRestoreCommand() *cobra.Command {
	c := config.Default()
	var o storage.RestoreOptions
	var peerURLs, level string
	var markCompacted, skipHash bool
	dirSuffix := ".metastore"
	if standsInForEtcd() {
		dirSuffix = ".etcd"
	}
	cmd := &cobra.Command{
		Use:   "restore FILE --data-dir DIR",
		Short: "Create a data directory from a snapshot of etcd v3.5 to v3.7 or MetaStore",
		Args:  requireOneFile,
	}
	fs := cmd.Flags()
	fs.StringVar(&c.Name, "name", c.Name, "Human-readable name for this member.")
	fs.StringVar(&c.DataDir, "data-dir", "", "Path to the new data directory (default ${name}"+dirSuffix+").")
	serverflags.RegisterStorageEngineFlag(fs, &c.StorageEngine)
	fs.StringVar(&c.InitialCluster, "initial-cluster", "", "Members of the new cluster, as name=URL pairs (default: only this member).")
	fs.StringVar(&c.InitialClusterToken, "initial-cluster-token", c.InitialClusterToken, "Initial cluster token of the new cluster.")
	fs.StringVar(&peerURLs, "initial-advertise-peer-urls", "http://localhost:2380", "List of this member's peer URLs to advertise to "+
		"the rest of the cluster.")
	fs.BoolVar(&skipHash, "skip-hash-check", false,
		"Skip the snapshot's SHA-256 check. Required if the file was copied from an etcd data directory.")
	fs.Uint64Var(&o.RevisionBumpAmount, "bump-revision", 0, "Increase the latest revision by this amount. Requires --mark-compacted.")
	fs.BoolVar(&markCompacted, "mark-compacted", false, "Mark the latest revision as compacted. Requires --bump-revision.")
	fs.StringVar(&level, "log-level", "info", "Log level: debug, info, warn, error, dpanic, panic or fatal.")
	walDir := fs.String("wal-dir", "", noEffectUsage+"the WAL is always in the data directory.")
	fs.Uint64("initial-memory-map-size", 0, noEffectUsage+"the database is not memory-mapped.")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if markCompacted != (o.RevisionBumpAmount > 0) {
			return usageError(errors.New("--mark-compacted and a --bump-revision greater than 0 must be specified together"))
		}
		if c.Logger, err = logging.NewStderrLogger(level); err != nil {
			return usageError(err)
		}
		if *walDir != "" {
			c.Logger.Warn("--wal-dir has no effect: the WAL is always in the data directory")
		}
		serverflags.WarnIfFallingBackToMemoryEngine(c.Logger, fs)
		if c.AdvertisePeerURLs, err = config.ParseURLs("initial-advertise-peer-urls", peerURLs); err != nil {
			return usageError(err)
		}
		if c.DataDir == "" {
			c.DataDir = c.Name + dirSuffix
		}
		o.SnapshotPath = args[0]
		c.WritesEtcdDBPlaceholder = standsInForEtcd() || !fs.Changed(serverflags.StorageEngineFlag)
		if skipHash {
			o.HashCheck = etcdsnap.HashSkipped
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return storage.Restore(ctx, c, o)
	}
	return cmd
}
