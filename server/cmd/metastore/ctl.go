package main

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	etcdctl "go.etcd.io/etcd/etcdctl/v3/ctlv3/command"
)

const ctlLong = `The commands of etcdctl, made for the member that runs here: in its container,
endpoint and certificates come from its own settings, elsewhere the endpoint is
127.0.0.1:2379. Flags and ETCDCTL_* variables win.

Where users are switched on, most commands want to know who you are:
--user root:PASSWORD, or --user root --password-stdin, which asks for the
password at a terminal and otherwise reads it from the standard input.`

// newCtl is etcdctl. Its commands have a root of their own, which is made when it
// is called: a server needs neither them nor their flags.
func newCtl() *cobra.Command {
	ctl := &cobra.Command{
		Use: "ctl", Short: "Talk to a cluster, with the commands of etcdctl", DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			cobra.EnablePrefixMatching = true // as with etcdctl, "member l" is "member list"
			own, err := ownAccess()
			if err != nil {
				fmt.Fprintf(os.Stderr, "metastore ctl: no defaults from the member that runs here: %v\n", err)
			}
			root := newEtcdctl(own)
			root.SetArgs(args)
			return root.Execute()
		},
	}
	ctl.SetHelpFunc(func(*cobra.Command, []string) { _ = newEtcdctl(access{}).Help() }) // it only prints
	return ctl
}

// newEtcdctl puts etcdctl's commands together, as its package ctlv3 does. That
// package's own root is called etcdctl in every text, and takes no defaults.
func newEtcdctl(own access) *cobra.Command {
	root := &cobra.Command{
		Use: "ctl", Long: ctlLong, SilenceUsage: true, SilenceErrors: true,
		Annotations:       map[string]string{cobra.CommandDisplayNameAnnotation: "metastore ctl"},
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if own.warning != "" && !cmd.Flags().Changed("cert") && os.Getenv("ETCDCTL_CERT") == "" {
				fmt.Fprintln(os.Stderr, "metastore ctl: "+own.warning)
			}
			return takePassword(cmd)
		},
	}
	registerEtcdctl(root.PersistentFlags(), own)
	root.PersistentFlags().Bool(passwordStdinFlag, false, passwordStdinUsage)
	root.AddGroup(etcdctl.NewKVGroup(), etcdctl.NewClusterMaintenanceGroup(), etcdctl.NewConcurrencyGroup(),
		etcdctl.NewAuthenticationGroup(), etcdctl.NewUtilityGroup())
	root.AddCommand(
		etcdctl.NewGetCommand(), etcdctl.NewPutCommand(), etcdctl.NewDelCommand(), etcdctl.NewTxnCommand(),
		etcdctl.NewCompactionCommand(), etcdctl.NewAlarmCommand(), etcdctl.NewDefragCommand(), etcdctl.NewEndpointCommand(),
		etcdctl.NewMoveLeaderCommand(), etcdctl.NewWatchCommand(), etcdctl.NewVersionCommand(), etcdctl.NewLeaseCommand(),
		etcdctl.NewMemberCommand(), newCtlSnapshot(), etcdctl.NewMakeMirrorCommand(), etcdctl.NewLockCommand(),
		etcdctl.NewElectCommand(), etcdctl.NewAuthCommand(), etcdctl.NewUserCommand(), etcdctl.NewRoleCommand(),
		etcdctl.NewCheckCommand(), etcdctl.NewDowngradeCommand(), etcdctl.NewOptionsCommand(root),
	)
	etcdctl.SetHelpCmdGroup(root)
	for _, cmd := range root.Commands() {
		cmd.Short = strings.ReplaceAll(cmd.Short, "`etcdctl ", "`metastore ctl ")
		if cmd.HasSubCommands() && !cmd.Runnable() {
			// By default, cobra answers an unknown subcommand with the help text and exit code 0.
			cmd.Args, cmd.RunE = cobra.NoArgs, func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	}
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("%w; %s --help lists the flags", err, cmd.CommandPath())
	})
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		help(cmd, args)
		fmt.Fprintln(cmd.OutOrStdout(), `Use "metastore ctl options" for a list of global command-line options (applies to all commands).`)
	})
	return root
}

// newCtlSnapshot adds the subcommands that etcdctl had before v3.6, which scripts still call.
func newCtlSnapshot() *cobra.Command {
	cmd := etcdctl.NewSnapshotCommand()
	cmd.AddCommand(newSnapshotRestore(), newSnapshotStatus())
	return cmd
}

// takePassword turns --password-stdin into --password, which etcdctl's commands know.
func takePassword(cmd *cobra.Command) error {
	fs := cmd.Root().PersistentFlags()
	if fs.Lookup(passwordStdinFlag).Value.String() != "true" {
		return nil
	}
	password, err := readPassword(cmd.InOrStdin(), cmp.Or(fs.Lookup("user").Value.String(), os.Getenv("ETCDCTL_USER")))
	if err != nil {
		return err
	}
	return fs.Set("password", password)
}

// registerEtcdctl adds etcdctl's global flags, with its texts. The commands read them
// by name.
func registerEtcdctl(fs *pflag.FlagSet, own access) {
	fs.StringSlice("endpoints", []string{own.endpoint}, "gRPC endpoints")
	fs.Bool("debug", false, "enable client-side debug logging")
	fs.StringP("write-out", "w", "simple", "set the output format (fields, json, protobuf, simple, table)")
	fs.Bool("hex", false, "print byte strings as hex encoded strings")
	fs.Duration("dial-timeout", 2*time.Second, "dial timeout for client connections")
	fs.Duration("command-timeout", 5*time.Second, "timeout for short running command (excluding dial timeout)")
	fs.Duration("keepalive-time", 2*time.Second, "keepalive time for client connections")
	fs.Duration("keepalive-timeout", 6*time.Second, "keepalive timeout for client connections")
	fs.Int("max-request-bytes", 0, "client-side request send limit in bytes (if 0, it defaults to 2.0 MiB (2 * 1024 * 1024).)")
	fs.Int("max-recv-bytes", 0, "client-side response receive limit in bytes (if 0, it defaults to \"math.MaxInt32\")")
	fs.Bool("insecure-transport", true, "disable transport security for client connections")
	fs.Bool("insecure-discovery", true, "accept insecure SRV records describing cluster endpoints")
	fs.Bool("insecure-skip-tls-verify", false, "skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)")
	fs.String("cert", own.cert, "identify secure client using this TLS certificate file")
	fs.String("key", own.key, "identify secure client using this TLS key file")
	fs.String("cacert", own.cacert, "verify certificates of TLS-enabled secure servers using this CA bundle")
	fs.String("auth-jwt-token", "", "JWT token used for authentication (if this option is used, --user and --password should not be set)")
	fs.String("user", "", "username[:password] for authentication (prompt if password is not supplied)")
	fs.String("password", "", "password for authentication (if this option is used, --user option shouldn't include password)")
	fs.StringP("discovery-srv", "d", "", "domain name to query for SRV records describing cluster endpoints")
	fs.String("discovery-srv-name", "", "service name to query when using DNS discovery")
}
