package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/cmd/metastore/serverflags"
)

const diffLongHelp = `List the keys under a prefix that were created, changed or deleted since a point, with a
summary by prefix. A temporary key was created and deleted again. No values are printed.` + historySourceHelp

func newDiffCommand() *cobra.Command {
	f := &historyFlags{}
	var only string
	var keysOnly bool
	cmd := &cobra.Command{Use: "diff --prefix PREFIX --since POINT", Short: "List the keys that have changed since a point"}
	cmd.Long = diffLongHelp
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) > 0:
			return usageError(fmt.Errorf("unexpected argument %q; usage: %s", args[0], cmd.UseLine()))
		case !f.query.Since.IsSet():
			return usageError(errors.New("--since is required: specify a revision, a time or a duration"))
		}
		return nil
	}
	fs := cmd.Flags()
	fs.StringVar(&f.query.Prefix, "prefix", "", "List only the keys that start with this prefix (default: all keys).")
	kinds := []string{string(history.Created), string(history.Changed), string(history.Deleted), string(history.Temporary)}
	fs.Var(serverflags.NewEnumValue(&only, kinds...), "only", "List only one kind of keys: created, changed, deleted or temporary.")
	fs.BoolVar(&keysOnly, "keys-only", false, "Print one key per line, as recover --keys-from reads them.")
	f.register(fs, "Compare with the keys at this point.", "Compare the keys at this point (default: the end of the source).")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return f.run(cmd, false, func(ctx context.Context, source history.Source, _ history.Live) error {
			f.query.HasPrefix = true
			all, coverage, err := history.Diff(ctx, source, f.query)
			all = slices.DeleteFunc(all, func(d history.Difference) bool { return only != "" && string(d.Kind) != only })
			switch {
			case err != nil:
				return err
			case wantsJSON(cmd):
				return printDiffJSON(cmd.OutOrStdout(), all, coverage)
			case !keysOnly:
				return printDiff(cmd.OutOrStdout(), all, coverage)
			}
			cmd.PrintErr(describeCoverage(coverage))
			for _, d := range all {
				if _, err := fmt.Fprintln(cmd.OutOrStdout(), history.FormatKey(d.Key)); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return cmd
}

func printDiffJSON(out io.Writer, all []history.Difference, c history.Coverage) error {
	changes := []changeJSON{}
	for _, d := range all {
		changes = append(changes, newChangeJSON(d.Version, string(d.Kind)))
	}
	summary := []map[string]any{}
	for _, s := range history.Summarize(all) {
		summary = append(summary, map[string]any{"prefix": history.FormatKey(s.Prefix), "counts": s.Counts})
	}
	return printJSON(out, map[string]any{"coverage": c, "changes": changes, "summary": summary})
}

func printDiff(out io.Writer, all []history.Difference, c history.Coverage) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	if len(all) == 0 {
		fmt.Fprintln(w, "What was read has no such changes.") // w.Flush reports any write error
	} else {
		fmt.Fprintln(w, "CHANGE\tREVISION\tTIME\tSIZE\tKEY")
		for _, d := range all {
			fmt.Fprintf(w, "%s%s\t%s\t%s\n", d.Kind, versionNotes(d.Version), formatVersion(d.Version), history.FormatKey(d.Key))
		}
		fmt.Fprintln(w, "\nCREATED\tCHANGED\tDELETED\tTEMPORARY\tPREFIX")
		for _, s := range history.Summarize(all) {
			n := s.Counts
			fmt.Fprintf(w, "%d\t%d\t%d\t%d\t%s\n", n[history.Created], n[history.Changed], n[history.Deleted], n[history.Temporary],
				dashIfEmpty(history.FormatKey(s.Prefix)))
		}
	}
	fmt.Fprint(w, "\n", describeCoverage(c))
	return w.Flush()
}
