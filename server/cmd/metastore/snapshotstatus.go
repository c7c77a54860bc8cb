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

// statusFormats are the formats in which etcdutl prints the status of a snapshot.
var statusFormats = []string{"fields", "json", "simple", "table"}

// newSnapshotStatus needs a parent with the flag --write-out.
func newSnapshotStatus() *cobra.Command {
	return &cobra.Command{
		Use:   "status FILE",
		Short: "Print hash, revision, total keys, total size and storage version of a snapshot",
		Args:  oneFile,
		RunE: func(cmd *cobra.Command, args []string) error {
			format := cmd.Flag("write-out").Value.String()
			if !slices.Contains(statusFormats, format) {
				return usage(fmt.Errorf("--write-out=%s is not valid: one of %s is allowed", format, strings.Join(statusFormats, ", ")))
			}
			f, err := etcdsnap.OpenInput(cmd.Context(), args[0], etcdsnap.HashIfPresent, os.TempDir(), filepath.Dir(args[0]), ".")
			if errors.Is(err, etcdsnap.ErrBehindWAL) {
				fmt.Fprintln(cmd.ErrOrStderr(), "warning:", err)
				f, err = etcdsnap.Open(args[0], etcdsnap.HashIfPresent)
			}
			if err != nil {
				return err
			}
			defer func() { _ = f.Close() }() // only read from
			s, err := f.Status()
			if err != nil {
				return err
			}
			return printStatus(cmd.OutOrStdout(), s, format)
		},
	}
}

// printStatus prints what etcdutl prints.
func printStatus(w io.Writer, s etcdsnap.Status, format string) (err error) {
	row := []string{fmt.Sprintf("%x", s.Hash), fmt.Sprint(s.Revision), fmt.Sprint(s.TotalKey), humanize.Bytes(uint64(s.TotalSize)), s.Version}
	switch format {
	case "json":
		return json.NewEncoder(w).Encode(s)
	case "table":
		table := tablewriter.NewTable(w, tablewriter.WithConfig(tablewriter.NewConfigBuilder().WithRowAlignment(tw.AlignRight).Build()))
		table.Header("hash", "revision", "total keys", "total size", "version")
		return errors.Join(table.Append(row), table.Render())
	case "fields":
		_, err = fmt.Fprintf(w, "\"Hash\" : %d\n\"Revision\" : %d\n\"Keys\" : %d\n\"Size\" : %d\n\"Version\" : %s\n", s.Hash, s.Revision, s.TotalKey, s.TotalSize, s.Version)
	default:
		_, err = fmt.Fprintln(w, strings.Join(row, ", "))
	}
	return err
}
