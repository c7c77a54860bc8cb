package main

import (
	"context"
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const groupLongHelp = `Manage the Raft groups of a cluster. Each group has one leader, which does most of the work.
Keyspaces in different groups have separate Raft logs and leaders, but each group costs CPU,
and groups cannot be removed. A new keyspace is placed in the least loaded group. The default
keyspace is in group 1.

In a member's container, the endpoint and certificates are taken from the member's
configuration. Elsewhere, the default endpoint is 127.0.0.1:2379.`

func newGroupCommand() *cobra.Command {
	c := &connectionFlags{}
	cmd := &cobra.Command{
		Use: "group", Short: "Manage Raft groups, which give keyspaces their own leaders", Long: groupLongHelp,
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.registerFlags(cmd.PersistentFlags())
	registerOutputFlags(cmd.PersistentFlags())
	cmd.AddCommand(c.newGroupAddCommand(), c.newGroupListCommand())
	return cmd
}

func (c *connectionFlags) newGroupAddCommand() *cobra.Command {
	return c.newRPCCommand("add", "Add a Raft group (after the first, members cannot be downgraded)", 0,
		func(ctx context.Context, cmd *cobra.Command, conn *grpc.ClientConn, _ []string) error {
			r, err := metastorepb.NewGroupsClient(conn).Add(ctx, &metastorepb.GroupAddRequest{})
			if err != nil {
				return err
			}
			return printResult(cmd, r.Group, "Group %d is ready. New keyspaces are placed in the least loaded group.\n", r.Group.Id)
		})
}

func (c *connectionFlags) newGroupListCommand() *cobra.Command {
	return c.newRPCCommand("list", "List the Raft groups with their leader, keyspace count and size", 0,
		func(ctx context.Context, cmd *cobra.Command, conn *grpc.ClientConn, _ []string) error {
			r, err := metastorepb.NewGroupsClient(conn).List(ctx, &metastorepb.GroupListRequest{})
			if err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return printJSON(cmd.OutOrStdout(), r.Groups...)
			}
			w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
			fmt.Fprintln(w, "GROUP\tLEADER\tKEYSPACES\tSIZE") // w.Flush below reports any write error
			for _, g := range r.Groups {
				leader := "none"
				if g.Leader != 0 {
					leader = fmt.Sprintf("%x", g.Leader)
				}
				fmt.Fprintf(w, "%d\t%s\t%d\t%s\n", g.Id, leader, g.Keyspaces, formatSize(g.SizeBytes))
			}
			return w.Flush()
		})
}
