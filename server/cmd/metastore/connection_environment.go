package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"go.etcd.io/etcd/pkg/v3/flags"
)

// connectionFlagNames lists the connection flags that have an environment variable.
var connectionFlagNames = []string{"endpoints", "cacert", "cert", "key", "user"}

func connectionEnvVar(flag string) string { return "METASTORE_" + strings.ToUpper(flag) }
func etcdctlEnvVar(flag string) string    { return flags.FlagToEnv("ETCDCTL", flag) }

// applyConnectionEnvironment sets the named flags from their variables, unless the command line has set them.
func applyConnectionEnvironment(fs *pflag.FlagSet, names []string) error {
	for _, name := range names {
		value := os.Getenv(connectionEnvVar(name))
		if name != "user" { // a password may end with a space
			value = strings.TrimSpace(value)
		}
		if value == "" || fs.Changed(name) {
			continue
		}
		if err := fs.Set(name, value); err != nil {
			return usageError(fmt.Errorf("%s: %w", connectionEnvVar(name), err))
		}
	}
	return nil
}

// warnAboutEtcdctlEnvironment names the etcdctl variables that differ from what cmd uses. Obeying them is not safe:
// during a migration, they point to the old cluster.
func warnAboutEtcdctlEnvironment(cmd *cobra.Command) {
	var ignored, replacements []string
	for _, name := range slices.Concat(connectionFlagNames, []string{"password"}) {
		used := os.Getenv(connectionEnvVar(name))
		if f := cmd.Flag(name); f != nil {
			used = flagText(f)
		}
		if value := os.Getenv(etcdctlEnvVar(name)); value != "" && value != used {
			ignored = append(ignored, etcdctlEnvVar(name))
			replacements = append(replacements, connectionEnvVar(name))
		}
	}
	if len(ignored) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: ignoring %s, which only metastore ctl reads (set %s instead); connecting to %s.\n",
			strings.Join(ignored, ", "), strings.Join(replacements, ", "), flagText(cmd.Flag("endpoints")))
	}
}

// flagText returns a flag's value as it would be written on a command line.
func flagText(f *pflag.Flag) string {
	if list, ok := f.Value.(pflag.SliceValue); ok {
		return strings.Join(list.GetSlice(), ",")
	}
	return f.Value.String()
}
