package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"text/tabwriter"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const usageLongHelp = `Show what takes the space: keys, live data and history by prefix, and the largest and most
rewritten keys. With PREFIX, show only the keys that start with it.

One member responds from its key index. It reads no values and needs no quorum. The report
covers only the keys that you may read.

In a member's container, the endpoint and certificates are taken from the member's
configuration. Elsewhere, the default endpoint is 127.0.0.1:2379.`

func newUsageCommand() *cobra.Command {
	c := &connectionFlags{}
	var limit int
	cmd := &cobra.Command{
		Use: "usage [PREFIX]", Short: "Show which prefixes and keys take the space", Long: usageLongHelp,
		Args: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) > 1:
				return usageError(fmt.Errorf("wrong number of arguments (%d); usage: %s", len(args), cmd.UseLine()))
			case limit < 1 || limit > metastorepb.MaxUsageLimit:
				return usageError(fmt.Errorf("--limit is %d; it must be from 1 to %d", limit, metastorepb.MaxUsageLimit))
			case c.keyspace == "" && cmd.Flags().Changed("keyspace"):
				return usageError(errors.New("--keyspace is empty; specify a name or omit the flag"))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.withClient(cmd, func(ctx context.Context, client *clientv3.Client) error {
				r, err := metastorepb.NewUsageClient(client.ActiveConnection()).
					Get(ctx, &metastorepb.UsageRequest{Prefix: []byte(strings.Join(args, "")), Limit: uint32(limit)})
				switch {
				case status.Code(err) == codes.Unimplemented:
					return errors.New("the member does not report its usage: it runs etcd or an older MetaStore")
				case err != nil:
					return err
				case wantsJSON(cmd):
					return printJSON(cmd.OutOrStdout(), r)
				}
				return printUsage(cmd.OutOrStdout(), r)
			})
		},
	}
	c.registerFlags(cmd.Flags())
	cmd.Flags().StringVar(&c.keyspace, "keyspace", "",
		"Keyspace to report on, for cluster administrators (default: that of the endpoint).")
	cmd.Flags().IntVar(&limit, "limit", 15,
		"Maximum number of prefixes. The other tables get a third as many rows, but at least 5.")
	registerOutputFlags(cmd.Flags())
	return cmd
}

// printUsage prints a report. Names come last in each row, so that a long one does not widen the table.
func printUsage(out io.Writer, r *metastorepb.UsageResponse) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', tabwriter.AlignRight) // w.Flush below reports any write error
	fmt.Fprintf(w, "Keyspace %s, revision %d: %s\n", r.Keyspace, r.Revision, describeQuotaUse(r))
	if r.NoSpace {
		fmt.Fprintln(w, "The NOSPACE alarm is active, so writes that add data are refused.")
		if r.SizeBytes < r.QuotaBytes/10*9 {
			fmt.Fprintln(w, "If it returns after a disarm, a member's quota or the memory of its key index is full; its log says which.")
		}
	}
	for _, prefix := range r.RestrictedPrefixes {
		fmt.Fprintf(w, "Quota protection refuses new keys and growth under %s\n", metastorepb.PrefixLabel(prefix))
	}
	fmt.Fprintln(w, "\nSHARE\tKEYS\tLIVE\tHISTORY\t  PREFIX")
	printPrefix := func(p *metastorepb.PrefixUsage, label string) {
		fmt.Fprintf(w, "%.1f%%\t%s\t%s\t%s\t  %s\n", 100*float64(p.Bytes())/float64(max(r.Total.Bytes(), 1)),
			humanize.Comma(p.GetKeys()), formatSize(p.GetLiveBytes()), formatSize(p.GetHistoryBytes()), label)
	}
	for _, p := range r.Prefixes {
		printPrefix(p, p.Label())
	}
	printPrefix(r.Total, "total")
	printAllowances(w, r.Allowances)
	printKeyUsage(w, "LARGEST KEYS", r.LargestKeys)
	printKeyUsage(w, "MOST REWRITTEN KEYS", r.MostRewrittenKeys)
	if len(r.Keyspaces) > 0 {
		fmt.Fprintln(w, "\nSIZE\tQUOTA\t  LARGEST KEYSPACES")
	}
	for _, k := range r.Keyspaces {
		name := k.Name
		for _, prefix := range k.RestrictedPrefixes {
			name += ", restricted under " + metastorepb.PrefixLabel(prefix)
		}
		quota := "-"
		if k.QuotaBytes >= 0 {
			quota = formatSize(k.QuotaBytes)
		}
		fmt.Fprintf(w, "%s\t%s\t  %s\n", formatSize(k.SizeBytes), quota, name)
	}
	return w.Flush()
}

func describeQuotaUse(r *metastorepb.UsageResponse) string {
	switch {
	case r.Partial:
		return "only the keys that you may read"
	case r.QuotaBytes <= 0:
		return formatSize(r.SizeBytes) + " used, no quota"
	}
	text := fmt.Sprintf("%s of %s used (%.0f%%)", formatSize(r.SizeBytes), formatSize(r.QuotaBytes),
		100*float64(r.SizeBytes)/float64(r.QuotaBytes))
	if rowBytes := r.Total.GetLiveBytes() + r.Total.GetHistoryBytes(); rowBytes > r.SizeBytes+r.SizeBytes/10 {
		text += " after compression"
	}
	if r.QuotaProtection {
		text += ", quota protection enabled"
	}
	return text
}

func printAllowances(w io.Writer, all []*metastorepb.PrefixAllowance) {
	if len(all) > 0 {
		fmt.Fprintln(w, "\nLIVE\tMAY GROW BY\t  QUOTA PROTECTION")
	}
	for _, a := range all {
		row := metastorepb.PrefixUsage{Prefix: a.Prefix, Remainder: a.Remainder}
		fmt.Fprintf(w, "%s\t%s\t  %s\n", formatSize(a.LiveBytes), formatSize(a.GrowthBytes), row.Label())
	}
}

func printKeyUsage(w io.Writer, title string, keys []*metastorepb.KeyUsage) {
	if len(keys) > 0 {
		fmt.Fprintf(w, "\nREVISIONS\tLIVE\tHISTORY\t  %s\n", title)
	}
	for _, k := range keys {
		live := "deleted"
		if k.LiveBytes > 0 {
			live = formatSize(k.LiveBytes)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t  %s\n", humanize.Comma(k.Revisions), live, formatSize(k.HistoryBytes), k.Key)
	}
}
