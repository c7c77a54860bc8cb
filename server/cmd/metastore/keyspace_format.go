package main

import (
	"fmt"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"metastore.io/metastore/server/rpc/metastorepb"
)

func printKeyspace(cmd *cobra.Command, k *metastorepb.Keyspace) error {
	out := cmd.OutOrStdout()
	if wantsJSON(cmd) {
		return printJSON(out, k)
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	s := k.Settings
	ca := "same as the members"
	if len(s.ClientCa) > 0 {
		ca = "keyspace-specific"
	}
	for _, line := range [][2]string{
		{"Name", k.Name},
		{"Group", fmt.Sprint(k.Group)},
		{"Revision", fmt.Sprint(k.Revision)},
		{"Compacted to", fmt.Sprint(max(k.CompactRevision, 0))},
		{"Keys", fmt.Sprint(k.Keys)},
		{"Size", formatSize(k.SizeBytes)},
		{"Quota", formatSize(k.QuotaBytes)},
		{"Quota protection", formatQuotaProtection(s.GetQuotaProtection())},
		{"Requests per second", formatLimit(s.GetRequestsPerSecond())},
		{"Watchers", fmt.Sprintf("%d on this member, limit %s", k.Watchers, formatLimit(s.GetWatchers()))},
		{"Leases", fmt.Sprint(k.Leases)},
		{"History", formatHistoryRetention(s.GetHistorySeconds())},
		{"Client CA", ca},
		{"Alarms", formatAlarms(k)},
	} {
		fmt.Fprintf(w, "%s:\t%s\n", line[0], line[1]) // w.Flush below reports any write error
	}
	return w.Flush()
}

func formatSize(bytes int64) string {
	if bytes < 0 {
		return "no limit"
	}
	return humanize.IBytes(uint64(bytes))
}

func formatLimit(n int64) string {
	switch {
	case n == 0:
		return "default"
	case n < 0:
		return "none"
	}
	return fmt.Sprint(n)
}

func formatQuotaProtection(n int64) string {
	switch {
	case n == 0:
		return "default"
	case n < 0:
		return "off"
	}
	return "on"
}

func formatHistoryRetention(seconds int64) string {
	switch {
	case seconds == 0:
		return "default"
	case seconds < 0:
		return "all"
	}
	return (time.Duration(seconds) * time.Second).String()
}

func formatAlarms(k *metastorepb.Keyspace) string {
	switch {
	case k.Reloading, k.Importing && k.Replica:
		return "loading a snapshot"
	case k.Importing:
		return "being imported"
	case k.Fenced:
		return strings.Join(append([]string{"fenced"}, k.Alarms...), " ")
	case len(k.Alarms) == 0:
		return "none"
	}
	return strings.Join(k.Alarms, " ")
}
