package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/term"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const keyspaceLongHelp = `Manage keyspaces: independent stores within one cluster. Each keyspace has its own keys,
revisions, leases, users, roles, alarms and limits, and works with any unmodified etcd client.

If the members run with --keyspace-domain=stores.example.org, clients reach the keyspace
tenant-a at tenant-a.stores.example.org. Any other address routes to the default keyspace.

In a member's container, the endpoint and certificates are taken from the member's
configuration. Elsewhere, the default endpoint is 127.0.0.1:2379.`

// keyspaceSettingsFlags holds the flags for a keyspace's settings.
type keyspaceSettingsFlags struct {
	quotaBytes, requestsPerSecond, maxWatchers int64
	historyRetention                           time.Duration
	clientCAFile, quotaProtection              string
}

func (k *keyspaceSettingsFlags) register(fs *pflag.FlagSet) {
	fs.Int64Var(&k.quotaBytes, "quota-bytes", 0, "Storage quota of the keyspace, such as 1Gi (0 means a quarter of the members' quota; "+
		"negative disables the limit).")
	fs.Int64Var(&k.requestsPerSecond, "requests-per-second", 0,
		"Rate limit per member, in requests per second (0 means 2000; negative disables the limit).")
	fs.Int64Var(&k.maxWatchers, "watchers", 0, "Maximum number of watchers per member (0 means 10000; negative disables the limit).")
	fs.DurationVar(&k.historyRetention, "history", 0, "How long overwritten and deleted values are retained, such as 1h (0 means the "+
		"members' setting, or else 10m; negative retains all history).")
	fs.StringVar(&k.quotaProtection, "quota-protection", "default",
		"Quota protection for the keyspace's own quota: on, off, or default for the members' setting.")
	fs.StringVar(&k.clientCAFile, "client-ca", "", "Path to the CA bundle for the keyspace's clients. If set, only clients with a "+
		"certificate from this CA are accepted; if empty, the members' CA is used.")
}

// changedSettings returns the settings whose flags were set on the command line.
func (k *keyspaceSettingsFlags) changedSettings(fs *pflag.FlagSet) (*metastorepb.KeyspaceSettings, error) {
	s := &metastorepb.KeyspaceSettings{}
	for name, n := range map[string]struct {
		from *int64
		to   **int64
	}{
		"quota-bytes":         {&k.quotaBytes, &s.QuotaBytes},
		"requests-per-second": {&k.requestsPerSecond, &s.RequestsPerSecond}, "watchers": {&k.maxWatchers, &s.Watchers},
	} {
		if fs.Changed(name) {
			*n.to = n.from
		}
	}
	if fs.Changed("history") {
		seconds := int64(k.historyRetention / time.Second)
		if seconds == 0 && k.historyRetention != 0 {
			return nil, usageError(fmt.Errorf("--history=%s is not valid: expected 0 or at least one second", k.historyRetention))
		}
		s.HistorySeconds = &seconds
	}
	if fs.Changed("quota-protection") {
		n, ok := map[string]int64{"on": 1, "off": -1, "default": 0}[k.quotaProtection]
		if !ok {
			return nil, usageError(fmt.Errorf("--quota-protection=%s is not valid: expected on, off or default", k.quotaProtection))
		}
		s.QuotaProtection = &n
	}
	if !fs.Changed("client-ca") {
		return s, nil
	}
	s.ClientCa = []byte{}
	if k.clientCAFile != "" {
		var err error
		if s.ClientCa, err = os.ReadFile(k.clientCAFile); err != nil {
			return nil, usageError(fmt.Errorf("--client-ca: %w", err))
		}
	}
	return s, nil
}

func newKeyspaceCommand() *cobra.Command {
	c := &connectionFlags{}
	cmd := &cobra.Command{
		Use: "keyspace", Short: "Manage keyspaces, the independent stores within a cluster", Long: keyspaceLongHelp,
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.registerFlags(cmd.PersistentFlags())
	registerOutputFlags(cmd.PersistentFlags())
	cmd.PersistentFlags().Lookup("timeout").Usage += " The default does not apply to export, import, move and restore."
	cmd.AddCommand(c.newKeyspaceCreateCommand(), c.newKeyspaceListCommand(), c.newKeyspaceGetCommand(),
		c.newKeyspaceSetCommand(), c.newKeyspaceCompactCommand(), c.newKeyspaceDisarmCommand(),
		c.newKeyspaceMoveCommand(), c.newKeyspaceDeleteCommand(), c.newKeyspaceUndeleteCommand(),
		c.newKeyspaceImportCommand(), c.newKeyspaceRestoreCommand(), c.newKeyspaceExportCommand())
	return cmd
}

// newKeyspaceRPCCommand returns a command that calls the Keyspaces service.
func (c *connectionFlags) newKeyspaceRPCCommand(
	use, short string, args int, do func(context.Context, *cobra.Command, metastorepb.KeyspacesClient, []string) error,
) *cobra.Command {
	return c.newRPCCommand(use, short, args, func(ctx context.Context, cmd *cobra.Command, conn *grpc.ClientConn, args []string) error {
		return do(ctx, cmd, metastorepb.NewKeyspacesClient(conn), args)
	})
}

// newRPCCommand returns a command that takes a fixed number of arguments and calls do with a gRPC connection.
func (c *connectionFlags) newRPCCommand(
	use, short string, args int, do func(context.Context, *cobra.Command, *grpc.ClientConn, []string) error,
) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Args: func(cmd *cobra.Command, given []string) error {
			if len(given) != args {
				return usageError(fmt.Errorf("wrong number of arguments (%d); usage: %s", len(given), cmd.UseLine()))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
				return do(ctx, cmd, client.ActiveConnection(), args)
			})
		},
	}
}

func (c *connectionFlags) newKeyspaceCreateCommand() *cobra.Command {
	var k keyspaceSettingsFlags
	cmd := c.newKeyspaceRPCCommand("create NAME", "Create an empty keyspace (after the first, members cannot be downgraded)", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			settings, err := k.changedSettings(cmd.Flags())
			if err != nil {
				return err
			}
			r, err := s.Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: args[0], Settings: settings})
			if err != nil {
				return err
			}
			if err := settings.CheckAppliedTo(r.Keyspace); err != nil {
				return err
			}
			return printResult(cmd, r.Keyspace, "Keyspace %s is ready.\n", r.Keyspace.Name)
		})
	k.register(cmd.Flags())
	return cmd
}

func (c *connectionFlags) newKeyspaceSetCommand() *cobra.Command {
	var k keyspaceSettingsFlags
	cmd := c.newKeyspaceRPCCommand("set NAME", "Update the specified settings of a keyspace", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			settings, err := k.changedSettings(cmd.Flags())
			if err != nil {
				return err
			}
			r, err := s.Set(ctx, &metastorepb.KeyspaceSetRequest{Name: args[0], Settings: settings})
			if err != nil {
				return err
			}
			if err := settings.CheckAppliedTo(r.Keyspace); err != nil {
				return err
			}
			return printKeyspace(cmd, r.Keyspace)
		})
	k.register(cmd.Flags())
	return cmd
}

func (c *connectionFlags) newKeyspaceGetCommand() *cobra.Command {
	return c.newKeyspaceRPCCommand("get NAME", "Show the settings and size of a keyspace", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Get(ctx, &metastorepb.KeyspaceGetRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return printKeyspace(cmd, r.Keyspace)
		})
}

func (c *connectionFlags) newKeyspaceListCommand() *cobra.Command {
	var deleted bool
	cmd := c.newKeyspaceRPCCommand("list", "List all keyspaces except the default keyspace", 0,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, _ []string) error {
			r, err := s.List(ctx, &metastorepb.KeyspaceListRequest{Deleted: deleted, OmitClientCa: !wantsJSON(cmd)})
			if err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			if deleted {
				return printDeletedKeyspaces(out, r.Deleted, wantsJSON(cmd))
			}
			if wantsJSON(cmd) {
				return printJSON(out, r.Keyspaces...)
			}
			w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "NAME\tREVISION\tKEYS\tSIZE\tQUOTA\tWATCHERS\tALARMS") // w.Flush below reports any write error
			for _, k := range r.Keyspaces {
				fmt.Fprintf(w, "%s\t%d\t%d\t%s\t%s\t%d\t%s\n", k.Name, k.Revision, k.Keys, formatSize(k.SizeBytes),
					formatSize(k.QuotaBytes), k.Watchers, formatAlarms(k))
			}
			return w.Flush()
		})
	cmd.Flags().BoolVar(&deleted, "deleted", false, "List the soft-deleted keyspaces, which can be undeleted.")
	return cmd
}

func (c *connectionFlags) newKeyspaceCompactCommand() *cobra.Command {
	var rev int64
	cmd := c.newKeyspaceRPCCommand("compact NAME", "Compact the history of a keyspace", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Compact(ctx, &metastorepb.KeyspaceCompactRequest{Name: args[0], Revision: rev})
			if err != nil {
				return err
			}
			return printResult(cmd, r.Keyspace, "Keyspace %s is compacted to revision %d.\n", r.Keyspace.Name,
				r.Keyspace.CompactRevision)
		})
	cmd.Flags().Int64Var(&rev, "revision", 0, "Oldest revision to keep (0 means the current revision).")
	return cmd
}

func (c *connectionFlags) newKeyspaceDisarmCommand() *cobra.Command {
	return c.newKeyspaceRPCCommand("disarm NAME", "Disarm the alarms of a keyspace", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Disarm(ctx, &metastorepb.KeyspaceDisarmRequest{Name: args[0]})
			if err != nil {
				return err
			}
			return printResult(cmd, r.Keyspace, "Keyspace %s has no alarms.\n", args[0])
		})
}

func (c *connectionFlags) newKeyspaceMoveCommand() *cobra.Command {
	return withoutDefaultTimeout(c,
		c.newKeyspaceRPCCommand("move NAME GROUP", "Move a keyspace to another Raft group while it stays online", 2,
			func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
				group, err := strconv.ParseUint(args[1], 10, 32)
				if err != nil || group == 0 {
					return usageError(fmt.Errorf("group %q is not valid: expected a group number from \"metastore group list\"", args[1]))
				}
				r, err := s.Move(ctx, &metastorepb.KeyspaceMoveRequest{Name: args[0], Group: uint32(group)})
				if err != nil {
					return err
				}
				return printResult(cmd, r.Keyspace, "Keyspace %s is in group %d.\n", r.Keyspace.Name, r.Keyspace.Group)
			}))
}

// promptForConfirmation prints the consequence and asks the user to type word. It does nothing if standard input
// is not a terminal.
func promptForConfirmation(cmd *cobra.Command, consequence, word string) error {
	if !isStdinTerminal(cmd) {
		return nil
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s Type %s to confirm: ", consequence, word)
	answer, err := bufio.NewReader(cmd.InOrStdin()).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if strings.TrimSpace(answer) != word {
		return errors.New("not confirmed; nothing was changed")
	}
	return nil
}

func isStdinTerminal(cmd *cobra.Command) bool {
	in, ok := cmd.InOrStdin().(*os.File)
	return ok && term.IsTerminal(int(in.Fd()))
}

// withoutDefaultTimeout disables the default timeout of a command. An explicit --timeout still applies.
func withoutDefaultTimeout(c *connectionFlags, cmd *cobra.Command) *cobra.Command {
	before := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if !cmd.Flags().Changed("timeout") {
			c.commandTimeout = 0
		}
		if before == nil {
			return nil
		}
		return before(cmd, args)
	}
	return cmd
}

// withConfirmation makes a command ask for confirmation before it runs. consequence is a format string with
// %s for the keyspace name.
func withConfirmation(cmd *cobra.Command, consequence string) *cobra.Command {
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		return promptForConfirmation(cmd, fmt.Sprintf(consequence, args[0]), args[0])
	}
	return cmd
}
