package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	etcdctl "go.etcd.io/etcd/etcdctl/v3/ctlv3/command"

	"metastore.io/metastore/server/cmd/metastore/cliflag"
)

const ctlLongHelp = `The etcdctl commands, with defaults for the local member. In a member's container,
the endpoint and certificates are taken from the member's configuration. Elsewhere,
the endpoint is 127.0.0.1:2379. Flags and ETCDCTL_* variables override these defaults,
and take precedence over the METASTORE_* variables that all commands read.

If authentication is enabled, most commands need credentials: use
--user root:PASSWORD, or --user root --password-stdin, which prompts for the
password on a terminal and otherwise reads it from standard input.

Unlike etcdctl, ctl has --password-stdin, --json, snapshot restore and snapshot status,
and has no completion command.`

// newCtlCommand returns the command that embeds etcdctl. etcdctl's command tree is built only when ctl runs,
// because the server needs neither those commands nor their flags.
func newCtlCommand() *cobra.Command {
	ctl := &cobra.Command{
		Use: "ctl", Short: "Run etcdctl commands against a cluster", DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error {
			cobra.EnablePrefixMatching = true // as in etcdctl, "member l" means "member list"
			local, err := discoverLocalConnection()
			if err != nil {
				fmt.Fprintf(os.Stderr, "metastore ctl: cannot read connection defaults from the local member: %v\n", err)
			}
			root := newEtcdctlRootCommand(local)
			root.SetArgs(args)
			return root.Execute()
		},
	}
	// Help only prints text, so its error does not matter.
	ctl.SetHelpFunc(func(*cobra.Command, []string) { _ = newEtcdctlRootCommand(localMemberConnection{}).Help() })
	return ctl
}

// newEtcdctlRootCommand assembles etcdctl's commands, as package ctlv3 does. That package's root command cannot be
// reused, because it calls itself etcdctl in all help texts and does not accept different defaults.
func newEtcdctlRootCommand(local localMemberConnection) *cobra.Command {
	root := &cobra.Command{
		Use: "ctl", Long: ctlLongHelp, SilenceUsage: true, SilenceErrors: true,
		Example:           "  metastore ctl get /registry/ --prefix --keys-only\n  metastore ctl endpoint status --cluster -w table",
		Annotations:       map[string]string{cobra.CommandDisplayNameAnnotation: "metastore ctl"},
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
		PersistentPreRunE: func(cmd *cobra.Command, _ []string) error {
			if err := applyCtlEnvironment(cmd); err != nil {
				return err
			}
			if local.clientCertWarning != "" && !cmd.Flags().Changed("cert") && os.Getenv("ETCDCTL_CERT") == "" {
				fmt.Fprintln(os.Stderr, "metastore ctl: "+local.clientCertWarning)
			}
			return applyPasswordStdin(cmd)
		},
	}
	registerEtcdctlFlags(root.PersistentFlags(), local)
	root.PersistentFlags().Bool(passwordStdinFlag, false, passwordStdinUsage)
	registerJSONFlag(root.PersistentFlags())
	cliflag.AcceptSizeUnits(root.PersistentFlags())
	root.AddGroup(etcdctl.NewKVGroup(), etcdctl.NewClusterMaintenanceGroup(), etcdctl.NewConcurrencyGroup(),
		etcdctl.NewAuthenticationGroup(), etcdctl.NewUtilityGroup())
	root.AddCommand(
		etcdctl.NewGetCommand(), etcdctl.NewPutCommand(), etcdctl.NewDelCommand(), etcdctl.NewTxnCommand(),
		etcdctl.NewCompactionCommand(), etcdctl.NewAlarmCommand(), etcdctl.NewDefragCommand(), etcdctl.NewEndpointCommand(),
		etcdctl.NewMoveLeaderCommand(), etcdctl.NewWatchCommand(), etcdctl.NewVersionCommand(), etcdctl.NewLeaseCommand(),
		etcdctl.NewMemberCommand(), newCtlSnapshotCommand(), etcdctl.NewMakeMirrorCommand(), etcdctl.NewLockCommand(),
		etcdctl.NewElectCommand(), etcdctl.NewAuthCommand(), etcdctl.NewUserCommand(), etcdctl.NewRoleCommand(),
		etcdctl.NewCheckCommand(), etcdctl.NewDowngradeCommand(), etcdctl.NewOptionsCommand(root),
	)
	etcdctl.SetHelpCmdGroup(root)
	for _, cmd := range root.Commands() {
		cmd.Short = strings.ReplaceAll(cmd.Short, "`etcdctl ", "`metastore ctl ")
		if cmd.HasSubCommands() && !cmd.Runnable() {
			// Reject unknown subcommands. By default, cobra would print the help text and exit with code 0.
			cmd.Args = cobra.NoArgs
			cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
		}
	}
	root.PersistentFlags().VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("%w; see %s --help for the available flags", err, cmd.CommandPath())
	})
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		help(cmd, args)
		fmt.Fprintln(cmd.OutOrStdout(), `Use "metastore ctl options" for a list of global command-line options (applies to all commands).`)
	})
	return root
}

