package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/tools/bench"
)

// newBenchCommand returns the bench command, which has one subcommand per scenario.
func newBenchCommand() *cobra.Command {
	group := &cobra.Command{
		Use:   "bench SCENARIO",
		Short: "Benchmark a server that implements the etcd v3 API",
		Long: `Benchmark a server that implements the etcd v3 API.

Every response is checked, and an incorrect response fails the run just like an
error. Only keys under the prefix are written and deleted.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return usageError(errors.New("bench requires a scenario; see metastore bench --help for the list"))
			}
			return usageError(fmt.Errorf("unknown scenario %q; see metastore bench --help for the list", args[0]))
		},
		RunE: func(*cobra.Command, []string) error { return nil }, // cobra validates Args only if the command has a run function
	}
	for _, s := range bench.Scenarios() {
		group.AddCommand(newBenchScenarioCommand(s))
	}
	return group
}

func newBenchScenarioCommand(s bench.Scenario) *cobra.Command {
	var c bench.Config
	var jsonFile, svgFile string
	var quiet bool
	cmd := &cobra.Command{
		Use: s.Name, Short: s.ShortHelp,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return usageError(fmt.Errorf("bench %s accepts only flags, but got the argument %q", s.Name, args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.Validate(); err != nil {
				return usageError(err)
			}
			if !quiet {
				c.ProgressWriter = cmd.ErrOrStderr()
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			context.AfterFunc(ctx, stop) // restore default signal handling, so that a second signal terminates the process immediately
			report, err := bench.Run(ctx, s, c)
			if report == nil {
				return err
			}
			return errors.Join(err, report.PrintTable(cmd.OutOrStdout()), writeFileIfRequested(jsonFile, func(w io.Writer) error {
				e := json.NewEncoder(w)
				e.SetIndent("", "  ")
				return e.Encode(report)
			}), writeFileIfRequested(svgFile, report.WriteSVGPlot))
		},
	}
	fs := cmd.Flags()
	fs.SortFlags = false
	s.AddFlags(&c, fs)
	fs.StringVar(&jsonFile, "json", "", "Write the report to this file as JSON.")
	fs.StringVar(&svgFile, "svg", "", "Write a plot to this file as SVG.")
	fs.BoolVar(&quiet, "quiet", false, "Do not print progress to standard error.")
	return cmd
}

// writeFileIfRequested creates the named file and fills it with write. It does nothing if name is empty.
func writeFileIfRequested(name string, write func(io.Writer) error) error {
	if name == "" {
		return nil
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(write(f), f.Close())
}
