package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/pitr"
	"metastore.io/metastore/server/rpc/metastorepb"
)

const historySourceHelp = `

The source is the live store's history since its last compaction, or the backup or change
archive that --from and --name select. A POINT is a revision or, with a change archive, a
time with a time zone or a duration before now, such as 90m.`

const (
	// progressInterval is the time before the first line of progress, and between the others.
	progressInterval = 2 * time.Second
	// maxAgeIdentityBytes limits what --age-identity-file=- reads.
	maxAgeIdentityBytes = 1 << 20
)

// historyFlags holds the flags that history, diff and recover share.
type historyFlags struct {
	backupFlags
	query history.Query
	name  string
}

func (f *historyFlags) register(fs *pflag.FlagSet, sinceUsage, untilUsage string) {
	fs.Var(pointFlagValue{&f.query.Since}, "since", sinceUsage)
	fs.Var(pointFlagValue{&f.query.Until}, "until", untilUsage)
	fs.Func("until-revision", "Like --until, for a revision. Add --until=TIME if the revision is ambiguous.", func(text string) error {
		return setRevision(&f.query.Until, text)
	})
	fs.StringVar(&f.connectionFlags.keyspace, "keyspace", "",
		"Keyspace to use, for cluster administrators (default: that of the endpoint).")
	fs.StringVar(&f.name, "name", "", "Name of the backup or change archive in --from.")
	f.registerDestinationFlags(fs, "from", "Location of the backup or change archive")
	fs.StringVar(&f.codec.AgeIdentityFile, "age-identity-file", "",
		"File with the age identities that decrypt the source, or - for standard input up to a NUL byte.")
	f.registerScratchDirFlag(fs)
	f.connectionFlags.registerEndpointFlags(fs)
	registerOutputFlags(fs)
}

// run calls do with the source. The store is connected only if it is the source, or if needsLive is set.
func (f *historyFlags) run(cmd *cobra.Command, needsLive bool, do func(context.Context, history.Source, history.Live) error) error {
	if err := f.prepare(cmd); err != nil {
		return usageError(err)
	}
	err := f.connectAndRun(cmd, needsLive, do)
	if err != nil && failure.ReasonOf(err) == failure.InvalidArgument {
		return usageError(err)
	}
	return err
}

func (f *historyFlags) prepare(cmd *cobra.Command) (err error) {
	// An unset variable in a script must not select the live store, or all keys.
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if flag.Value.Type() == "string" && flag.Value.String() == "" {
			err = fmt.Errorf("--%s is empty; specify a value or omit the flag", flag.Name)
		}
	})
	if err != nil {
		return err
	}
	if (f.location.URL == "") != (f.name == "") {
		return errors.New("--from and --name must be specified together")
	}
	f.query.Now = time.Now()
	next := f.query.Now.Add(progressInterval)
	f.query.Progress = func(format string, args ...any) {
		if now := time.Now(); now.After(next) {
			next = now.Add(progressInterval)
			cmd.PrintErrf(format+"\n", args...)
		}
	}
	return f.readEnvironment()
}

func (f *historyFlags) connectAndRun(
	cmd *cobra.Command, needsLive bool, do func(context.Context, history.Source, history.Live) error,
) error {
	// The endpoint decides which keyspace is meant, even if only a backup is read.
	hasEndpoints := cmd.Flags().Changed("endpoints") && f.connectionFlags.keyspace == ""
	if f.name != "" && !needsLive && !hasEndpoints {
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		source, err := f.openStored(ctx, cmd, f.connectionFlags.keyspace)
		if err != nil {
			return err
		}
		return do(ctx, source, history.Live{})
	}
	return f.connectionFlags.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
		live := history.Live{Client: client}
		if f.name == "" {
			return do(ctx, live, live)
		}
		keyspace, err := f.keyspaceName(ctx, client)
		if err != nil {
			return err
		}
		source, err := f.openStored(ctx, cmd, keyspace)
		if err != nil {
			return err
		}
		return do(ctx, source, live)
	})
}

// keyspaceName returns the live keyspace, so that it gets no other keyspace's keys from the backup of a cluster.
func (f *historyFlags) keyspaceName(ctx context.Context, client *clientv3.Client) (string, error) {
	if f.connectionFlags.keyspace != "" {
		return f.connectionFlags.keyspace, nil
	}
	ctx, cancel := context.WithTimeout(ctx, history.RequestTimeout)
	defer cancel()
	noKeys := &metastorepb.UsageRequest{Prefix: []byte("\xff\xff\xff\xff"), Limit: 1}
	r, err := metastorepb.NewUsageClient(client.ActiveConnection()).Get(ctx, noKeys)
	if status.Code(err) == codes.Unimplemented {
		return "", errors.New("the store does not report which keyspace it is; specify --keyspace, which is default for etcd")
	}
	if err != nil {
		return "", fmt.Errorf("ask %s for its keyspace: %s", strings.Join(client.Endpoints(), ","), status.Convert(err).Message())
	}
	return r.Keyspace, nil
}

func (f *historyFlags) openStored(ctx context.Context, cmd *cobra.Command, keyspace string) (history.Source, error) {
	if f.codec.AgeIdentityFile == "-" {
		var text bytes.Buffer
		// Read single bytes, because --keys-from may read the rest.
		for b := []byte{0}; text.Len() < maxAgeIdentityBytes; text.WriteByte(b[0]) {
			if _, err := io.ReadFull(cmd.InOrStdin(), b); err != nil || b[0] == 0 {
				break // an incomplete identity fails to parse
			}
		}
		f.codec.AgeIdentityText = []byte(text.String() + "\n")
	}
	return backup.OpenHistory(ctx, backup.HistoryOptions{
		Name: f.name, Source: f.location, Codec: f.codec, Keyspace: keyspace, ScratchDir: f.scratchDir,
	})
}

// pointFlagValue implements pflag.Value for a revision, a time or a duration.
type pointFlagValue struct{ point *history.Point }

func (pointFlagValue) Type() string   { return "point" }
func (pointFlagValue) String() string { return "" }

func (v pointFlagValue) Set(text string) error {
	if _, err := strconv.ParseInt(text, 10, 64); err == nil {
		return setRevision(v.point, text)
	}
	if d, err := time.ParseDuration(text); err == nil && d > 0 {
		v.point.Time = time.Now().Add(-d)
		return nil
	}
	target := untilFlagValue{&pitr.RecoveryTarget{}}
	if target.Set(text) != nil || target.UseLatest {
		return errors.New("expected a revision, a duration such as 90m, or a time with a time zone, such as 2026-01-02T13:03:00Z")
	}
	v.point.Time = target.Time
	return nil
}

func setRevision(p *history.Point, text string) (err error) {
	if p.Revision, err = strconv.ParseInt(text, 10, 64); err != nil || p.Revision < 1 {
		return errors.New("expected a revision of at least 1")
	}
	return nil
}

// describeCoverage says what was read, so that a compaction or a gap cannot pass for the absence of changes.
func describeCoverage(c history.Coverage) string {
	text := fmt.Sprintf("Read %s from %s to %s.\n", c.Source, c.Start, c.End)
	if c.Truncated {
		text += "Earlier changes are unknown: they were compacted, or are older than the source.\n"
	}
	for _, g := range c.Gaps {
		text += fmt.Sprintf("Warning: %s.\n", g)
	}
	return text
}

func formatChangeTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Format(pitr.TargetTimeFormat)
}
