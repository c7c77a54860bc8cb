package plugin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

const ctlLongHelp = `Run an etcdctl command in a member's container, using the member's endpoint and certificates.

If authentication is enabled, the command runs as root unless you pass --user=NAME:PASSWORD.
File paths refer to the container. A long-running command, such as watch or lock, may keep
running in the container after Ctrl-C: use kubectl exec -it for such commands.`

const ctlExample = `  kubectl metastore ctl -- member list --write-out=table
  kubectl metastore ctl store -- get /registry --prefix --keys-only --limit=10
  kubectl metastore ctl store --stdin -- put settings < settings.json`

// memberQueryTimeout limits each command that the plugin runs in a member to collect information.
const memberQueryTimeout = 45 * time.Second

func (s *cliSession) newCtlCommand() *cobra.Command {
	var member string
	var stdin bool
	var args []string
	cmd := s.newSubcommand("ctl", "Run an etcdctl command in a member's container", func(ctx context.Context, name string) error {
		c, err := s.findCluster(ctx, name)
		if err != nil {
			return err
		}
		f := &advice.ObservedCluster{Cluster: c}
		if f.MemberPods, err = s.listMemberPods(ctx, c); err != nil {
			return err
		}
		streams := s.IOStreams
		if !stdin {
			streams.In = nil
		}
		return s.execInMemberAsRoot(ctx, f, member, streams, "ctl", args...)
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, all []string) error {
		dash := cmd.ArgsLenAtDash()
		if dash < 0 {
			return errors.New("the etcdctl command must follow --, for example: kubectl metastore ctl -- member list")
		}
		args = all[dash:]
		return run(cmd, all[:dash])
	}
	cmd.Use = "ctl [CLUSTER] [flags] -- COMMAND"
	cmd.Long = ctlLongHelp
	cmd.Example = ctlExample
	cmd.DisableFlagsInUseLine = true
	cmd.Flags().StringVar(&member, "member", "", "Pod to run the command in (default: a healthy member).")
	cmd.Flags().BoolVarP(&stdin, "stdin", "i", false, "Pass stdin to the command.")
	return cmd
}

// execInMemberAndCaptureOutput runs a metastore subcommand in a member's container and returns its stdout. If member
// is empty, a healthy member is chosen.
func (s *cliSession) execInMemberAndCaptureOutput(
	ctx context.Context, f *advice.ObservedCluster, member, subcommand string, args ...string,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, memberQueryTimeout)
	defer cancel()
	var out, stderr bytes.Buffer
	if err := s.execInMemberAsRoot(ctx, f, member, kubeapi.IOStreams{Out: &out, Err: &stderr}, subcommand, args...); err != nil {
		// After a cancellation, do not read stderr, because the exec stream may still be writing to it.
		if ctx.Err() != nil {
			return nil, fmt.Errorf("metastore %s: %s", subcommand, err)
		}
		return nil, fmt.Errorf("metastore %s: %s", subcommand, cmp.Or(strings.TrimSpace(stderr.String()), err.Error()))
	}
	return out.Bytes(), nil
}

// execInMemberAsRoot runs a metastore subcommand in a member's container, as the store's root user if
// authentication is enabled. The root password is passed on stdin, because the API server logs the command's
// arguments.
func (s *cliSession) execInMemberAsRoot(
	ctx context.Context, f *advice.ObservedCluster, member string, streams kubeapi.IOStreams, subcommand string, args ...string,
) error {
	pod, err := s.chooseMemberPod(f, member)
	if err != nil {
		return err
	}
	command := []string{"/metastore", subcommand}
	// Raise the timeouts, because authenticating with a busy member can exceed etcdctl's 2s default; the
	// user's flags come later and override these.
	if subcommand == "ctl" {
		command = append(command, "--dial-timeout=20s", "--command-timeout=20s")
	}
	if auth := f.Cluster.Status.Auth; auth != nil && auth.Enabled && !slices.ContainsFunc(args, isCredentialFlag) {
		password, err := s.readRootPassword(ctx, f.Cluster)
		if err != nil {
			return fmt.Errorf(
				"authentication is enabled, but the root password cannot be read: %w; alternatively, "+
					"pass --user=NAME:PASSWORD to the command", err)
		}
		in := []io.Reader{strings.NewReader(password + "\x00")}
		if streams.In != nil {
			in = append(in, streams.In)
		}
		command = append(command, "--user=root", "--password-stdin")
		streams.In = io.MultiReader(in...)
	}
	return s.kubeClient.Exec(ctx, pod, resources.MemberContainerName, append(command, args...), streams)
}

