package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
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
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/sys/disk"
)

// maxResultBytes is the Kubernetes size limit for a container's termination message.
const maxResultBytes = 4096

// backupResult is the content of --result-file. The operator reads it as the Job's termination message.
type backupResult struct {
	OK       bool             `json:"ok"`
	Reason   failure.Reason   `json:"reason,omitempty"`
	Message  string           `json:"message,omitempty"`
	Manifest *backup.Manifest `json:"manifest,omitempty"`
	Revision int64            `json:"revision,omitempty"`
	Until    *pitr.Point      `json:"until,omitempty"`
}

// backupFlags holds the flags that the backup subcommands share.
type backupFlags struct {
	resultFile, logLevel, format  string
	location                      destination.Location
	codec                         backup.Codec
	members                       backup.Members
	clusterID, scratch, restoreID string
}

func newBackupCommand() *cobra.Command {
	f := &backupFlags{}
	c := &cobra.Command{
		Use:   "backup",
		Short: "Take, verify and restore backups of a running cluster",
		Long: `Take, verify and restore backups of a running cluster.

A destination is a directory or s3://BUCKET/PREFIX. S3 credentials are read from
AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN. If they are not
set, the IAM role of the pod's service account is used on Amazon EKS.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.PersistentFlags().StringVar(&f.resultFile, "result-file", "", "Write the result to this file as a JSON object.")
	c.PersistentFlags().StringVar(&f.logLevel, "log-level", "info", "Log level: debug, info, warn, error, dpanic, panic or fatal.")
	c.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		err = fmt.Errorf("%w; see %s --help for the available flags", err, cmd.CommandPath())
		return f.reportResult(nil, &failure.Error{Reason: failure.InvalidArgument, Err: err})
	})
	c.AddCommand(f.takeCommand(), f.followCommand(), f.verifyCommand(), f.restoreCommand(), f.loadCommand(), f.undoCommand(), f.finishCommand(), f.deleteCommand(), f.listCommand())
	return c
}

// The following methods register groups of shared flags.

func (f *backupFlags) registerCodecFlags(fs *pflag.FlagSet) {
	f.codec.Compression = backup.CompressionZstd
	fs.Var(serverflags.Enum(&f.codec.Compression, backup.CompressionZstd, backup.CompressionNone), "compression", "Compression: zstd or none.")
	fs.StringVar(&f.codec.RecipientsFile, "age-recipients-file", "", "File with the age recipients to encrypt to, one per line.")
}

func (f *backupFlags) registerIdentityFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.codec.IdentityFile, "age-identity-file", "", "File with the age identities that decrypt the backup.")
}

func (f *backupFlags) registerClusterIDFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.clusterID, "cluster-id", "", "Fail unless the cluster or backup has this cluster ID (hexadecimal).")
}

func (f *backupFlags) registerScratchFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.scratch, "scratch", "", "Directory for temporary files (default: the system's temporary directory).")
}

// backupAction is the body of a backup subcommand. It may return a result together with an error.
type backupAction func(ctx context.Context, cmd *cobra.Command, args []string) (*backupResult, error)

// run returns a cobra RunE function that checks the number of arguments, runs the action until SIGINT or
// SIGTERM, and reports its result.
func (f *backupFlags) run(argCount int, action backupAction) func(*cobra.Command, []string) error {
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
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return f.reportResult(action(ctx, cmd, args))
	}
}

// reportResult writes the result file and assigns the exit code: 2 for invalid arguments, and 1 for any other
// error.
func (f *backupFlags) reportResult(r *backupResult, err error) error {
	if r == nil {
		r = &backupResult{}
	}
	r.OK = err == nil
	if err != nil {
		r.Reason, r.Message = failure.ReasonOf(err), disk.ExplainPermissionError(err).Error()
	}
	code := exit.Failure
	if r.Reason == failure.InvalidArgument {
		code = exit.Usage
	}
	if err := errors.Join(err, f.writeResult(r)); err != nil {
		return &exit.Error{Code: code, Err: err}
	}
	return nil
}

// writeResult writes the result file in place, because Kubernetes mounts the termination message as an
// existing file.
func (f *backupFlags) writeResult(r *backupResult) error {
	if f.resultFile == "" {
		return nil
	}
	b, err := r.encode()
	if err != nil {
		return err
	}
	if err := os.WriteFile(f.resultFile, b, 0o644); err != nil {
		return fmt.Errorf("write --result-file: %w", err)
	}
	return nil
}

// encode returns the result as JSON, truncating the message to fit into maxResultBytes.
func (r *backupResult) encode() ([]byte, error) {
	for {
		b, err := json.Marshal(r)
		if err != nil || len(b) <= maxResultBytes || r.Message == "" {
			return b, err
		}
		// Shrink proportionally and retry, because JSON escaping makes the encoded size hard to predict.
		keep := len(r.Message) * maxResultBytes / len(b) * 9 / 10
		r.Message = strings.ToValidUTF8(r.Message[:keep], "") + truncationSuffix
	}
}

// truncationSuffix marks a truncated message.
const truncationSuffix = "..."

// lowerPriority is a variable so that tests can disable it. At idle priority, a command would starve on a
// machine that is busy with other tests.
var lowerPriority = lowerCPUPriority

func (f *backupFlags) takeCommand() *cobra.Command {
	var verify string
	c := &cobra.Command{Use: "take NAME --to DESTINATION --endpoints URL,...", Short: "Take a backup of a running cluster"}
	f.registerDestinationFlags(c.Flags(), "to", "Destination of the backup")
	f.registerMemberFlags(c.Flags())
	f.registerCodecFlags(c.Flags())
	f.registerIdentityFlag(c.Flags())
	f.registerScratchFlag(c.Flags())
	f.registerClusterIDFlag(c.Flags())
	c.Flags().Var(serverflags.Enum(&verify, backup.VerifiedChecksum, backup.VerifiedRestoreTest), "verify", "Verify the backup after uploading it: checksum, "+
		"or restore-test to also start a temporary member from it.")
	c.RunE = f.run(1, func(ctx context.Context, _ *cobra.Command, args []string) (*backupResult, error) {
		logger, err := logging.NewStderr(f.logLevel)
		if err != nil {
			return nil, usageError(err)
		}
		if err := lowerPriority(); err != nil {
			logger.Debug("failed to lower the CPU priority", "error", err)
		}
		m, err := backup.Take(ctx, backup.TakeOptions{
			Name: args[0], To: f.location, Members: f.members, Codec: f.codec, Verify: verify,
			Scratch: f.scratch, ClusterID: f.clusterID, Logger: logger,
		})
		return &backupResult{Manifest: m}, err
	})
	return c
}

func (f *backupFlags) verifyCommand() *cobra.Command {
	var o backup.VerifyOptions
	c := &cobra.Command{Use: "verify NAME --from DESTINATION", Short: "Verify a backup against its manifest, or verify a change archive"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backup")
	f.registerIdentityFlag(c.Flags())
	f.registerScratchFlag(c.Flags())
	f.registerClusterIDFlag(c.Flags())
	c.Flags().BoolVar(&o.RestoreTest, "restore-test", false, "Also start a temporary member from the backup and compare its contents with the manifest.")
	c.Flags().BoolVar(&o.EtcdSnapshot, "etcd-snapshot", false, "Treat NAME as a raw snapshot file from etcd or MetaStore.")
	registerUntilFlags(c.Flags(), &o.Until)
	c.Flags().StringVar(&o.Keyspace, "keyspace", "", "Keyspace that --until-revision refers to (default: the default keyspace).")
	c.Flags().BoolVar(&o.OnlyKeyspace, "only-keyspace", false, "Verify the recovery point only for --keyspace, which is all that load needs.")
	c.RunE = f.run(1, func(ctx context.Context, cmd *cobra.Command, args []string) (_ *backupResult, err error) {
		if o.Logger, err = logging.NewStderr(f.logLevel); err != nil {
			return nil, usageError(err)
		}
		o.Name, o.From, o.Codec, o.Scratch, o.ClusterID = args[0], f.location, f.codec, f.scratch, f.clusterID
		if o.Until == (pitr.Target{}) {
			if m, err := backup.Verify(ctx, o); failure.ReasonOf(err) != failure.NotFound || o.EtcdSnapshot {
				return &backupResult{Manifest: m}, err
			}
		}
		done, err := backup.VerifyArchive(ctx, o)
		if err != nil {
			return nil, err
		}
		return reportRestore(cmd, done), nil
	})
	return c
}

func (f *backupFlags) deleteCommand() *cobra.Command {
	var incomplete bool
	c := &cobra.Command{Use: "delete NAME --from DESTINATION", Short: "Delete a backup or a change archive"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backup")
	f.registerClusterIDFlag(c.Flags())
	c.Flags().BoolVar(&incomplete, "incomplete", false, "Delete only the files of an incomplete backup; keep a complete backup.")
	c.RunE = f.run(1, func(ctx context.Context, _ *cobra.Command, args []string) (*backupResult, error) {
		if incomplete {
			return nil, backup.DeleteIncomplete(ctx, args[0], f.location, f.clusterID)
		}
		return nil, backup.Delete(ctx, args[0], f.location, f.clusterID)
	})
	return c
}

func (f *backupFlags) listCommand() *cobra.Command {
	c := &cobra.Command{Use: "list --from DESTINATION", Short: "List backups"}
	f.registerDestinationFlags(c.Flags(), "from", "Location of the backups")
	c.Flags().StringVarP(&f.format, "write-out", "w", "simple", "Output format: simple or json.")
	c.RunE = f.run(0, func(ctx context.Context, cmd *cobra.Command, _ []string) (*backupResult, error) {
		if f.format != "simple" && f.format != "json" {
			return nil, usageError(fmt.Errorf("--write-out=%s is not valid: expected simple or json", f.format))
		}
		logger, err := logging.NewStderr(f.logLevel)
		if err != nil {
			return nil, usageError(err)
		}
		all, err := backup.List(ctx, f.location, logger)
		if err != nil {
			return nil, err
		}
		if f.format == "json" {
			return nil, json.NewEncoder(cmd.OutOrStdout()).Encode(map[string]any{"backups": all})
		}
		return nil, printBackups(cmd.OutOrStdout(), all)
	})
	return c
}

func printBackups(out io.Writer, all []*backup.Manifest) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tCREATED\tCLUSTER\tREVISION\tKEYS\tSIZE\tSTORED\tENCRYPTION\tVERIFIED") // Flush reports any write error
	for _, m := range all {
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%s\t%s\t%s\t%s\n", m.Name, m.CreatedAt.Format(time.RFC3339), m.ClusterID, m.Revision, m.Keys,
			humanize.Bytes(uint64(m.SnapshotBytes)), humanize.Bytes(uint64(m.StoredBytes)), orDash(m.Encryption), orDash(m.Verified))
	}
	return w.Flush()
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
