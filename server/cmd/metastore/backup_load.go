package main

import (
	"context"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/cmd/metastore/logging"
)

func (f *backupFlags) newLoadCommand() *cobra.Command {
	var o backup.LoadOptions
	c := &cobra.Command{
		Use:   "load NAME --from DESTINATION --endpoints URL,...",
		Short: "Replace the contents of a running keyspace with a backup",
		Long: `Replace the contents of a running keyspace with a backup. Set --endpoints to the
address of the keyspace, such as https://tenant-a.stores.example.org:2379. The whole
backup is verified first, and the keyspace is unchanged until the new contents are complete.`,
	}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backup")
	f.registerAgeIdentityFlag(c.Flags())
	f.connectionFlags.registerEndpointFlags(c.Flags())
	f.registerScratchDirFlag(c.Flags())
	f.registerClusterIDFlag(c.Flags())
	c.Flags().StringVar(&o.SourceKeyspace, "keyspace", "",
		"Keyspace to read from the backup of a cluster (default: the first DNS label of the endpoint).")
	c.Flags().BoolVar(&o.IsEtcdSnapshot, "etcd-snapshot", false, "Treat NAME as a raw snapshot file from etcd or MetaStore.")
	registerRecoveryTargetFlags(c.Flags(), &o.RecoveryTarget)
	c.RunE = f.newRunFunc(1, func(ctx context.Context, _ *cobra.Command, args []string) (_ *backupResult, err error) {
		if o.Logger, err = logging.NewStderrLogger(f.logLevel); err != nil {
			return nil, usageError(err)
		}
		if err := lowerCPUPriorityFunc(); err != nil {
			o.Logger.Debug("failed to lower the CPU priority", "error", err)
		}
		o.BackupName = args[0]
		o.Source = f.location
		o.Codec = f.codec
		o.Connection = f.connection
		o.ScratchDir = f.scratchDir
		o.ExpectedClusterID = f.clusterID
		done, err := backup.LoadIntoKeyspace(ctx, o)
		if err != nil {
			return nil, err
		}
		return newRestoreResult(done), nil
	})
	return c
}
