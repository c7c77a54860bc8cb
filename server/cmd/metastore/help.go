package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/cmd/metastore/cliflag"
	"metastore.io/metastore/server/cmd/metastore/serverflags"
)

const rootLongHelp = `A replicated metadata store that implements the etcd v3 API. Without a command,
metastore runs a member. It accepts etcd's flags, and adds its own.

Each flag except --help and --version has an environment variable, such as
ETCD_DATA_DIR for --data-dir. Setting both a flag and its variable is an error.
A size is a number of bytes, or has a unit, as in 1Gi or 8GB.

--config-file reads a YAML file in etcd's format, whose top-level keys are flag names.
With a file, etcd's flags and their variables are ignored. MetaStore's own flags and
their variables still apply, unless the file also sets them. An unknown key is ignored
with a warning, but a key that resembles one of MetaStore's own flags is an error. If a
key is repeated, the last value is used.`

// addCommandGroup adds commands to root, and lists them in its help text under title.
func addCommandGroup(root *cobra.Command, title string, commands ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range commands {
		cmd.GroupID = title
	}
	root.AddCommand(commands...)
}

// applyConventions gives cmd and all commands below it their examples, the layout of the help text and units for sizes.
func applyConventions(cmd *cobra.Command) {
	cmd.SetUsageFunc(printCommandUsage)
	cmd.Long = cmp.Or(cmd.Long, cliflag.Wrap("", strings.Fields(cmd.Short)))
	cmd.Flags().SortFlags = false
	cmd.PersistentFlags().SortFlags = false
	cliflag.AcceptSizeUnits(cmd.Flags())
	if lines := examplesByCommand[cmd.CommandPath()]; lines != nil {
		cmd.Example = "  " + strings.Join(lines, "\n  ")
	}
	for _, sub := range cmd.Commands() {
		applyConventions(sub)
	}
}

// printCommandUsage replaces cobra's usage text, which can neither group nor wrap flags.
func printCommandUsage(cmd *cobra.Command) error {
	var text strings.Builder
	text.WriteString("Usage:\n")
	if !cmd.HasSubCommands() || !cmd.HasParent() {
		fmt.Fprintf(&text, "  %s\n", cmd.UseLine())
	}
	if cmd.HasSubCommands() {
		fmt.Fprintf(&text, "  %s [command]\n", cmd.CommandPath())
	}
	if cmd.HasExample() {
		fmt.Fprintf(&text, "\nExamples:\n%s\n", cmd.Example)
	}
	for _, group := range slices.Concat(cmd.Groups(), []*cobra.Group{{Title: "Available Commands"}}) {
		heading := "\n" + group.Title + ":\n"
		for _, sub := range cmd.Commands() {
			if sub.GroupID == group.ID && sub.IsAvailableCommand() {
				name := fmt.Sprintf("  %-*s ", sub.NamePadding(), sub.Name())
				text.WriteString(heading + cliflag.Wrap(name, strings.Fields(sub.Short)))
				heading = ""
			}
		}
	}
	text.WriteString(cliflag.Usage(cmd.LocalFlags(), ""))
	text.WriteString(cliflag.Usage(cmd.InheritedFlags(), " (inherited)"))
	if cmd.HasSubCommands() {
		fmt.Fprintf(&text, "\nUse \"%s [command] --help\" for more information about a command.\n", cmd.CommandPath())
	}
	for _, topic := range cmd.Commands() {
		if topic.IsAdditionalHelpTopicCommand() {
			fmt.Fprintf(&text, "Use \"%s help %s\" for %s.\n", cmd.CommandPath(), topic.Name(), topic.Short)
		}
	}
	_, err := io.WriteString(cmd.OutOrStderr(), text.String())
	return err
}

func newIgnoredFlagsTopic() *cobra.Command {
	return &cobra.Command{
		Use:   "ignored-flags",
		Short: "the reasons why flags have no effect",
		Long:  "These etcd flags are accepted, but have no effect:\n\n" + serverflags.ExplainIgnoredFlags(),
	}
}
