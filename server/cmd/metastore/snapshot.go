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

// newSnapshot has etcdutl's commands and flags for snapshot files.
func newSnapshot() *cobra.Command {
	c := &cobra.Command{
		Use:   "snapshot",
		Short: "Look at a snapshot of etcd or MetaStore, or make a data dir from it",
		Args:  cobra.NoArgs,
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.PersistentFlags().StringP("write-out", "w", "simple", "Output format of status: "+strings.Join(statusFormats, ", ")+".")
	c.AddCommand(newSnapshotRestore(), newSnapshotStatus())
	return c
}

// oneFile wants one argument.
func oneFile(_ *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return usage(fmt.Errorf("one snapshot file is needed, %d arguments are given", len(args)))
}

func usage(err error) error { return &exit.Error{Code: exit.Usage, Err: err} }

func newSnapshotRestore() *cobra.Command {
	c := config.Default()
	var o storage.RestoreOptions
	var peerURLs, level string
	var markCompacted, skipHash bool
	cmd := &cobra.Command{
		Use:   "restore FILE --data-dir DIR",
		Short: "Make a new data dir from a snapshot of etcd v3.5 to v3.7 or of MetaStore",
		Args:  oneFile,
	}
	fs := cmd.Flags()
	fs.StringVar(&c.Name, "name", c.Name, "Human-readable name for this member.")
	fs.StringVar(&c.DataDir, "data-dir", "", "Path to the new data directory; ${name}.metastore when not given.")
	serverflags.RegisterEngine(fs, &c.StorageEngine)
	fs.StringVar(&c.InitialCluster, "initial-cluster", "", "Members of the new cluster, as name=URL pairs; this member alone when not given.")
	fs.StringVar(&c.InitialClusterToken, "initial-cluster-token", c.InitialClusterToken, "Token of the new cluster.")
	fs.StringVar(&peerURLs, "initial-advertise-peer-urls", "http://localhost:2380", "This member's peer URLs.")
	fs.BoolVar(&skipHash, "skip-hash-check", false, "Do not look for the file's sha256 (needed if it was copied from a data dir of etcd).")
	fs.Uint64Var(&o.BumpRevision, "bump-revision", 0, "Revisions to add to the newest one; goes with --mark-compacted.")
	fs.BoolVar(&markCompacted, "mark-compacted", false, "Mark the newest revision as compacted; goes with --bump-revision.")
	fs.StringVar(&level, "log-level", "info", "debug, info, warn, error, dpanic, panic or fatal.")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if markCompacted != (o.BumpRevision > 0) {
			return usage(errors.New("--mark-compacted and a --bump-revision above 0 go together: give both or none"))
		}
		if c.Logger, err = logging.NewStderr(level); err != nil {
			return usage(err)
		}
		serverflags.WarnIfMemoryFallback(c.Logger, fs)
		if c.AdvertisePeerURLs, err = config.ParseURLs("initial-advertise-peer-urls", peerURLs); err != nil {
			return usage(err)
		}
		if c.DataDir == "" {
			c.DataDir = c.Name + ".metastore"
		}
		o.File, c.AsEtcd = args[0], !fs.Changed(serverflags.EngineFlag)
		if skipHash {
			o.Check = etcdsnap.HashSkipped
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return storage.Restore(ctx, c, o)
	}
	return cmd
}