// newCtlSnapshotCommand adds the restore and status subcommands, which etcdctl removed in v3.6 but scripts
// still use.
func newCtlSnapshotCommand() *cobra.Command {
	cmd := etcdctl.NewSnapshotCommand()
	cmd.AddCommand(newSnapshotRestoreCommand(), newSnapshotStatusCommand())
	return cmd
}

// applyCtlEnvironment translates the METASTORE_* variables to etcdctl's flags. If ETCDCTL_ENDPOINTS names another
// cluster, none of them applies, so that this cluster's credentials are not sent there.
func applyCtlEnvironment(cmd *cobra.Command) error {
	if standsInForEtcd() {
		return nil
	}
	own := os.Getenv(connectionEnvVar("endpoints"))
	if other := os.Getenv(etcdctlEnvVar("endpoints")); other != "" && other != own {
		if own != "" {
			fmt.Fprintf(cmd.ErrOrStderr(), "Warning: ignoring METASTORE_*, because ETCDCTL_ENDPOINTS is set; connecting to %s.\n", other)
		}
		return nil
	}
	fs := cmd.Root().PersistentFlags()
	isSet := func(flag string) bool { return fs.Changed(flag) || os.Getenv(etcdctlEnvVar(flag)) != "" }
	unset := slices.DeleteFunc(slices.Clone(connectionFlagNames), func(flag string) bool {
		replacedByToken := flag == "user" && isSet("auth-jwt-token")
		return isSet(flag) || replacedByToken
	})
	if err := applyConnectionEnvironment(fs, unset); err != nil {
		return err
	}
	// For any other user, etcdctl prompts.
	if isUserFromEnvironment(fs.Lookup("user").Value.String()) && !isSet("password") {
		return fs.Set("password", os.Getenv(connectionEnvVar("password")))
	}
	return nil
}

// applyPasswordStdin translates --password-stdin to --password, which etcdctl's commands understand.
func applyPasswordStdin(cmd *cobra.Command) error {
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

// registerEtcdctlFlags registers etcdctl's global flags, with etcdctl's help texts. The commands look these
// flags up by name.
func registerEtcdctlFlags(fs *pflag.FlagSet, local localMemberConnection) {
	fs.StringSlice("endpoints", []string{local.endpoint}, "gRPC endpoints")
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
	fs.Bool("insecure-skip-tls-verify", false,
		"skip server certificate verification (CAUTION: this option should be enabled only for testing purposes)")
	fs.String("cert", local.certFile, "identify secure client using this TLS certificate file")
	fs.String("key", local.keyFile, "identify secure client using this TLS key file")
	fs.String("cacert", local.caCertFile, "verify certificates of TLS-enabled secure servers using this CA bundle")
	fs.String("auth-jwt-token", "", "JWT token used for authentication (if this option is used, --user and --password should not be set)")
	fs.String("user", "", "username[:password] for authentication (prompt if password is not supplied)")
	fs.String("password", "", "password for authentication (if this option is used, --user option shouldn't include password)")
	fs.StringP("discovery-srv", "d", "", "domain name to query for SRV records describing cluster endpoints")
	fs.String("discovery-srv-name", "", "service name to query when using DNS discovery")
}
