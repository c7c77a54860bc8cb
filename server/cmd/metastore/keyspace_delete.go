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
	"metastore.io/metastore/server/store/copyspace"
	"metastore.io/metastore/server/store/state"
)

func (c *connectionFlags) newKeyspaceDeleteCommand() *cobra.Command {
	var now bool
	var id uint32
	cmd := c.newKeyspaceRPCCommand("delete NAME", "Delete a keyspace (it can be undeleted for one day)", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: args[0], Now: now, Id: id})
			if err != nil {
				return err
			}
			text := fmt.Sprintf("Keyspace %s is deleted.\n", args[0])
			switch {
			case r.KeptUntil != 0:
				text += fmt.Sprintf("Its data is purged at once if a member uses %d%% of its quota, or is short of disk space or memory.\n",
					copyspace.EarlyPurgeQuotaPercent)
				text += fmt.Sprintf("To recover it before %s, run: metastore keyspace undelete %s%s\n",
					formatLocalTime(r.KeptUntil), args[0], connectionArgs(cmd))
			case !now:
				text += "It cannot be undeleted, " +
					"because its import was incomplete or the cluster still needs \"metastore upgrade finish\".\n"
			}
			return printResult(cmd, r, "%s", text)
		})
	cmd.Flags().BoolVar(&now, "now", false, "Purge the keyspace's data immediately. It cannot be undeleted.")
	cmd.Flags().Uint32Var(&id, "id", 0, "Delete the keyspace only if it has this ID. With --now, the ID may refer to a "+
		"soft-deleted keyspace; see list --deleted.")
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if !isStdinTerminal(cmd) {
			return nil
		}
		recoverable := false
		if !now {
			err := c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
				s, err := metastorepb.NewUpgradesClient(client.ActiveConnection()).Status(ctx, &metastorepb.UpgradeStatusRequest{})
				recoverable = err == nil && s.Level >= uint32(state.FeatureLevelSoftDelete)
				return err
			})
			if err != nil {
				return err
			}
		}
		return promptForConfirmation(cmd, keyspaceDeletionWarning(args[0], now, recoverable), args[0])
	}
	return cmd
}

// keyspaceDeletionWarning returns the warning shown before a keyspace is deleted.
func keyspaceDeletionWarning(name string, now, recoverable bool) string {
	if recoverable {
		return fmt.Sprintf("Clients of keyspace %s will be rejected. The keyspace can be undeleted for one day, "+
			"unless a member is short of space or memory, and is then purged.", name)
	}
	text := fmt.Sprintf("Keyspace %s and all its data will be purged immediately and cannot be undeleted.", name)
	if !now {
		text += ` Deleted keyspaces are retained for one day only after "metastore upgrade finish".`
	}
	return text
}

func (c *connectionFlags) newKeyspaceUndeleteCommand() *cobra.Command {
	var as string
	var id uint32
	cmd := c.newKeyspaceRPCCommand("undelete NAME", "Recover a soft-deleted keyspace with all its data", 1,
		func(ctx context.Context, cmd *cobra.Command, s metastorepb.KeyspacesClient, args []string) error {
			r, err := s.Undelete(ctx, &metastorepb.KeyspaceUndeleteRequest{Name: args[0], Id: id, NewName: as})
			if err != nil {
				return err
			}
			return printResult(cmd, r.Keyspace, "Keyspace %s is undeleted.\n", r.Keyspace.Name)
		})
	cmd.Flags().StringVar(&as, "as", "", "New name for the keyspace, if its original name is now in use.")
	cmd.Flags().Uint32Var(&id, "id", 0, "ID of the keyspace, if several with this name were deleted (0 means the most recently deleted).")
	return cmd
}

func printDeletedKeyspaces(out io.Writer, all []*metastorepb.DeletedKeyspace, asJSON bool) error {
	if asJSON {
		return printJSON(out, all...)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tID\tSIZE\tDELETED\tKEPT UNTIL") // w.Flush below reports any write error
	for _, k := range all {
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%s\n", k.Name, k.Id, formatSize(k.SizeBytes), formatLocalTime(k.DeletedAt),
			formatLocalTime(k.KeptUntil))
	}
	return w.Flush()
}

// formatLocalTime formats a Unix time in the local time zone.
func formatLocalTime(unixSeconds int64) string {
	return time.Unix(unixSeconds, 0).Format("2006-01-02 15:04 MST")
}
