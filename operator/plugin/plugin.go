// Package plugin implements `kubectl metastore`, the kubectl plugin for operating MetaStore clusters.
//
// The plugin does nothing that kubectl could not do. It reads the status that the operator reports, creates
// and patches the custom resources, and runs `metastore` in the members' containers. It therefore needs no
// network access to the members, and runs with the user's own RBAC permissions. Results go to stdout;
// progress and warnings go to stderr.
package plugin

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/client-go/tools/clientcmd"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

const rootLongHelp = `Operate MetaStore clusters. Start with "kubectl metastore status", which reports what is wrong
and suggests a command to fix it.

CLUSTER is the name of a MetaStoreCluster. You can omit it if the namespace has only one.`

// pluginVersion is the plugin's version. It is taken from the tag of the default server image, because all
// binaries of a release have the same version.
var _, pluginVersion, _ = strings.Cut(resources.DefaultServerImage, ":")

// cliSession holds the state of one invocation of the plugin.
type cliSession struct {
	kubeapi.IOStreams
	kubeconfig clientcmd.ClientConfig
	// connectionFlags holds the flags that select the Kubernetes cluster and the user.
	connectionFlags *pflag.FlagSet
	// kubeClient is the client for the API server. initKubeClient sets it before a command runs.
	kubeClient *kubeapi.Client
	// namespace is the selected namespace, and kubeContextDescription names the kubeconfig context and its
	// API server for messages. initKubeClient sets both.
	namespace, kubeContextDescription string
}

// New returns the plugin's root command.
func New(streams kubeapi.IOStreams) *cobra.Command {
	rules := clientcmd.NewDefaultClientConfigLoadingRules()
	overrides := &clientcmd.ConfigOverrides{}
	s := &cliSession{
		IOStreams: streams, kubeconfig: clientcmd.NewNonInteractiveDeferredLoadingClientConfig(rules, overrides),
		connectionFlags: pflag.NewFlagSet("connection", pflag.ContinueOnError),
	}
	s.connectionFlags.StringVar(&rules.ExplicitPath, "kubeconfig", "", "Path to the kubeconfig file.")
	s.connectionFlags.StringVar(&overrides.CurrentContext, "context", "", "Name of the kubeconfig context to use.")
	s.connectionFlags.StringVar(&overrides.AuthInfo.Impersonate, "as", "", "User to impersonate.")
	s.connectionFlags.StringArrayVar(&overrides.AuthInfo.ImpersonateGroups, "as-group", nil, "Group to impersonate; can be repeated.")
	root := &cobra.Command{
		Use: "kubectl-metastore", Long: rootLongHelp, Version: pluginVersion, SilenceUsage: true, SilenceErrors: true,
		Annotations: map[string]string{cobra.CommandDisplayNameAnnotation: "kubectl metastore"},
	}
	root.PersistentFlags().AddFlagSet(s.connectionFlags)
	root.PersistentFlags().StringVarP(&overrides.Context.Namespace, "namespace", "n", "", "Namespace of the cluster.")
	root.SetOut(streams.Out)
	root.SetErr(streams.Err)
	root.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return fmt.Errorf("%w; run %s --help to list the flags", err, cmd.CommandPath())
	})
	root.CompletionOptions.DisableDefaultCmd = true
	root.AddCommand(s.newStatusCommand(), s.newMembersCommand(), s.newKeyspacesCommand(), s.newBackupCommand(),
		s.newRestoreCommand(), s.newRecoverCommand(), s.newArchiveCommand(), s.newTopCommand(), s.newUsageCommand(),
		s.newGrowCommand(), s.newResumeCommand(), s.newLogsCommand(), s.newCtlCommand(), s.newSupportBundleCommand())
	return root
}

// newSubcommand creates a subcommand that takes an optional cluster name. run receives an empty name if the
// argument is omitted.
func (s *cliSession) newSubcommand(name, short string, run func(ctx context.Context, cluster string) error) *cobra.Command {
	return &cobra.Command{
		Use: name + " [CLUSTER]", Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				return fmt.Errorf("too many arguments (%d); usage: %s", len(args), cmd.UseLine())
			}
			if err := rejectEmptyArguments(cmd.Flags(), args); err != nil {
				return err
			}
			if err := s.initKubeClient(); err != nil {
				return err
			}
			return run(cmd.Context(), strings.Join(args, ""))
		},
	}
}

// rejectEmptyArguments rejects empty arguments and flag values. Otherwise an unset variable in a script could
// select the whole cluster instead of a keyspace, the wrong context, or the latest recovery point instead of
// a target time.
func rejectEmptyArguments(flags *pflag.FlagSet, args []string) (err error) {
	if slices.Contains(args, "") {
		return errors.New("the cluster name is empty; specify a name or omit the argument")
	}
	flags.Visit(func(f *pflag.Flag) {
		if f.Value.Type() == "string" && f.Value.String() == "" {
			err = fmt.Errorf("--%s is empty; specify a value or omit the flag", f.Name)
		}
	})
	return err
}

