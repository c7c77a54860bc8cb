// Command metastore is a replicated metadata store that implements the etcd v3 API.
//
// Without a subcommand, it runs a member, and accepts etcd's flags (see package serverflags). The subcommands
// cover etcd's other binaries (ctl for etcdctl, snapshot for etcdutl, grpc-proxy and gateway) and MetaStore's
// own features (such as backup, recover, keyspace, replica, upgrade and check), so that a container image
// needs only one binary. This package parses arguments and formats output; the work is done in the packages
// that it calls. Exit codes are defined in package exit.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"metastore.io/metastore/server/cmd/metastore/logging"
	"metastore.io/metastore/server/cmd/metastore/serverflags"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/rpc"
	"metastore.io/metastore/server/sys/crash"
	"metastore.io/metastore/server/sys/disk"
	"metastore.io/metastore/server/sys/goheap"
	"metastore.io/metastore/server/sys/processors"
)

func main() { os.Exit(run(os.Args[1:])) }

func run(args []string) int {
	crash.ConfigureCrashHandling()
	defer logging.Sync()
	err := executeRootCommand(args)
	if err == nil {
		return 0
	}
	logging.WriteExitMessage("metastore: " + disk.ExplainPermissionError(err).Error() + "\n")
	var coded *exit.Error
	if errors.As(err, &coded) {
		return coded.Code
	}
	return exit.Failure
}

func executeRootCommand(args []string) error {
	root := newRootCommand()
	switch program := filepath.Base(os.Args[0]); {
	case program == etcdctlProgram:
		args = append([]string{"ctl"}, args...)
	case program == etcdutlProgram:
		cobra.EnablePrefixMatching = true // as in etcdutl
		root = newEtcdutlCommand()
	case len(args) > 0 && strings.HasPrefix(args[0], "-"):
		// cobra would add these two flags too late for -help and -version.
		root.InitDefaultHelpFlag()
		root.InitDefaultVersionFlag()
		args = serverflags.NormalizeDashes(root.Flags(), args)
		if err := serverflags.CheckRemovedFlags(root.Flags(), args); err != nil {
			return usageError(err)
		}
	}
	root.SetArgs(args)
	return root.ExecuteContext(context.Background())
}

func newRootCommand() *cobra.Command {
	f := serverflags.Flags{StandsInForEtcd: standsInForEtcd()}
	root := &cobra.Command{
		Use:           "metastore",
		Long:          rootLongHelp,
		Args:          cobra.NoArgs,
		SilenceUsage:  true,
		SilenceErrors: true,
		Version:       rpc.EtcdVersion,
		RunE:          func(cmd *cobra.Command, _ []string) error { return runMember(cmd, &f) },
	}
	root.SetVersionTemplate(versionText())
	root.SetFlagErrorFunc(explainFlagError)
	root.Args = func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			return nil
		}
		return usageError(fmt.Errorf("%q is not a valid command line argument; see metastore --help for commands and flags, or use "+
			"metastore ctl for etcdctl commands", args[0]))
	}
	f.Register(root.Flags())
	addCommandGroup(root, "Cluster commands",
		newCtlCommand(), newKeyspaceCommand(), newGroupCommand(), newUpgradeCommand())
	addCommandGroup(root, "Backup and migration commands", newBackupCommand(), newSnapshotCommand(), newReplicaCommand())
	addCommandGroup(root, "History commands", newHistoryCommand(), newDiffCommand(), newRecoverCommand())
	addCommandGroup(root, "Troubleshooting commands",
		newUsageCommand(), newTopCommand(), newDashboardCommand(), newCheckCommand(), newBenchCommand())
	addCommandGroup(root, "Proxy commands", newGRPCProxyCommand(), newGatewayCommand())
	const otherCommands = "Other commands"
	addCommandGroup(root, otherCommands, newVersionCommand(), newIgnoredFlagsTopic())
	root.SetCompletionCommandGroupID(otherCommands)
	applyConventions(root)
	return root
}

func explainFlagError(cmd *cobra.Command, err error) error {
	return usageError(fmt.Errorf("%w; see %s --help for the available flags", err, cmd.CommandPath()))
}

// runMember runs a member until it receives a signal or fails.
func runMember(cmd *cobra.Command, f *serverflags.Flags) (err error) {
	// Keep running if the process that reads the log exits. This must precede the first log line.
	signal.Ignore(syscall.SIGPIPE)
	c, err := f.Config(cmd.Flags())
	if coded := new(*exit.Error); errors.As(err, coded) {
		return err
	} else if err != nil {
		return usageError(err)
	}
	c.HeapLimitBytes = setGoMemoryLimit(&c)
	started, stopPacing := goheap.Tune(c.HeapLimitBytes)
	defer stopPacing()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	defer func() {
		if err != nil {
			logging.LogFatal(c.ClientTLS.Logger, err)
		}
	}()
	n, err := node.Start(ctx, c)
	if err != nil {
		return err
	}
	defer processors.PaceBackgroundWork()()
	// Adjust GOMAXPROCS only after startup, because startup derives some limits from its initial value.
	defer processors.AutoTuneGOMAXPROCS()()
	var notifying sync.WaitGroup
	notifying.Go(func() {
		notifySystemd(ctx, n.Ready(), c.Logger)
		started()
	})
	failure := n.Wait(ctx)
	stop() // restore default signal handling, so that a second signal terminates the process immediately
	notifying.Wait()
	if errors.Is(failure, context.Canceled) {
		c.Logger.Info("received signal; shutting down")
		failure = nil
	}
	return errors.Join(failure, n.Stop(context.Background()))
}
