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
	maxFeatureLevelFlag   = "max-feature-level"
	maxFeatureLevelEnvVar = "METASTORE_MAX_FEATURE_LEVEL"
)

func (f *backupFlags) newRestoreCommand() *cobra.Command {
	o := backup.RestoreOptions{MemberConfig: config.Default()}
	m := &o.MemberConfig
	var peerURLs string
	var markCompacted bool
	c := &cobra.Command{Use: "restore NAME --from DESTINATION --data-dir DIR", Short: "Create a member's data directory from a backup"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backup")
	f.registerAgeIdentityFlag(c.Flags())
	f.registerClusterIDFlag(c.Flags())
	fs := c.Flags()
	fs.StringVar(&m.DataDir, "data-dir", "",
		"Data directory to create. Its parent directory needs free space for up to twice the size of the data.")
	fs.StringVar(&m.Name, "name", m.Name, "Human-readable name for this member.")
	serverflags.RegisterStorageEngineFlag(fs, &m.StorageEngine)
	fs.StringVar(&m.InitialCluster, "initial-cluster", "", "Members of the new cluster, as name=URL pairs (default: only this member).")
	fs.StringVar(&m.InitialClusterToken, "initial-cluster-token", m.InitialClusterToken, "Initial cluster token of the new cluster.")
	fs.StringVar(&peerURLs, "initial-advertise-peer-urls", "http://localhost:2380", "List of this member's peer URLs to advertise to "+
		"the rest of the cluster.")
	fs.Uint64Var(&o.RevisionBump, "bump-revision", 0, "Increase the latest revision by this amount. Requires --mark-compacted.")
	fs.BoolVar(&markCompacted, "mark-compacted", false, "Mark the latest revision as compacted. Requires --bump-revision.")
	fs.StringVar(&o.RestoreID, "once", "", "ID of this restore, chosen by you. With an ID, an existing data directory is replaced and "+
		"kept for undo, and repeating the restore with the same arguments is safe.")
	fs.BoolVar(&o.IsEtcdSnapshot, "etcd-snapshot", false, "Treat NAME as a raw snapshot file from etcd or MetaStore.")
	fs.Uint32Var((*uint32)(&o.MaxFeatureLevel), maxFeatureLevelFlag, 0,
		"Maximum feature level of the new cluster, so that it can be rolled "+
			"back to an older version. Can also be set with "+maxFeatureLevelEnvVar+".")
	registerRecoveryTargetFlags(fs, &o.RecoveryTarget)
	fs.StringVar(&o.TargetRevisionKeyspace, "keyspace", "", "Keyspace that --until-revision refers to (default: the default keyspace).")
	c.RunE = f.newRunFunc(1, func(ctx context.Context, _ *cobra.Command, args []string) (_ *backupResult, err error) {
		if markCompacted != (o.RevisionBump > 0) {
			return nil, usageError(errors.New("--mark-compacted and a --bump-revision greater than 0 must be specified together"))
		}
		// The operator passes this setting as an environment variable, because older MetaStore versions would
		// reject the unknown flag.
		if v := os.Getenv(maxFeatureLevelEnvVar); v != "" && !fs.Changed(maxFeatureLevelFlag) {
			if err := fs.Set(maxFeatureLevelFlag, v); err != nil {
				return nil, usageError(fmt.Errorf("%s: %w", maxFeatureLevelEnvVar, err))
			}
		}
		if m.AdvertisePeerURLs, err = config.ParseURLs("initial-advertise-peer-urls", peerURLs); err != nil {
			return nil, usageError(err)
		}
		if m.Logger, err = logging.NewStderrLogger(f.logLevel); err != nil {
			return nil, usageError(err)
		}
		serverflags.WarnIfFallingBackToMemoryEngine(m.Logger, fs)
		m.WritesEtcdDBPlaceholder = !fs.Changed(serverflags.StorageEngineFlag)
		o.BackupName = args[0]
		o.Source = f.location
		o.Codec = f.codec
		o.ExpectedClusterID = f.clusterID
		o.Logger = m.Logger
		done, err := backup.Restore(ctx, o)
		if err != nil {
			return nil, err
		}
		return newRestoreResult(done), nil
	})
	return c
}

func (f *backupFlags) newPostRestoreCommand(c *cobra.Command, work func(dir, once string) (message string, err error)) *cobra.Command {
	var dir string
	c.Flags().StringVar(&dir, "data-dir", "", "Data directory that was restored.")
	c.Flags().StringVar(&f.restoreID, "once", "", "ID of the restore, as passed to restore --once.")
	c.RunE = f.newRunFunc(0, func(_ context.Context, _ *cobra.Command, _ []string) (*backupResult, error) {
		message, err := work(dir, f.restoreID)
		return &backupResult{Message: message}, err
	})
	return c
}

func (f *backupFlags) newUndoRestoreCommand() *cobra.Command {
	return f.newPostRestoreCommand(&cobra.Command{
		Use: "undo --data-dir DIR --once ID", Short: "Undo a restore by moving the previous data directory back",
	}, backup.UndoRestore)
}

func (f *backupFlags) newFinishRestoreCommand() *cobra.Command {
	return f.newPostRestoreCommand(&cobra.Command{
		Use: "finish --data-dir DIR --once ID", Short: "Delete the data directory that a restore replaced, or that undo kept",
	},
		backup.FinishRestore)
}
