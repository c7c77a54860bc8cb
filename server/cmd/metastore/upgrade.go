package main

import (
	"context"
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const upgradeLongHelp = `Finish a rolling upgrade. While a cluster has members of two versions, it uses only
the features that both support, and any member can be rolled back. Once all members
are upgraded, "metastore upgrade finish" enables the new version's features. After
that, members cannot be downgraded. A new cluster does not need "finish": it starts
at the highest feature level that all its initial members support.

In a member's container, the endpoint and certificates are taken from the member's
configuration. Elsewhere, the default endpoint is 127.0.0.1:2379.`

func newUpgradeCommand() *cobra.Command {
	c := &connectionFlags{}
	cmd := &cobra.Command{
		Use: "upgrade", Short: "Finish a rolling upgrade to enable new features", Long: upgradeLongHelp,
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.registerFlags(cmd.PersistentFlags())
	registerOutputFlags(cmd.PersistentFlags())
	cmd.AddCommand(&cobra.Command{
		Use: "status", Short: "Show the members' versions and the cluster's feature level", Args: cobra.NoArgs,
		RunE: c.newUpgradeRunFunc(func(ctx context.Context, cmd *cobra.Command, u metastorepb.UpgradesClient) error {
			s, err := u.Status(ctx, &metastorepb.UpgradeStatusRequest{})
			if err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return printJSON(cmd.OutOrStdout(), s)
			}
			return printUpgradeStatus(cmd.OutOrStdout(), s, connectionArgs(cmd))
		}),
	}, &cobra.Command{
		Use: "finish", Short: "Enable all features of this version (members cannot be downgraded afterwards)", Args: cobra.NoArgs,
		RunE: c.newUpgradeRunFunc(func(ctx context.Context, cmd *cobra.Command, u metastorepb.UpgradesClient) error {
			r, err := u.Finish(ctx, &metastorepb.UpgradeFinishRequest{})
			if err != nil {
				return err
			}
			return printResult(cmd, r, "All features that the members support are now enabled (feature level %d).\n", r.Level)
		}),
	})
	return cmd
}

func (c *connectionFlags) newUpgradeRunFunc(
	do func(context.Context, *cobra.Command, metastorepb.UpgradesClient) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		return c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
			return do(ctx, cmd, metastorepb.NewUpgradesClient(client.ActiveConnection()))
		})
	}
}

func printUpgradeStatus(out io.Writer, s *metastorepb.UpgradeStatusResponse, connectionArgs string) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MEMBER\tNAME\tVERSION\tFEATURES") // w.Flush below reports any write error
	var hasOldMember, hasUnreachableMember bool
	for _, m := range s.Members {
		features := fmt.Sprintf("level %d", m.Level)
		if m.Error != "" {
			features = "unreachable: " + m.Error
			hasUnreachableMember = true
		} else if m.Level < s.NewestLevel {
			hasOldMember = true
		}
		fmt.Fprintf(w, "%x\t%s\t%s\t%s\n", m.Id, m.Name, m.Version, features)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	text := fmt.Sprintf("All features that the members support are enabled (feature level %d).", s.Level)
	switch {
	case s.Level < s.NewestLevel && hasOldMember:
		text = fmt.Sprintf("The cluster is at feature level %d. It can move to level %d once all members are upgraded.",
			s.Level, s.NewestLevel)
	case s.Level < s.NewestLevel && hasUnreachableMember:
		text = fmt.Sprintf("The cluster is at feature level %d. It cannot move to level %d until all members respond.",
			s.Level, s.NewestLevel)
	case s.Level < s.NewestLevel:
		text = fmt.Sprintf("The cluster is at feature level %d, and all members support level %d. Run \"metastore upgrade finish%s\" to "+
			"enable it; after that, members cannot be downgraded.", s.Level, s.NewestLevel, connectionArgs)
	}
	_, err := fmt.Fprintln(out, text)
	return err
}
