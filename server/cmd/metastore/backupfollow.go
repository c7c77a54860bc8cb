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

func (f *backupFlags) follow() *cobra.Command {
	var o backup.FollowOptions
	var listen string
	c := &cobra.Command{
		Use:   "follow NAME --to DESTINATION --endpoints URL,...",
		Short: "Store all changes of a running cluster, so that any moment can be restored",
		Long: `Store all changes of a running cluster, so that any moment can be restored with
--until. It runs until it is stopped, and goes on where it was when it is started again.
It also stores copies of all keys, and deletes what no kept moment needs.`,
	}
	fs := c.Flags()
	f.storeFlags(fs, "to", "Where the changes go")
	f.memberFlags(fs)
	f.encodeFlags(fs)
	fs.DurationVar(&o.Every, "every", 10*time.Second, "How often the newest changes are stored: 1s to 20s.")
	fs.DurationVar(&o.Keep, "keep", 48*time.Hour, "How much archived time is retained for point-in-time recovery.")
	fs.DurationVar(&o.FullEvery, "full-every", 24*time.Hour, "How often a copy of all keys is stored.")
	fs.StringVar(&listen, "listen", "", "Address that serves /status, /metrics and /livez, such as 127.0.0.1:2381.")
	c.RunE = f.run(1, func(ctx context.Context, _ *cobra.Command, args []string) (_ *backupResult, err error) {
		if o.Logger, err = logging.NewStderr(f.logLevel); err != nil {
			return nil, usage(err)
		}
		o.Name, o.To, o.Members, o.Codec = args[0], f.location, f.members, f.codec
		follower, err := backup.NewArchiver(o)
		if err != nil {
			return nil, err
		}
		if listen != "" {
			stop, err := serveStatus(ctx, listen, follower.Handler())
			if err != nil {
				return nil, usage(fmt.Errorf("--listen=%s: %w", listen, err))
			}
			defer stop()
		}
		return nil, follower.Run(ctx)
	})
	return c
}

// statusTimeout is how long a client of the status may take for a request.
const statusTimeout = 10 * time.Second

func serveStatus(ctx context.Context, address string, h http.Handler) (stop func(), err error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	s := &http.Server{Handler: h, ReadTimeout: statusTimeout, WriteTimeout: statusTimeout}
	var serving sync.WaitGroup
	serving.Go(func() { _ = s.Serve(l) }) // it ends with Close
	return func() {
		_ = s.Close() // the program ends
		serving.Wait()
	}, nil
}

// untilFlags are the flags that choose a moment of stored changes.
func untilFlags(fs *pflag.FlagSet, u *pitr.Target) {
	fs.Var(untilValue{u}, "until", "NAME is a change archive; use the last point that is not later than this time with its zone, or latest.")
	fs.Int64Var(&u.Revision, "until-revision", 0, "NAME is a change archive; use the last point with this revision of --keyspace, not later than --until if that is given.")
}

// zoneLayouts are the time zones of RFC 3339, MetaStore's log, PostgreSQL, git and Go. An abbreviation other than UTC
// is ambiguous, and needs an offset.
var zoneLayouts = []string{"Z07:00", "Z0700", "Z07", " Z07:00", " Z0700", " Z07", " -0700 MST", " -0700 -0700", " UTC"}

// untilValue is the value of --until.
type untilValue struct{ *pitr.Target }

func (untilValue) Type() string   { return "time" }
func (untilValue) String() string { return "" }

func (v untilValue) Set(text string) (err error) {
	if v.Latest = text == "latest"; v.Latest {
		v.Time = time.Time{}
		return nil
	}
	for _, clock := range []string{"T15:04:05", " 15:04:05", "T15:04", " 15:04"} {
		for _, zone := range zoneLayouts {
			if v.Time, err = time.Parse(time.DateOnly+clock+zone, strings.TrimSpace(text)); err == nil && !v.Time.IsZero() {
				return nil
			}
		}
	}
	return errors.New("a time with its zone is allowed, such as 2026-01-02T14:03:00+01:00 or 2026-01-02T13:03:00Z, or latest")
}

// restoredResult is the result of a command that has read a backup or changes. It prints which moment that was, or
// which ones there are.
func restoredResult(cmd *cobra.Command, done *backup.Restored) *backupResult {
	if done.Until != nil {
		fmt.Fprintln(cmd.OutOrStdout(), "recovery point:", done.Until)
	}
	for _, span := range done.Spans {
		fmt.Fprintln(cmd.OutOrStdout(), "can be restored:", span)
	}
	return &backupResult{Manifest: done.Manifest, Revision: done.Revision, Until: done.Until}
}
