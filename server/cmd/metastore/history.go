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
)

const historyLongHelp = `List the changes of a key, with their revisions, times and sizes. Values are printed only
with --print-value.` + historySourceHelp

// changeJSON is a change in the output of history and diff.
type changeJSON struct {
	Key string `json:"key"`
	history.Point
	Change    string `json:"change"`
	SizeBytes int    `json:"sizeBytes"`
	Leased    bool   `json:"leased"`
	InGap     bool   `json:"inGap"`
}

func newChangeJSON(v history.Version, change string) changeJSON {
	return changeJSON{
		Key: history.FormatKey(v.Key), Point: v.Point, Change: change, SizeBytes: v.SizeBytes, Leased: v.Lease != 0, InGap: v.InGap,
	}
}

func newHistoryCommand() *cobra.Command {
	f := &historyFlags{}
	var printed history.Point
	cmd := &cobra.Command{Use: "history KEY", Short: "List the changes of a key", Long: historyLongHelp}
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		switch {
		case len(args) != 1 || args[0] == "":
			return usageError(fmt.Errorf("expected one key that is not empty; usage: %s", cmd.UseLine()))
		case printed.IsSet() && wantsJSON(cmd):
			return usageError(errors.New("--print-value cannot be combined with JSON output"))
		}
		return nil
	}
	cmd.Flags().Func("print-value", "Print only the value that was put at this revision, byte for byte.", func(text string) error {
		return setRevision(&printed, text)
	})
	f.register(cmd.Flags(), "List the changes after this point (default: the start of the source).",
		"List the changes up to this point (default: the end of the source).")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return f.run(cmd, false, func(ctx context.Context, source history.Source, _ history.Live) error {
			f.query.Keys = map[string]bool{args[0]: true}
			f.query.KeepValues = printed.IsSet()
			entries, coverage, err := history.Changes(ctx, source, f.query, printed.Revision)
			switch {
			case err != nil:
				return err
			case printed.IsSet():
				return printValue(cmd.OutOrStdout(), entries, printed.Revision, coverage)
			case wantsJSON(cmd):
				changes := []changeJSON{}
				for _, e := range entries {
					if e.Gap == nil {
						changes = append(changes, newChangeJSON(e.Version, entryChange(e)))
					}
				}
				return printJSON(cmd.OutOrStdout(), map[string]any{"coverage": coverage, "changes": changes})
			}
			return printHistory(cmd.OutOrStdout(), entries, coverage)
		})
	}
	return cmd
}

func entryChange(e history.Entry) string {
	switch {
	case e.Existed:
		return "existed"
	case e.Deleted:
		return "delete"
	}
	return "put"
}

func printValue(out io.Writer, entries []history.Entry, revision int64, c history.Coverage) error {
	entries = slices.DeleteFunc(entries, func(e history.Entry) bool { return e.Gap != nil || e.Deleted || e.Revision != revision })
	if len(entries) == 0 {
		return fmt.Errorf("%s has no put of the key at revision %d; omit --print-value to list the revisions", c.Source, revision)
	}
	if slices.ContainsFunc(entries, func(e history.Entry) bool { return !slices.Equal(e.Value, entries[0].Value) }) {
		return fmt.Errorf("revision %d is ambiguous, because the store was restored; choose one with --since or --until", revision)
	}
	_, err := out.Write(entries[0].Value)
	return err
}

func printHistory(out io.Writer, entries []history.Entry, c history.Coverage) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, describeCoverage(c)) // w.Flush reports any write error
	if !slices.ContainsFunc(entries, func(e history.Entry) bool { return e.Gap == nil }) {
		fmt.Fprintln(w, "The key does not occur in what was read.")
		return w.Flush()
	}
	fmt.Fprintln(w, "REVISION\tTIME\tSIZE\tCHANGE")
	for _, e := range entries {
		if e.Gap != nil {
			fmt.Fprintf(w, "-\t-\t-\tgap: %s\n", e.Gap)
			continue
		}
		fmt.Fprintf(w, "%s\t%s%s\n", formatVersion(e.Version), entryChange(e), versionNotes(e.Version))
	}
	return w.Flush()
}

// formatVersion returns the columns REVISION, TIME and SIZE.
func formatVersion(v history.Version) string {
	size := "-"
	if !v.Deleted {
		size = formatSize(int64(v.SizeBytes))
	}
	return fmt.Sprintf("%d\t%s\t%s", v.Revision, formatChangeTime(v.Time), size)
}

func versionNotes(v history.Version) (notes string) {
	if v.Lease != 0 {
		notes += ", leased"
	}
	if v.InGap {
		notes += ", in a gap"
	}
	return notes
}
