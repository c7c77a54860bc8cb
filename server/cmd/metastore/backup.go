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

// maxResultBytes is the largest termination message that Kubernetes keeps.
const maxResultBytes = 4096

// backupResult is the content of --result-file.
type backupResult struct {
	OK       bool             `json:"ok"`
	Reason   failure.Reason   `json:"reason,omitempty"`
	Message  string           `json:"message,omitempty"`
	Manifest *backup.Manifest `json:"manifest,omitempty"`
	Revision int64            `json:"revision,omitempty"`
	Until    *pitr.Point      `json:"until,omitempty"`
}

// backupFlags are the flags that several commands share.
type backupFlags struct {
	resultFile, logLevel, format string
	location                     destination.Location
	codec                        backup.Codec
	members                      backup.Members
	clusterID, scratch, once     string
}

func newBackup() *cobra.Command {
	f := &backupFlags{}
	c := &cobra.Command{
		Use:   "backup",
		Short: "Take backups of a running cluster, verify them, and make data dirs from them",
		Long: `Take backups of a running cluster, verify them, and make data dirs from them.
A destination is a folder, or s3://BUCKET/PREFIX with the credentials in
AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN. Without them, the
role of the pod's service account counts, on Amazon's EKS.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.PersistentFlags().StringVar(&f.resultFile, "result-file", "", "File that gets the result as one JSON object.")
	c.PersistentFlags().StringVar(&f.logLevel, "log-level", "info", "debug, info, warn, error, dpanic, panic or fatal.")
	c.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		err = fmt.Errorf("%w; %s --help lists the flags", err, cmd.CommandPath())
		return f.finish(nil, &failure.Error{Reason: failure.InvalidArgument, Err: err})
	})
	c.AddCommand(f.take(), f.follow(), f.verify(), f.restore(), f.load(), f.undo(), f.finished(), f.remove(), f.list())
	return c
}

// Flag groups.

func (f *backupFlags) encodeFlags(fs *pflag.FlagSet) {
	f.codec.Compression = backup.CompressionZstd
	fs.Var(serverflags.Enum(&f.codec.Compression, backup.CompressionZstd, backup.CompressionNone), "compression", "zstd or none.")
	fs.StringVar(&f.codec.RecipientsFile, "age-recipients-file", "", "age recipients to encrypt the backup to, one a line.")
}

func (f *backupFlags) identityFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.codec.IdentityFile, "age-identity-file", "", "age identities that can decrypt the backup.")
}

func (f *backupFlags) clusterFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.clusterID, "cluster-id", "", "Refuse backups of any other cluster than this ID (hexadecimal).")
}

func (f *backupFlags) scratchFlag(fs *pflag.FlagSet) {
	fs.StringVar(&f.scratch, "scratch", "", "Folder for temporary files; the system's when not given.")
}

// backupWork does the work of a backup command. It may return a manifest together with an
// error.
type backupWork func(ctx context.Context, cmd *cobra.Command, args []string) (*backupResult, error)

// run wraps work so that it ends on a signal, and reports its result.
func (f *backupFlags) run(args int, work backupWork) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, given []string) error {
		if len(given) != args {
			err := fmt.Errorf("%d arguments are given, and one is needed, the name of a backup", len(given))
			if args == 0 {
				err = fmt.Errorf("%q is given, and only flags are allowed", given[0])
			}
			err = fmt.Errorf("%w: %s %s", err, cmd.Parent().CommandPath(), cmd.Use)
			return f.finish(nil, &failure.Error{Reason: failure.InvalidArgument, Err: err})
		}
		if err := f.readEnvironment(); err != nil {
			return f.finish(nil, usage(err))
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		return f.finish(work(ctx, cmd, given))
	}
}

// finish writes the result file. An error gets the exit code 2 if the caller has made a
// mistake, and 1 otherwise.
func (f *backupFlags) finish(r *backupResult, err error) error {
	if r == nil {
		r = &backupResult{}
	}
	r.OK = err == nil
	if err != nil {
		r.Reason, r.Message = failure.ReasonOf(err), disk.ExplainDenied(err).Error()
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

// writeResult writes to an existing file if there is one, as in Kubernetes.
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

// encode cuts the message so that all fits.
func (r *backupResult) encode() ([]byte, error) {
	for {
		b, err := json.Marshal(r)
		if err != nil || len(b) <= maxResultBytes || r.Message == "" {
			return b, err
		}
		// JSON escapes characters, so the message takes more bytes there.
		keep := len(r.Message) * maxResultBytes / len(b) * 9 / 10
		r.Message = strings.ToValidUTF8(r.Message[:keep], "") + cutMark
	}
}

// cutMark ends a message that was cut.
const cutMark = "..."

// makeWay is a variable for tests, whose machine is busy with other tests.
var makeWay = background

func (f *backupFlags) take() *cobra.Command {
	var verify string
	c := &cobra.Command{Use: "take NAME --to DESTINATION --endpoints URL,...", Short: "Take a backup of a running cluster"}
	f.storeFlags(c.Flags(), "to", "Where the backup goes")
	f.memberFlags(c.Flags())
	f.encodeFlags(c.Flags())
	f.identityFlag(c.Flags())
	f.scratchFlag(c.Flags())
	f.clusterFlag(c.Flags())
	c.Flags().Var(serverflags.Enum(&verify, backup.VerifiedChecksum, backup.VerifiedRestoreTest), "verify", "Read the backup back: checksum, or restore-test, which starts a server on it.")
	c.RunE = f.run(1, func(ctx context.Context, _ *cobra.Command, args []string) (*backupResult, error) {
		logger, err := logging.NewStderr(f.logLevel)
		if err != nil {
			return nil, usage(err)
		}
		if err := makeWay(); err != nil {
			logger.Debug("not in the background", "error", err)
		}
		m, err := backup.Take(ctx, backup.TakeOptions{
			Name: args[0], To: f.location, Members: f.members, Codec: f.codec, Verify: verify,
			Scratch: f.scratch, ClusterID: f.clusterID, Logger: logger,
		})
		return &backupResult{Manifest: m}, err
	})
	return c
}

func (f *backupFlags) verify() *cobra.Command {
	var o backup.VerifyOptions
	c := &cobra.Command{Use: "verify NAME --from DESTINATION", Short: "Read a whole backup and compare it with its manifest, or read stored changes"}
	f.storeFlags(c.Flags(), "from", "Where the backup is")
	f.identityFlag(c.Flags())
	f.scratchFlag(c.Flags())
	f.clusterFlag(c.Flags())
	c.Flags().BoolVar(&o.RestoreTest, "restore-test", false, "Start a server on it and compare what that holds.")
	c.Flags().BoolVar(&o.EtcdSnapshot, "etcd-snapshot", false, "NAME is a bare snapshot file of etcd or MetaStore.")
	untilFlags(c.Flags(), &o.Until)
	c.Flags().StringVar(&o.Keyspace, "keyspace", "", "Keyspace of --until-revision; default when not given.")
	c.Flags().BoolVar(&o.OnlyKeyspace, "only-keyspace", false, "Check the moment for --keyspace alone, as load needs it.")
	c.RunE = f.run(1, func(ctx context.Context, cmd *cobra.Command, args []string) (_ *backupResult, err error) {
		if o.Logger, err = logging.NewStderr(f.logLevel); err != nil {
			return nil, usage(err)
		}
		o.Name, o.From, o.Codec, o.Scratch, o.ClusterID = args[0], f.location, f.codec, f.scratch, f.clusterID
		if o.Until == (pitr.Target{}) {
			if m, err := backup.Verify(ctx, o); failure.ReasonOf(err) != failure.NotFound || o.EtcdSnapshot {
				return &backupResult{Manifest: m}, err
			}
		}
		done, err := backup.VerifyChanges(ctx, o)
		if err != nil {
			return nil, err
		}
		return restoredResult(cmd, done), nil
	})
	return c
}

func (f *backupFlags) remove() *cobra.Command {
	var incomplete bool
	c := &cobra.Command{Use: "delete NAME --from DESTINATION", Short: "Delete a backup, or stored changes"}
	f.storeFlags(c.Flags(), "from", "Where the backup is")
	f.clusterFlag(c.Flags())
	c.Flags().BoolVar(&incomplete, "incomplete", false, "Delete only what an incomplete backup has left; a complete one stays.")
	c.RunE = f.run(1, func(ctx context.Context, _ *cobra.Command, args []string) (*backupResult, error) {
		if incomplete {
			return nil, backup.DeleteIncomplete(ctx, args[0], f.location, f.clusterID)
		}
		return nil, backup.Delete(ctx, args[0], f.location, f.clusterID)
	})
	return c
}

func (f *backupFlags) list() *cobra.Command {
	c := &cobra.Command{Use: "list --from DESTINATION", Short: "List backups"}
	f.storeFlags(c.Flags(), "from", "Where the backups are")
	c.Flags().StringVarP(&f.format, "write-out", "w", "simple", "simple or json.")
	c.RunE = f.run(0, func(ctx context.Context, cmd *cobra.Command, _ []string) (*backupResult, error) {
		if f.format != "simple" && f.format != "json" {
			return nil, usage(fmt.Errorf("--write-out=%s is not valid: simple or json is allowed", f.format))
		}
		logger, err := logging.NewStderr(f.logLevel)
		if err != nil {
			return nil, usage(err)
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
	fmt.Fprintln(w, "NAME\tCREATED\tCLUSTER\tREVISION\tKEYS\tSIZE\tSTORED\tENCRYPTION\tVERIFIED") // Flush has the error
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