func (s *cliSession) initKubeClient() error {
	config, err := s.kubeconfig.ClientConfig()
	if clientcmd.IsEmptyConfig(err) {
		return errors.New("no Kubernetes cluster is configured; set KUBECONFIG, or pass --kubeconfig and --context")
	}
	if err == nil {
		s.namespace, _, err = s.kubeconfig.Namespace()
	}
	if err != nil {
		return fmt.Errorf("read the kubeconfig: %w; run kubectl config get-contexts to list the contexts", err)
	}
	// RawConfig cannot fail here, because ClientConfig has already loaded the kubeconfig.
	raw, _ := s.kubeconfig.RawConfig()
	s.kubeContextDescription = fmt.Sprintf("context %s (%s)",
		cmp.Or(s.connectionFlags.Lookup("context").Value.String(), raw.CurrentContext), config.Host)
	config.UserAgent = "kubectl-metastore/" + pluginVersion
	s.kubeClient, err = kubeapi.New(config)
	return err
}

// findCluster returns the named cluster, or the only cluster in the namespace if name is empty.
func (s *cliSession) findCluster(ctx context.Context, name string) (*v1alpha1.MetaStoreCluster, error) {
	if name != "" {
		if c, err := kubeapi.Clusters.Get(ctx, s.kubeClient, s.namespace, name); !apierrors.IsNotFound(err) {
			return c, err
		}
	}
	inNamespace, err := kubeapi.Clusters.List(ctx, s.kubeClient, s.namespace, "")
	switch {
	case err != nil:
		return nil, err
	case name == "" && len(inNamespace) == 1:
		return &inNamespace[0], nil
	case name == "" && len(inNamespace) > 1:
		return nil, fmt.Errorf("namespace %s has several clusters; specify one of: %s", s.namespace, formatClusterNames(inNamespace, false))
	}
	missing := strings.TrimSpace(fmt.Sprintf("namespace %s has no MetaStoreCluster %s", s.namespace, name))
	if len(inNamespace) > 0 {
		return nil, fmt.Errorf("%s; available clusters: %s", missing, formatClusterNames(inNamespace, false))
	}
	if all, err := kubeapi.Clusters.List(ctx, s.kubeClient, "", ""); err == nil && len(all) > 0 {
		return nil, fmt.Errorf("%s; clusters in other namespaces: %s", missing, formatClusterNames(all, true))
	}
	return nil, fmt.Errorf("%s; choose another namespace with -n", missing)
}

// maxListedClusters limits the number of clusters that an error message suggests.
const maxListedClusters = 20

func formatClusterNames(all []v1alpha1.MetaStoreCluster, withNamespace bool) string {
	var names []string
	for _, c := range all[:min(len(all), maxListedClusters)] {
		if withNamespace {
			c.Name += " -n " + c.Namespace
		}
		names = append(names, c.Name)
	}
	if len(all) > maxListedClusters {
		names = append(names, fmt.Sprintf("and %d more", len(all)-maxListedClusters))
	}
	return strings.Join(names, ", ")
}

// logf prints progress or a warning to stderr.
func (s *cliSession) logf(format string, args ...any) {
	fmt.Fprintln(s.Err, replaceControlChars(fmt.Sprintf(format, args...)))
}

// promptForConfirmation asks the user to type name before a destructive operation, unless confirmed is set.
func (s *cliSession) promptForConfirmation(ctx context.Context, confirmed bool, name string) error {
	s.logf("This affects namespace %s in %s.", s.namespace, s.kubeContextDescription)
	if confirmed {
		return nil
	}
	fmt.Fprintf(s.Err, "Type %s to continue: ", name)
	answered := make(chan string, 1)
	go func() { // reading stdin cannot be canceled, so this goroutine may be left running until the process exits
		// A read error is ignored, because the answer then does not match and the operation is aborted.
		answer, _ := bufio.NewReader(s.In).ReadString('\n')
		answered <- answer
	}()
	answer := ""
	select {
	case answer = <-answered:
	case <-ctx.Done():
	}
	if fmt.Fprintln(s.Err); strings.TrimSpace(answer) == name {
		return nil
	}
	return errors.New("aborted, nothing was changed; pass --yes to skip the confirmation")
}

// formatKubectlCommand returns a shell-quoted kubectl command with this session's connection flags, so that the user
// can paste it.
func (s *cliSession) formatKubectlCommand(namespace string, args ...string) string {
	flags := append([]string{"-n", namespace}, s.connectionArgs()...)
	words := []string{"kubectl"}
	for _, word := range args {
		if word == "--" {
			words = append(words, flags...)
			flags = nil
		}
		words = append(words, word)
	}
	words = append(words, flags...)
	for i, word := range words {
		words[i] = shellQuote(word)
	}
	return strings.Join(words, " ")
}

// connectionArgs returns the connection flags that the user has set.
func (s *cliSession) connectionArgs() (flags []string) {
	s.connectionFlags.VisitAll(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			if f.Changed {
				flags = append(flags, "--"+f.Name+"="+value)
			}
		}
	})
	return flags
}

// printResult prints one line of a command's result.
func printResult(out io.Writer, format string, args ...any) error {
	_, err := fmt.Fprintln(out, replaceControlChars(fmt.Sprintf(format, args...)))
	return err
}
