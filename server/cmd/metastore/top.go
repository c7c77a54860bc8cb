package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/term"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/tools/topview"
)

const topLongHelp = `Show requests, watch events, bytes and latency by prefix, client and keyspace, for all members
together. One endpoint is enough. A tenant's endpoint shows only its keyspace. If
authentication is enabled, the command requires the root role.

In a terminal, the output refreshes until you press Ctrl-C. Otherwise, and with --once or
--json, the command prints one sample and exits. JSON has counts instead of rates.

In a member's container, the endpoint and certificates are taken from the member's
configuration. Elsewhere, the default endpoint is 127.0.0.1:2379.`

// clearScreen moves the cursor to the top left and erases the screen.
const clearScreen = "\x1b[H\x1b[2J"

type topFlags struct {
	connectionFlags
	duration time.Duration
	limit    int32
	keyspace string
	once     bool
}

func newTopCommand() *cobra.Command {
	f := &topFlags{}
	cmd := &cobra.Command{
		Use: "top", Short: "Show which prefixes, clients and keyspaces cause the load", Long: topLongHelp,
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd) },
	}
	fs := cmd.Flags()
	f.registerEndpointFlags(fs)
	fs.DurationVar(&f.duration, "duration", 2*time.Second, "Duration of a sample, from 100ms to 30s.")
	fs.Int32Var(&f.limit, "limit", 10, "Maximum number of rows in each table, up to 100.")
	fs.StringVar(&f.keyspace, "keyspace", "", "Show only this tenant keyspace (for cluster administrators).")
	fs.BoolVar(&f.once, "once", false, "Print one sample and exit, even in a terminal.")
	registerOutputFlags(fs)
	return cmd
}

func (f *topFlags) run(cmd *cobra.Command) error {
	if f.duration < 100*time.Millisecond || f.duration > 30*time.Second {
		return usageError(fmt.Errorf("--duration is %s; it must be from 100ms to 30s", f.duration))
	}
	if f.limit < 1 || f.limit > 100 {
		return usageError(fmt.Errorf("--limit is %d; it must be from 1 to 100", f.limit))
	}
	out := cmd.OutOrStdout()
	file, isFile := out.(*os.File)
	refresh := isFile && term.IsTerminal(int(file.Fd())) && !f.once && !wantsJSON(cmd)
	return f.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
		r, err := f.sample(ctx, client)
		switch {
		case refresh && ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		case wantsJSON(cmd):
			return printJSON(out, r)
		case !refresh:
			return topview.New(r).WriteText(out)
		}
		// Once a sample has succeeded, an error is only shown, so that the command outlasts a member's restart.
		for ; ctx.Err() == nil; r, err = f.sample(ctx, client) {
			view := topview.View{Summary: fmt.Sprintf("No sample: %q", status.Convert(err).Message())}
			if err == nil {
				view = topview.New(r)
			}
			if err := redraw(out, view); err != nil {
				return err
			}
			if err != nil {
				select {
				case <-time.After(f.duration):
				case <-ctx.Done():
				}
			}
		}
		return nil
	})
}

func (f *topFlags) sample(ctx context.Context, client *clientv3.Client) (*metastorepb.TopResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, f.duration+defaultCommandTimeout)
	defer cancel()
	if f.keyspace != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, metastorepb.KeyspaceHeader, f.keyspace)
	}
	request := &metastorepb.TopRequest{DurationMillis: f.duration.Milliseconds(), Limit: f.limit}
	r, err := metastorepb.NewTopClient(client.ActiveConnection()).Sample(ctx, request)
	if status.Code(err) == codes.Unimplemented {
		return nil, errors.New("the endpoint does not support top: it runs etcd, a proxy or an older MetaStore")
	}
	return r, err
}

// redraw replaces the screen with one write, so that it does not flicker.
func redraw(out io.Writer, view topview.View) error {
	screen := bytes.NewBufferString(clearScreen)
	if err := view.WriteText(screen); err != nil {
		return err
	}
	_, err := screen.WriteTo(out)
	return err
}