func isCredentialFlag(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return name == "--user" || name == "--auth-jwt-token"
}

// readRootPassword returns the password of the root user. It prefers the operator's copy, which stays valid while
// a new password in the user's Secret has not been applied yet.
func (s *cliSession) readRootPassword(ctx context.Context, c *v1alpha1.MetaStoreCluster) (password string, err error) {
	names := []string{resources.RootPasswordSecretName(c.Name)}
	if c.Spec.Auth != nil {
		names = append(names, c.Spec.Auth.RootCredentialsSecretRef.Name)
	}
	for i, name := range names {
		var secret *corev1.Secret
		if secret, err = kubeapi.Secrets.Get(ctx, s.kubeClient, c.Namespace, name); err != nil {
			continue
		}
		isUserSecret := i > 0
		belongsToCluster := isUserSecret || secret.Labels["app.kubernetes.io/instance"] == c.Name
		if password = string(secret.Data[corev1.BasicAuthPasswordKey]); password != "" && belongsToCluster {
			return password, nil
		}
		err = fmt.Errorf("no root password found in Secret %s", name)
	}
	return "", err
}

// chooseMemberPod returns the named pod, or the healthiest running pod if name is empty.
func (s *cliSession) chooseMemberPod(f *advice.ObservedCluster, name string) (*corev1.Pod, error) {
	if name != "" {
		if pod := findPodByName(f.MemberPods, name); pod != nil {
			return pod, nil
		}
		return nil, fmt.Errorf("--member is %s; it must be one of the cluster's pods: %s", name, joinPodNames(f.MemberPods))
	}
	running := slices.DeleteFunc(slices.Clone(f.MemberPods), func(p corev1.Pod) bool {
		return advice.ServerContainerStatus(&p).State.Running == nil
	})
	if len(running) == 0 {
		return nil, fmt.Errorf("no member is running; to find out why, run: %s",
			s.formatKubectlCommand(s.namespace, "metastore", "status", f.Cluster.Name))
	}
	pod := slices.MinFunc(running, func(a, b corev1.Pod) int {
		return cmp.Compare(podUnhealthinessScore(f, &a), podUnhealthinessScore(f, &b))
	})
	return &pod, nil
}

// podUnhealthinessScore counts the reasons to avoid running a command in a pod, such as that it is unready or
// terminating. Lower is better.
func podUnhealthinessScore(f *advice.ObservedCluster, pod *corev1.Pod) (n int) {
	status := &f.Cluster.Status
	isVoter := slices.ContainsFunc(status.Members, func(m v1alpha1.MemberStatus) bool {
		hasVoterRole := m.Role == v1alpha1.RoleLeader || m.Role == v1alpha1.RoleFollower
		return m.Name == pod.Name && hasVoterRole
	})
	for _, problem := range []bool{
		!isVoter, !isPodReady(pod), pod.DeletionTimestamp != nil, status.Operation != nil && status.Operation.Member == pod.Name,
	} {
		if problem {
			n++
		}
	}
	return n
}

func joinPodNames(pods []corev1.Pod) string {
	var names []string
	for _, pod := range pods {
		names = append(names, pod.Name)
	}
	return cmp.Or(strings.Join(names, ", "), "none")
}
