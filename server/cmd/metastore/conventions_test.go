package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"metastore.io/metastore/server/cmd/metastore/cliflag"
)

var (
	// proxyCommands ignore the connection variables, or a proxy would lend an administrator's certificate to its clients.
	proxyCommands = []string{"metastore grpc-proxy start", "metastore gateway start"}
	// serverCommands print no result.
	serverCommands = append([]string{"metastore", "metastore dashboard"}, proxyCommands...)
)

func TestAllCommandsFollowTheConventions(t *testing.T) {
	pending := []*cobra.Command{newRootCommand()}
	for ; len(pending) > 0; pending = pending[1:] {
		cmd := pending[0]
		pending = append(pending, cmd.Commands()...)
		if cmd.Name() == "ctl" || cmd.IsAdditionalHelpTopicCommand() {
			continue // ctl has etcdctl's help texts; TestConnectionFromEnvironment runs it
		}
		t.Run(cmd.CommandPath(), func(t *testing.T) {
			checkHelp(t, cmd)
			checkExamples(t, cmd)
			checkSizeFlags(t, cmd)
			if cmd.HasSubCommands() {
				return
			}
			if !slices.Contains(serverCommands, cmd.CommandPath()) {
				checkOutputFlags(t, cmd)
			}
			if cmd.Flag("endpoints") != nil && !slices.Contains(proxyCommands, cmd.CommandPath()) {
				checkConnectionFlags(t, cmd)
			}
		})
	}
}

// parseCommandLine checks the flags and arguments of a command line without running it.
func parseCommandLine(line string) (*cobra.Command, error) {
	cmd, args, err := newRootCommand().Find(strings.Fields(line)[1:])
	if err != nil {
		return nil, err
	}
	if err := cmd.ParseFlags(args); err != nil {
		return nil, err
	}
	return cmd, cmd.ValidateArgs(cmd.Flags().Args())
}

func firstExample(cmd *cobra.Command) string { return strings.Split(cmd.Example, "\n")[0] }

func checkHelp(t *testing.T, cmd *cobra.Command) {
	for _, line := range strings.Split(cmd.Long+"\n"+cmd.UsageString(), "\n") {
		if len(line) > cliflag.HelpColumns {
			t.Errorf("a line of the help text has %d columns: %s", len(line), line)
		}
	}
	if cmd.Parent() == cmd.Root() && cmd.GroupID == "" {
		t.Error("the command is in no group")
	}
}

func checkExamples(t *testing.T, cmd *cobra.Command) {
	if !strings.HasPrefix(cmd.Example, "  "+cmd.CommandPath()) {
		t.Fatal("examplesByCommand has no example for the command")
	}
	for line := range strings.Lines(cmd.Example) {
		if _, err := parseCommandLine(line); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
}

func checkSizeFlags(t *testing.T, cmd *cobra.Command) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !strings.Contains(f.Name, "-bytes") && !strings.Contains(f.Usage, " bytes") {
			return
		}
		for text, want := range map[string]string{"1Gi": "1073741824", "8GB": "8000000000"} {
			if err := f.Value.Set(text); err != nil || f.Value.String() != want {
				t.Errorf("--%s=%s is %s, %v", f.Name, text, f.Value, err)
			}
		}
	})
}

func checkOutputFlags(t *testing.T, cmd *cobra.Command) {
	for _, flag := range []string{"-w json", "--json"} {
		if _, err := parseCommandLine(firstExample(cmd) + " " + flag); err != nil {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

// checkConnectionFlags runs the command until it fails to read its password, which is before it connects.
func checkConnectionFlags(t *testing.T, cmd *cobra.Command) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("ca.crt", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, name := range connectionFlagNames {
		t.Setenv(connectionEnvVar(name), "from-environment")
	}
	t.Setenv("ETCDCTL_ENDPOINTS", "127.0.0.1:0")
	args := append(strings.Fields(firstExample(cmd))[1:], "--password-stdin")
	args = slices.DeleteFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "--endpoints") })
	root := newRootCommand()
	var stderr strings.Builder
	root.SetArgs(args)
	root.SetIn(strings.NewReader(""))
	root.SetErr(&stderr)
	ran, err := root.ExecuteContextC(t.Context())
	if err == nil || !strings.Contains(err.Error(), "no password on standard input") {
		t.Fatalf("%q: %v", args, err)
	}
	for _, name := range connectionFlagNames {
		if got := flagText(ran.Flag(name)); got != "from-environment" {
			t.Errorf("--%s is %q", name, got)
		}
	}
	if !strings.Contains(stderr.String(), "ignoring ETCDCTL_ENDPOINTS") {
		t.Errorf("standard error has no warning: %q", &stderr)
	}
}
