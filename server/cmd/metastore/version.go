package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/store/engine/rocksdb"
)

func newVersionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "version", Short: "Print version information", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return printResult(cmd, map[string]string{
				"etcd_version":      rpc.EtcdVersion,
				"metastore_version": rpc.Version,
				"git_sha":           gitCommit(),
				"go_version":        runtime.Version(),
				"platform":          runtime.GOOS + "/" + runtime.GOARCH,
				"rocksdb_version":   rocksdb.Version(),
			}, "%s", versionText())
		},
	}
	registerOutputFlags(cmd.Flags())
	return cmd
}

func versionText() string {
	return fmt.Sprintf("etcd Version: %s\nMetaStore Version: %s\nGit SHA: %s\nGo Version: %s\nGo OS/Arch: %s/%s\nRocksDB Version: %s\n",
		rpc.EtcdVersion, rpc.Version, gitCommit(), runtime.Version(), runtime.GOOS, runtime.GOARCH, rocksdb.Version())
}

// gitCommit returns the commit that the binary was built from, if the build recorded it.
func gitCommit() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				return s.Value
			}
		}
	}
	return "unknown"
}
