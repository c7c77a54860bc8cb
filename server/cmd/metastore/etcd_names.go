package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/rpc"
)

// The image that replaces etcd's links these names to the binary, which then acts as that program.
const (
	etcdProgram    = "etcd"
	etcdctlProgram = "etcdctl"
	etcdutlProgram = "etcdutl"
)

// standsInForEtcd reports whether the binary was started under one of etcd's names. Its data directories must then
// have the placeholder for etcd's database whatever the settings, or etcd's own image would start empty on them.
func standsInForEtcd() bool {
	return slices.Contains([]string{etcdProgram, etcdctlProgram, etcdutlProgram}, filepath.Base(os.Args[0]))
}

// runsMember reports whether a program of this name or path runs a member if it has no subcommand.
func runsMember(program string) bool {
	return filepath.Base(program) == "metastore" || filepath.Base(program) == etcdProgram
}

// newEtcdutlCommand returns the part of etcdutl that does not open etcd's own data directories.
func newEtcdutlCommand() *cobra.Command {
	const supported = "MetaStore's etcdutl has only snapshot restore, snapshot status and version"
	root := &cobra.Command{
		Use: etcdutlProgram, Long: supported + ".", SilenceUsage: true, SilenceErrors: true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		// The flags of an unsupported command must not hide that the command is the problem.
		FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true},
		Args:               cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cmd.Help()
			}
			return usageError(fmt.Errorf("%s, not %q; use metastore check to verify or hash a data directory, "+
				"and etcdctl defrag to defragment a running member", supported, args[0]))
		},
	}
	root.PersistentFlags().Duration("timeout", 0, noEffectUsage+"a locked database is reported after one second.")
	registerStatusFormatFlag(root)
	root.SetFlagErrorFunc(explainFlagError)
	root.AddCommand(newSnapshotCommand(), &cobra.Command{
		Use: "version", Short: "Print version information", Args: cobra.NoArgs,
		Run: func(cmd *cobra.Command, _ []string) {
			api := rpc.EtcdVersion[:strings.LastIndexByte(rpc.EtcdVersion, '.')]
			fmt.Fprintf(cmd.OutOrStdout(), "etcdutl version: %s\nAPI version: %s\n", rpc.EtcdVersion, api)
		},
	})
	applyConventions(root)
	return root
}
