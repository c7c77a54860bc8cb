package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/cmd/metastore/serverflags"
)

// backupFlags holds the flags that the backup subcommands share.
type backupFlags struct {
	resultFile, logLevel             string
	connectionFlags                  connectionFlags
	location                         destination.Location
	codec                            backup.CodecOptions
	connection                       backup.ClusterConnection
	clusterID, scratchDir, restoreID string
}

func newBackupCommand() *cobra.Command {
	f := &backupFlags{}
	c := &cobra.Command{
		Use:   "backup",
		Short: "Take, verify and restore backups of a running cluster",
		Long: `Take, verify and restore backups of a running cluster.

A destination is a directory or one of these URLs, with its credentials:

s3://BUCKET/PREFIX
  AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN. If they are
  not set, the IAM role of the pod's service account is used on Amazon EKS.
azblob://CONTAINER/PREFIX
  --azure-workload-identity, AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN, or
  AZURE_CLIENT_SECRET with AZURE_TENANT_ID and AZURE_CLIENT_ID.
gs://BUCKET/PREFIX
  --gcs-workload-identity, or a service account key in --gcs-credentials-file
  or GOOGLE_APPLICATION_CREDENTIALS.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.PersistentFlags().StringVar(&f.resultFile, "result-file", "", "Write the result to this file as a JSON object.")
	c.PersistentFlags().StringVar(&f.logLevel, "log-level", "info", "Log level: debug, info, warn, error, dpanic, panic or fatal.")
	registerOutputFlags(c.PersistentFlags())
	c.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		err = fmt.Errorf("%w; see %s --help for the available flags", err, cmd.CommandPath())
		return f.reportResult(nil, &failure.Error{Reason: failure.InvalidArgument, Err: err})
	})
	c.AddCommand(f.newTakeBackupCommand(), f.newArchiverCommand(), f.newVerifyCommand(), f.newRestoreCommand(),
		f.newLoadCommand(), f.newUndoRestoreCommand(), f.newFinishRestoreCommand(), f.newDeleteCommand(), f.newListCommand())
	return c
}

// The following methods each register a group of flags that several backup subcommands share.

func (f *backupFlags) registerCodecFlags(fs *pflag.FlagSet) {
	f.codec.Compression = backup.CompressionZstd
	fs.Var(serverflags.NewEnumValue(&f.codec.Compression, backup.CompressionZstd, backup.CompressionNone),
		"compression", "Compression: zstd or none.")
	fs.StringVar(&f.codec.AgeRecipientsFile, "age-recipients-file", "", "File with the age recipients to encrypt to, one per line.")
}

func (f *backupFlags) registerAgeIdentityFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.codec.AgeIdentityFile, "age-identity-file", "", "File with the age identities that decrypt the backup.")
}

func (f *backupFlags) registerClusterIDFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.clusterID, "cluster-id", "", "Fail unless the cluster or backup has this cluster ID (hexadecimal).")
}

func (f *backupFlags) registerScratchDirFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.scratchDir, "scratch", "", "Directory for temporary files (default: the system's temporary directory).")
}

// backupAction is the body of a backup subcommand. It may return a result together with an error. An action
// that prints its own output returns no result.
type backupAction func(ctx context.Context, cmd *cobra.Command, args []string) (*backupResult, error)

// newRunFunc returns a cobra RunE function that checks the number of arguments, runs the action until SIGINT or
// SIGTERM, and reports its result.
func (f *backupFlags) newRunFunc(argCount int, action backupAction) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != argCount {
			err := fmt.Errorf("expected one argument, the backup name, but got %d", len(args))
			if argCount == 0 {
				err = fmt.Errorf("unexpected argument %q; this command accepts only flags", args[0])
			}
			err = fmt.Errorf("%w: %s %s", err, cmd.Parent().CommandPath(), cmd.Use)
			return f.reportResult(nil, &failure.Error{Reason: failure.InvalidArgument, Err: err})
		}
		if err := f.readEnvironment(); err != nil {
			return f.reportResult(nil, usageError(err))
		}
		if err := f.resolveConnection(cmd); err != nil {
			return f.reportResult(nil, err)
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		result, err := action(ctx, cmd, args)
		if err == nil && result != nil {
			err = result.printSuccess(cmd)
		}
		return f.reportResult(result, completeAdvice(cmd, err))
	}
}

// lowerCPUPriorityFunc is a variable so that tests can keep the normal CPU priority. At idle priority, a
// command would starve on a machine that is busy with other tests.
var lowerCPUPriorityFunc = lowerCPUPriority

func (f *backupFlags) newTakeBackupCommand() *cobra.Command {
	var verify string
	c := &cobra.Command{Use: "take NAME --to DESTINATION --endpoints URL,...", Short: "Take a backup of a running cluster"}
	f.registerDestinationFlags(c.Flags(), "to", "Destination of the backup")
	f.connectionFlags.registerEndpointFlags(c.Flags())
	f.registerCodecFlags(c.Flags())
	f.registerAgeIdentityFlag(c.Flags())
	f.registerScratchDirFlag(c.Flags())
	f.registerClusterIDFlag(c.Flags())
	c.Flags().Var(serverflags.NewEnumValue(&verify, backup.VerifyByChecksum, backup.VerifyByRestoreTest), "verify",
		"Verify the backup after uploading it: checksum, "+
			"or restore-test to also start a temporary member from it.")
	c.RunE = f.newRunFunc(1, func(ctx context.Context, _ *cobra.Command, args []string) (*backupResult, error) {
		logger, err := logging.NewStderrLogger(f.logLevel)
		if err != nil {
			return nil, usageError(err)
		}
		if err := lowerCPUPriorityFunc(); err != nil {
			logger.Debug("failed to lower the CPU priority", "error", err)
		}
		m, err := backup.Take(ctx, backup.TakeOptions{
			BackupName: args[0], Destination: f.location, Connection: f.connection, Codec: f.codec, VerificationMethod: verify,
			ScratchDir: f.scratchDir, ExpectedClusterID: f.clusterID, Logger: logger,
		})
		return &backupResult{Manifest: m}, err
	})
	return c
}

func (f *backupFlags) newVerifyCommand() *cobra.Command {
	var o backup.VerifyOptions
	c := &cobra.Command{Use: "verify NAME --from DESTINATION", Short: "Verify a backup against its manifest, or verify a change archive"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backup")
	f.registerAgeIdentityFlag(c.Flags())
	f.registerScratchDirFlag(c.Flags())
	f.registerClusterIDFlag(c.Flags())
	c.Flags().BoolVar(&o.RunRestoreTest, "restore-test", false,
		"Also start a temporary member from the backup and compare its contents with the manifest.")
	c.Flags().BoolVar(&o.IsEtcdSnapshot, "etcd-snapshot", false, "Treat NAME as a raw snapshot file from etcd or MetaStore.")
	registerRecoveryTargetFlags(c.Flags(), &o.RecoveryTarget)
	c.Flags().StringVar(&o.TargetKeyspace, "keyspace", "", "Keyspace that --until-revision refers to (default: the default keyspace).")
	c.Flags().BoolVar(&o.OnlyTargetKeyspace, "only-keyspace", false,
		"Verify the recovery point only for --keyspace, which is all that load needs.")
	c.RunE = f.newRunFunc(1, func(ctx context.Context, _ *cobra.Command, args []string) (_ *backupResult, err error) {
		if o.Logger, err = logging.NewStderrLogger(f.logLevel); err != nil {
			return nil, usageError(err)
		}
		o.BackupName = args[0]
		o.Source = f.location
		o.Codec = f.codec
		o.ScratchDir = f.scratchDir
		o.ExpectedClusterID = f.clusterID
		if o.RecoveryTarget == (pitr.RecoveryTarget{}) {
			if m, err := backup.Verify(ctx, o); failure.ReasonOf(err) != failure.NotFound || o.IsEtcdSnapshot {
				return &backupResult{Manifest: m}, err
			}
		}
		done, err := backup.VerifyArchive(ctx, o)
		if err != nil {
			return nil, err
		}
		return newRestoreResult(done), nil
	})
	return c
}

func (f *backupFlags) newDeleteCommand() *cobra.Command {
	var incomplete bool
	var only string
	c := &cobra.Command{Use: "delete NAME --from DESTINATION", Short: "Delete a backup or a change archive"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backup")
	f.registerClusterIDFlag(c.Flags())
	c.Flags().BoolVar(&incomplete, "incomplete", false, "Delete only the files of an incomplete backup; keep a complete backup.")
	c.Flags().Var(serverflags.NewEnumValue(&only, "backup", "archive"), "only",
		"What to delete if a backup and a change archive have the same name: backup or archive.")
	c.RunE = f.newRunFunc(1, func(ctx context.Context, _ *cobra.Command, args []string) (*backupResult, error) {
		hasBackupFlags := incomplete || f.clusterID != ""
		switch {
		case only == "archive" && hasBackupFlags:
			return nil, usageError(errors.New("--only=archive cannot be used with --incomplete or --cluster-id"))
		case only == "archive":
			return &backupResult{}, backup.DeleteArchive(ctx, args[0], f.location)
		case incomplete:
			return &backupResult{}, backup.DeleteIncomplete(ctx, args[0], f.location, f.clusterID)
		case only == "backup":
			return &backupResult{}, backup.DeleteBackup(ctx, args[0], f.location, f.clusterID)
		}
		return &backupResult{}, backup.Delete(ctx, args[0], f.location, f.clusterID)
	})
	return c
}

func (f *backupFlags) newListCommand() *cobra.Command {
	c := &cobra.Command{Use: "list --from DESTINATION", Short: "List backups"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backups")
	c.RunE = f.newRunFunc(0, func(ctx context.Context, cmd *cobra.Command, _ []string) (*backupResult, error) {
		logger, err := logging.NewStderrLogger(f.logLevel)
		if err != nil {
			return nil, usageError(err)
		}
		all, err := backup.List(ctx, f.location, logger)
		if err != nil {
			return nil, err
		}
		if wantsJSON(cmd) {
			return nil, printJSON(cmd.OutOrStdout(), map[string]any{"backups": all})
		}
		return nil, printBackups(cmd.OutOrStdout(), all)
	})
	return c
}

func printBackups(out io.Writer, all []*backup.Manifest) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tCREATED\tCLUSTER\tREVISION\tKEYS\tSIZE\tSTORED\tENCRYPTION\tVERIFIED") // w.Flush below reports any write error
	for _, m := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\n", m.Name, m.CreatedAt.Format(time.RFC3339), m.ClusterID,
			m.Revision, m.KeyCount,
			humanize.Bytes(uint64(m.SnapshotBytes)), humanize.Bytes(uint64(m.StoredBytes)), dashIfEmpty(m.Encryption),
			dashIfEmpty(m.VerificationMethod))
	}
	return w.Flush()
}

func dashIfEmpty(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
