package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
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

// standardOutput is the value of bench's --json without a file name.
const standardOutput = "-"

type benchFlags struct {
	config            bench.Config
	connection        connectionFlags
	jsonFile, svgFile string
	quiet             bool
}

func newBenchScenarioCommand(s bench.Scenario) *cobra.Command {
	f := &benchFlags{connection: connectionFlags{endpoints: []string{defaultEndpoint}, requireEndpoints: true}}
	cmd := &cobra.Command{
		Use: s.Name, Short: s.ShortHelp,
		Example: "  metastore bench " + s.Name + " --endpoints=" + defaultEndpoint,
		Args: func(_ *cobra.Command, args []string) error {
			if f.jsonFile == standardOutput && len(args) == 1 {
				f.jsonFile = args[0] // pflag leaves the optional value of "--json FILE" as an argument
			} else if len(args) > 0 {
				return usageError(fmt.Errorf("bench %s accepts only flags, but got the argument %q", s.Name, args[0]))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd, s) },
	}
	fs := cmd.Flags()
	s.AddFlags(&f.config, fs)
	f.connection.registerEndpointFlags(fs)
	fs.BoolVar(&f.connection.tls.InsecureSkipVerify, "insecure-skip-tls-verify", false,
		"Skip verification of the server's certificate.")
	registerWriteOutFlag(fs)
	fs.StringVar(&f.jsonFile, jsonFlag, "", "Write the report as JSON to this file. Without a file, same as --write-out=json.")
	fs.Lookup(jsonFlag).NoOptDefVal = standardOutput
	fs.StringVar(&f.svgFile, "svg", "", "Write a plot to this file as SVG.")
	fs.BoolVar(&f.quiet, "quiet", false, "Do not print progress to standard error.")
	return cmd
}

func (f *benchFlags) run(cmd *cobra.Command, s bench.Scenario) error {
	c := f.config
	c.TLS = f.connection.tls
	if err := f.connection.resolve(cmd); err != nil {
		return err
	}
	c.Endpoints = f.connection.endpoints
	if !strings.HasPrefix(c.Endpoints[0], "http://") { // files from the environment must not enable TLS for such a URL
		c.TLS = f.connection.tls
	}
	c.Username = f.connection.username
	c.Password = f.connection.password
	if err := c.Validate(); err != nil {
		return usageError(err)
	}
	if !f.quiet {
		c.ProgressWriter = cmd.ErrOrStderr()
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // restore default signal handling, so that a second signal terminates the process immediately
	report, err := bench.Run(ctx, s, c)
	if report == nil {
		return err
	}
	return errors.Join(err, f.writeReport(cmd, report), writeFileIfRequested(f.svgFile, report.WriteSVGPlot))
}

func (f *benchFlags) writeReport(cmd *cobra.Command, report *bench.Report) error {
	out := cmd.OutOrStdout()
	if f.jsonFile == standardOutput {
		return printJSON(out, report)
	}
	err := writeFileIfRequested(f.jsonFile, func(w io.Writer) error {
		e := json.NewEncoder(w)
		e.SetIndent("", "  ")
		return e.Encode(report)
	})
	if wantsJSON(cmd) {
		return errors.Join(err, printJSON(out, report))
	}
	return errors.Join(err, report.PrintTable(out))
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
