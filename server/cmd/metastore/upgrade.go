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

const upgradeLong = `End a rolling upgrade. While members of two versions serve a cluster, it uses only
what both know, and each member can go back. When all have been upgraded,
"metastore upgrade finish" lets the cluster use the new version's features. After
that no member can go back to the older version. A new cluster needs no "finish":
it starts at the newest feature level that all its founding members support.

In a member's container, endpoint and certificates come from the member's own
settings. Elsewhere the endpoint is 127.0.0.1:2379.`

func newUpgrade() *cobra.Command {
	c := &connection{}
	cmd := &cobra.Command{
		Use: "upgrade", Short: "End a rolling upgrade, so that the cluster can use new features", Long: upgradeLong,
		Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	c.register(cmd.PersistentFlags())
	cmd.AddCommand(&cobra.Command{
		Use: "status", Short: "Tell which versions the members run, and whether the cluster uses all their features", Args: cobra.NoArgs,
		RunE: c.run(func(ctx context.Context, out io.Writer, u metastorepb.UpgradesClient) error {
			s, err := u.Status(ctx, &metastorepb.UpgradeStatusRequest{})
			if err != nil {
				return err
			}
			return printUpgrade(out, s)
		}),
	}, &cobra.Command{
		Use: "finish", Short: "Let the cluster use all features of this version; no member can go back then", Args: cobra.NoArgs,
		RunE: c.run(func(ctx context.Context, out io.Writer, u metastorepb.UpgradesClient) error {
			r, err := u.Finish(ctx, &metastorepb.UpgradeFinishRequest{})
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(out, "The cluster uses all features of its members now (level %d).\n", r.Level)
			return err
		}),
	})
	return cmd
}

func (c *connection) run(do func(context.Context, io.Writer, metastorepb.UpgradesClient) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		return c.call(cmd, func(ctx context.Context, client *clientv3.Client) error {
			return do(ctx, cmd.OutOrStdout(), metastorepb.NewUpgradesClient(client.ActiveConnection()))
		})
	}
}

func printUpgrade(out io.Writer, s *metastorepb.UpgradeStatusResponse) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MEMBER\tNAME\tVERSION\tFEATURES") // Flush has the error
	old, missing := false, false
	for _, m := range s.Members {
		features := fmt.Sprintf("level %d", m.Level)
		if m.Error != "" {
			features = "does not answer: " + m.Error
		}
		old = old || m.Error == "" && m.Level < s.NewestLevel
		missing = missing || m.Error != ""
		fmt.Fprintf(w, "%x\t%s\t%s\t%s\n", m.Id, m.Name, m.Version, features)
	}
	if err := w.Flush(); err != nil {
		return err
	}
	text := fmt.Sprintf("The cluster uses all features of its members (level %d).", s.Level)
	switch {
	case s.Level < s.NewestLevel && old:
		text = fmt.Sprintf("The cluster uses level %d. It can use level %d when all members have been upgraded.", s.Level, s.NewestLevel)
	case s.Level < s.NewestLevel && missing:
		text = fmt.Sprintf("The cluster uses level %d. It cannot use level %d until all members respond.", s.Level, s.NewestLevel)
	case s.Level < s.NewestLevel:
		text = fmt.Sprintf("The cluster uses level %d, all members know level %d. \"metastore upgrade finish\" brings it there; then no member can go back to an older version.", s.Level, s.NewestLevel)
	}
	_, err := fmt.Fprintln(out, text)
	return err
}
