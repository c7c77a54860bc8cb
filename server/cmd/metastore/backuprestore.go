package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/cmd/metastore/serverflags"
	"metastore.io/metastore/server/node/config"
)

const (
	maxLevelFlag     = "max-feature-level"
	maxLevelVariable = "METASTORE_MAX_FEATURE_LEVEL"
)

func (f *backupFlags) restore() *cobra.Command {
	o := backup.RestoreOptions{Member: config.Default()}
	m := &o.Member
	var peerURLs string
	var markCompacted bool
	c := &cobra.Command{Use: "restore NAME --from DESTINATION --data-dir DIR", Short: "Make a member's data dir from a backup"}
	f.storeFlags(c.Flags(), "from", "Where the backup is")
	f.identityFlag(c.Flags())
	f.clusterFlag(c.Flags())
	fs := c.Flags()
	fs.StringVar(&m.DataDir, "data-dir", "", "Data dir to make; its folder needs room for two more of it.")
	fs.StringVar(&m.Name, "name", m.Name, "Human-readable name for this member.")
	serverflags.RegisterEngine(fs, &m.StorageEngine)
	fs.StringVar(&m.InitialCluster, "initial-cluster", "", "Members of the new cluster, as name=URL pairs; this member alone when not given.")
	fs.StringVar(&m.InitialClusterToken, "initial-cluster-token", m.InitialClusterToken, "Token of the new cluster.")
	fs.StringVar(&peerURLs, "initial-advertise-peer-urls", "http://localhost:2380", "This member's peer URLs.")
	fs.Uint64Var(&o.BumpRevision, "bump-revision", 0, "Revisions to add to the newest one; goes with --mark-compacted.")
	fs.BoolVar(&markCompacted, "mark-compacted", false, "Mark the newest revision as compacted; goes with --bump-revision.")
	fs.StringVar(&o.Once, "once", "", "Word of this restore: the data dir may exist and is kept beside; repeating it with the same arguments is safe.")
	fs.BoolVar(&o.EtcdSnapshot, "etcd-snapshot", false, "NAME is a bare snapshot file of etcd or MetaStore.")
	fs.Uint32Var((*uint32)(&o.MaxLevel), maxLevelFlag, 0, "Highest feature level at which the new cluster starts, so that it can roll back to an older version; also "+maxLevelVariable+".")
	untilFlags(fs, &o.Until)
	fs.StringVar(&o.Keyspace, "keyspace", "", "Keyspace of --until-revision; default when not given.")
	c.RunE = f.run(1, func(ctx context.Context, cmd *cobra.Command, args []string) (_ *backupResult, err error) {
		if markCompacted != (o.BumpRevision > 0) {
			return nil, usage(errors.New("--mark-compacted and a --bump-revision above 0 go together: give both or none"))
		}
		// The operator uses the variable, because older versions would reject the flag.
		if v := os.Getenv(maxLevelVariable); v != "" && !fs.Changed(maxLevelFlag) {
			if err := fs.Set(maxLevelFlag, v); err != nil {
				return nil, usage(fmt.Errorf("%s: %w", maxLevelVariable, err))
			}
		}
		if m.AdvertisePeerURLs, err = config.ParseURLs("initial-advertise-peer-urls", peerURLs); err != nil {
			return nil, usage(err)
		}
		if m.Logger, err = logging.NewStderr(f.logLevel); err != nil {
			return nil, usage(err)
		}
		serverflags.WarnIfMemoryFallback(m.Logger, fs)
		m.AsEtcd = !fs.Changed(serverflags.EngineFlag)
		o.Name, o.From, o.Codec, o.ClusterID, o.Logger = args[0], f.location, f.codec, f.clusterID, m.Logger
		done, err := backup.Restore(ctx, o)
		if err != nil {
			return nil, err
		}
		return restoredResult(cmd, done), nil
	})
	return c
}

func (f *backupFlags) onceCommand(c *cobra.Command, work func(dir, once string) (message string, err error)) *cobra.Command {
	var dir string
	c.Flags().StringVar(&dir, "data-dir", "", "Data dir of the restore.")
	c.Flags().StringVar(&f.once, "once", "", "Word of the restore.")
	c.RunE = f.run(0, func(_ context.Context, cmd *cobra.Command, _ []string) (*backupResult, error) {
		message, err := work(dir, f.once)
		if message != "" {
			fmt.Fprintln(cmd.OutOrStdout(), message)
		}
		return &backupResult{Message: message}, err
	})
	return c
}

func (f *backupFlags) undo() *cobra.Command {
	return f.onceCommand(&cobra.Command{Use: "undo --data-dir DIR --once WORD", Short: "Put back the data dir that a restore has replaced"}, backup.Undo)
}

func (f *backupFlags) finished() *cobra.Command {
	return f.onceCommand(&cobra.Command{Use: "finish --data-dir DIR --once WORD", Short: "Delete the data dir that a restore has replaced, or that undo has kept"},
		backup.Finish)
}
