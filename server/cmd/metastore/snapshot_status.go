package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/tw"
	"github.com/spf13/cobra"

	"metastore.io/metastore/server/store/etcdsnap"
)

// snapshotStatusFormats lists the output formats of etcdutl snapshot status.
var snapshotStatusFormats = []string{"fields", "json", "simple", "table"}

// newSnapshotStatusCommand returns the snapshot status command. Its parent command must define --write-out.
func newSnapshotStatusCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "status FILE",
		Short: "Print the hash, revision, total keys, total size and storage version of a snapshot",
		Args:  requireOneFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			format := cmd.Flag(writeOutFlag).Value.String()
			if !slices.Contains(snapshotStatusFormats, format) {
				return usageError(fmt.Errorf("--write-out=%s is not valid: expected one of %s", format,
					strings.Join(snapshotStatusFormats, ", ")))
			}
			f, err := etcdsnap.OpenMaybeCompressed(cmd.Context(), args[0], etcdsnap.HashIfPresent, os.TempDir(), filepath.Dir(args[0]), ".")
			if errors.Is(err, etcdsnap.ErrDatabaseBehindWAL) {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", err)
				f, err = etcdsnap.Open(args[0], etcdsnap.HashIfPresent)
			}
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }() // a close error is harmless after only reading
			s, err := f.Status()
			if err != nil {
				return err
			}
			return printSnapshotStatus(cmd.OutOrStdout(), s, format)
		},
	}
}

// printSnapshotStatus prints a snapshot's status in the same form as etcdutl.
func printSnapshotStatus(w io.Writer, s etcdsnap.Status, format string) (err error) {
	row := []string{
		fmt.Sprintf("%x", s.Hash), fmt.Sprint(s.Revision), fmt.Sprint(s.TotalKey), humanize.Bytes(uint64(s.TotalSize)), s.Version,
	}
	switch format {
	case "json":
		return json.NewEncoder(w).Encode(s)
	case "table":
		table := tablewriter.NewTable(w, tablewriter.WithConfig(tablewriter.NewConfigBuilder().WithRowAlignment(tw.AlignRight).Build()))
		table.Header("hash", "revision", "total keys", "total size", "version")
		return errors.Join(table.Append(row), table.Render())
	case "fields":
		_, err = fmt.Fprintf(w, "\"Hash\" : %d\n\"Revision\" : %d\n\"Keys\" : %d\n\"Size\" : %d\n\"Version\" : %s\n",
			s.Hash, s.Revision, s.TotalKey, s.TotalSize, s.Version)
	default:
		_, err = fmt.Fprintln(w, strings.Join(row, ", "))
	}
	return err
}
