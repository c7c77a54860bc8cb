package main

import (
	"fmt"
	"io"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/tools/check"
)

func newCheckCommand() *cobra.Command {
	var rev int64
	cmd := &cobra.Command{
		Use:   "check DATA-DIR",
		Short: "Verify the data directory of a stopped member, without modifying it",
		Long: `Verify the data directory of a stopped member: the WAL, the storage engine and every
row of every keyspace. Nothing is modified. A problem is reported with its file, its
offset and the recommended action. The exit code is the one that a member would exit
with at startup: 3 empty, 4 not a MetaStore data directory, 5 written by a newer
version, 6 in use, 7 corrupt.`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return usageError(fmt.Errorf("expected one argument, the data directory, but got %d", len(args)))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if rev < 0 {
				return usageError(fmt.Errorf("--rev=%d is not valid: expected 0 or a revision", rev))
			}
			r, err := check.Run(check.Options{DataDir: args[0], HashRevision: rev})
			if err != nil {
				return err
			}
			if wantsJSON(cmd) {
				return printJSON(cmd.OutOrStdout(), r)
			}
			return printCheckReport(cmd.OutOrStdout(), r)
		},
	}
	cmd.Flags().Int64Var(&rev, "rev", 0, "Revision to hash (0 means the latest). Two members are consistent if they have the "+
		"same compact revision and the same hash at a revision.")
	registerOutputFlags(cmd.Flags())
	return cmd
}

func formatCompactRevision(rev int64) string {
	if rev < 0 {
		return "never"
	}
	return fmt.Sprint(rev)
}

func printCheckReport(out io.Writer, r *check.Report) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	line := func(name, format string, args ...any) {
		fmt.Fprintf(w, name+":\t"+format+"\n", args...) // w.Flush below reports any write error
	}
	line("data dir", "%s", r.DataDir)
	line("engine", "%s", r.StorageEngine)
	line("cluster ID", "%s", r.ClusterID)
	line("member ID", "%s", r.MemberID)
	line("incarnations", "%d", r.MemberStartCount)
	if r.Bootstrapped {
		line("members", "%d", r.MemberCount)
		line("log", "entries %d to %d, commit index at least %d, segments %d, last term %d",
			r.FirstIndex, r.LastIndex, r.CommitIndex, r.WALSegmentCount, r.LastTerm)
		line("applied", "index %d, term %d, flushed index %d", r.AppliedIndex, r.AppliedTerm, r.FlushedIndex)
		line("revision", "%d", r.Revision)
		line("compacted", "%s", formatCompactRevision(r.CompactRevision))
		line("keys", "%d", r.KeyCount)
		line("leases", "%d", r.LeaseCount)
		line("auth", "enabled %v, users %d, roles %d", r.AuthEnabled, r.UserCount, r.RoleCount)
		line("hash", "%d at revision %d", r.KVHash, r.HashRevision)
	}
	for _, g := range r.OtherRaftGroups {
		line(fmt.Sprint("group ", g.ID),
			"entries %d to %d, commit index at least %d, last term %d; applied index %d, term %d, flushed index %d",
			g.FirstIndex, g.LastIndex, g.CommitIndex, g.LastTerm, g.AppliedIndex, g.AppliedTerm, g.FlushedIndex)
	}
	for _, k := range r.Keyspaces {
		if k.ImportInProgress {
			line("keyspace "+k.Name, "import incomplete")
			continue
		}
		line("keyspace "+k.Name, "revision %d, compacted %s, keys %d, leases %d, users %d, hash %d",
			k.Revision, formatCompactRevision(k.CompactRevision), k.KeyCount, k.LeaseCount, k.UserCount, k.KVHash)
	}
	for _, n := range r.Notes {
		line("note", "%s", n)
	}
	line("result", "no corruption found")
	return w.Flush()
}
