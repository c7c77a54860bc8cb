package main

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

func (c *connection) deleteKeyspace() *cobra.Command {
	var now bool
	var id uint32
	cmd := c.onKeyspaces("delete NAME", "Delete a keyspace, which can come back for a day", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: args[0], Now: now, Id: id})
			if err != nil {
				return err
			}
			text := fmt.Sprintf("The keyspace %s is deleted.\n", args[0])
			switch {
			case r.KeptUntil != 0:
				text += fmt.Sprintf("Until %s, this brings it back: metastore keyspace undelete %s\n", clock(r.KeptUntil), args[0])
			case !now:
				text += "It cannot come back: its import had not ended, or the cluster still needs \"metastore upgrade finish\".\n"
			}
			_, err = io.WriteString(cmd.OutOrStdout(), text)
			return err
		})
	cmd.Flags().BoolVar(&now, "now", false, "Delete all that it holds at once. It cannot come back.")
	cmd.Flags().Uint32Var(&id, "id", 0, "Delete only the keyspace with this ID. With --now, it may be one that was deleted before, see list --deleted.")
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if !isTerminal(cmd) {
			return nil
		}
		comesBack := false
		if !now {
			err := c.call(cmd, func(ctx context.Context, client *clientv3.Client) error {
				s, err := metastorepb.NewUpgradesClient(client.ActiveConnection()).Status(ctx, &metastorepb.UpgradeStatusRequest{})
				comesBack = err == nil && s.Level >= uint32(state.RetiringLevel)
				return err
			})
			if err != nil {
				return err
			}
		}
		return confirm(cmd, consequenceOfDelete(args[0], now, comesBack), args[0])
	}
	return cmd
}

// consequenceOfDelete is what users read before they delete a keyspace.
func consequenceOfDelete(name string, now, comesBack bool) string {
	if comesBack {
		return fmt.Sprintf("The clients of the keyspace %s will be refused. It can come back for a day, and then it will be deleted.", name)
	}
	text := fmt.Sprintf("The keyspace %s will be deleted at once with all that it holds, and cannot come back.", name)
	if !now {
		text += ` The cluster keeps deleted keyspaces for a day only after "metastore upgrade finish".`
	}
	return text
}

func (c *connection) undeleteKeyspace() *cobra.Command {
	var as string
	var id uint32
	cmd := c.onKeyspaces("undelete NAME", "Bring back a deleted keyspace with all that it had", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Undelete(ctx, &metastorepb.KeyspaceUndeleteRequest{Name: args[0], Id: id, NewName: as})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "The keyspace %s is back.\n", r.Keyspace.Name)
			return err
		})
	cmd.Flags().StringVar(&as, "as", "", "The name that it gets, if another keyspace has taken its own.")
	cmd.Flags().Uint32Var(&id, "id", 0, "The one with this ID, if several with the name were deleted; 0 is the last one.")
	return cmd
}

func printDeleted(out io.Writer, all []*metastorepb.DeletedKeyspace, asJSON bool) error {
	if asJSON {
		return printJSON(out, all...)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tID\tSIZE\tDELETED\tKEPT UNTIL") // Flush has the error
	for _, k := range all {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\n", k.Name, k.Id, size(k.SizeBytes), clock(k.DeletedAt), clock(k.KeptUntil))
	}
	return w.Flush()
}

// clock shows a time, which is in seconds since 1970, as the machine's clock does.
func clock(unixSeconds int64) string { return time.Unix(unixSeconds, 0).Format("2006-01-02 15:04 MST") }
