package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/cmd/metastore/logging"
)

func (f *backupFlags) newArchiverCommand() *cobra.Command {
	var o backup.ArchiverOptions
	var listen string
	c := &cobra.Command{
		Use:   "follow NAME --to DESTINATION --endpoints URL,...",
		Short: "Continuously archive a cluster's changes for point-in-time recovery",
		Long: `Continuously archive the changes of a running cluster, so that it can be restored
to any point in time with --until. The command runs until it is stopped, and resumes
where it left off when it is restarted. It also takes periodic base snapshots, and
deletes data that has left the recovery window.`,
	}
	fs := c.Flags()
	f.registerDestinationFlags(fs, "to", "Destination of the change archive")
	f.connectionFlags.registerEndpointFlags(fs)
	f.registerCodecFlags(fs)
	fs.DurationVar(&o.FlushInterval, "every", 10*time.Second, "Interval between uploads of new changes, from 1s to 20s.")
	fs.DurationVar(&o.Retention, "keep", 48*time.Hour,
		"Length of the recovery window. Periods in which nothing was archived do not count toward it.")
	fs.DurationVar(&o.BaseSnapshotInterval, "full-every", 24*time.Hour, "Interval between base snapshots.")
	fs.StringVar(&listen, "listen", "", "Address on which to serve /status, /metrics and /livez, such as 127.0.0.1:2381.")
	c.RunE = f.newRunFunc(1, func(ctx context.Context, _ *cobra.Command, args []string) (_ *backupResult, err error) {
		if o.Logger, err = logging.NewStderrLogger(f.logLevel); err != nil {
			return nil, usageError(err)
		}
		o.ArchiveName = args[0]
		o.Destination = f.location
		o.Connection = f.connection
		o.Codec = f.codec
		archiver, err := backup.NewArchiver(o)
		if err != nil {
			return nil, err
		}
		if listen != "" {
			stop, err := startStatusServer(ctx, listen, archiver.StatusHandler())
			if err != nil {
				return nil, usageError(fmt.Errorf("--listen=%s: %w", listen, err))
			}
			defer stop()
		}
		return nil, archiver.Run(ctx)
	})
	return c
}

// statusServerTimeout is the read and write timeout of the archiver's status server.
const statusServerTimeout = 10 * time.Second

func startStatusServer(ctx context.Context, address string, h http.Handler) (stop func(), err error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	s := &http.Server{Handler: h, ReadTimeout: statusServerTimeout, WriteTimeout: statusServerTimeout}
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) }) // Serve returns when Close is called
	return func() {
		_ = s.Close() // the process is about to exit, so the error does not matter
		serving.Wait()
	}, nil
}

// registerRecoveryTargetFlags registers the flags that select a recovery point.
func registerRecoveryTargetFlags(fs *pflag.FlagSet, u *pitr.RecoveryTarget) {
	fs.Var(untilFlagValue{u}, "until", "Treat NAME as a change archive, and use the last recovery point at or before this time (with "+
		"a time zone), or latest.")
	fs.Int64Var(&u.Revision, "until-revision", 0, "Treat NAME as a change archive, and use the last recovery point at which "+
		"--keyspace has this revision, at or before --until if that is set.")
}

// timeZoneLayouts lists the time zone formats of RFC 3339, MetaStore's log, PostgreSQL, git and Go. Abbreviations
// other than UTC are ambiguous, so they are accepted only together with an offset.
var timeZoneLayouts = []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " -0700 MST", " -0700 -0700", " UTC"}

// untilFlagValue implements pflag.Value for --until.
type untilFlagValue struct{ *pitr.RecoveryTarget }

func (untilFlagValue) Type() string   { return "time" }
func (untilFlagValue) String() string { return "" }

func (v untilFlagValue) Set(text string) (err error) {
	if v.UseLatest = text == "latest"; v.UseLatest {
		v.Time = time.Time{}
		return nil
	}
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		for _, zone := range timeZoneLayouts {
			if v.Time, err = time.Parse(time.DateOnly+clock+zone, strings.TrimSpace(text)); err == nil && !v.Time.IsZero() {
				return nil
			}
		}
	}
	return errors.New("expected a time with a time zone, such as 2026-01-02T14:03:00+01:00 or 2026-01-02T13:03:00Z, or latest")
}
