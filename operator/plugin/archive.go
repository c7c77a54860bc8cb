package plugin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

const archiveLongHelp = `Run metastore history, diff or recover on the change archive of a MetaStoreBackupSchedule.

The command runs in the archiver's pod, with its destination, endpoints and credentials. Pass a
list of keys with --stdin and --keys-from=-. The record of recover --apply is saved locally.`

const archiveExample = `  kubectl metastore archive nightly -- history /config/app
  kubectl metastore archive nightly -- diff --prefix=/registry/ --since=2h
  kubectl metastore archive nightly -- recover --kubernetes-namespace=shop --apply`

// sharedArchiverFlags are the prefixes of the archiver's flags that the commands need too.
var sharedArchiverFlags = []string{"--endpoints=", "--cacert=", "--cert=", "--key=", "--user=", "--s3-", "--azure-", "--gcs-"}

// archiveOptions holds the arguments of the archive command.
type archiveOptions struct {
	identityFile, recordFile string
	stdin                    bool
	args                     []string
}

func (s *cliSession) newArchiveCommand() *cobra.Command {
	var o archiveOptions
	cmd := s.newSubcommand("archive", "Show or recover keys from a change archive", func(ctx context.Context, schedule string) error {
		return s.runInArchiver(ctx, schedule, o)
	})
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, all []string) error {
		if cmd.ArgsLenAtDash() != 1 || len(all) < 2 || !slices.Contains([]string{"history", "diff", "recover"}, all[1]) {
			return fmt.Errorf("expected a schedule, --, and history, diff or recover; usage: %s", cmd.UseLine())
		}
		o.args = all[1:]
		return run(cmd, all[:1])
	}
	cmd.Use = "archive SCHEDULE [flags] -- COMMAND"
	cmd.Long = archiveLongHelp
	cmd.Example = archiveExample
	cmd.DisableFlagsInUseLine = true
	cmd.Flags().StringVar(&o.identityFile, "age-identity-file", "",
		"Local file with the age identity (default: the identity in the schedule's Secret).")
	cmd.Flags().StringVar(&o.recordFile, "record", "", "Local file for the record (default: metastore-recover-TIME.jsonl).")
	cmd.Flags().BoolVarP(&o.stdin, "stdin", "i", false, "Pass stdin to the command.")
	return cmd
}

func (s *cliSession) runInArchiver(ctx context.Context, name string, o archiveOptions) (err error) {
	schedule, err := kubeapi.Schedules.Get(ctx, s.kubeClient, s.namespace, name)
	if err != nil {
		return err
	}
	pod, err := s.findArchiverPod(ctx, name)
	if err != nil {
		return err
	}
	container := pod.Spec.Containers[0]
	command := slices.Concat([]string{"/metastore", o.args[0]}, archiveSourceFlags(container.Args), o.args[1:])
	var input []io.Reader
	if encryption := schedule.Spec.Template.Spec.Encryption; encryption != nil || o.identityFile != "" {
		identity, err := s.readAgeIdentity(ctx, o.identityFile, encryption)
		if err != nil {
			return err
		}
		// The API server logs the command's arguments, but not its input.
		input = append(input, bytes.NewReader(append(identity, 0)))
		command = append(command, "--age-identity-file=-")
	}
	if o.stdin {
		input = append(input, s.In)
	}
	streams := kubeapi.IOStreams{Out: s.Out, Err: s.Err}
	if len(input) > 0 {
		streams.In = io.MultiReader(input...)
	}
	if slices.Contains(o.args, "--apply") || slices.Contains(o.args, "--apply=true") {
		path := cmp.Or(o.recordFile, "metastore-recover-"+time.Now().UTC().Format("20060102-150405")+".jsonl")
		var record *os.File
		if record, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600); err != nil {
			return fmt.Errorf("%w; choose another file with --record", err)
		}
		defer func() { err = cmp.Or(err, record.Close()) }()
		s.logf("The record is saved in %s.", path)
		streams.Out = record
		command = append(command, "--record=-")
	}
	return s.kubeClient.Exec(ctx, pod, container.Name, command, streams)
}

func (s *cliSession) findArchiverPod(ctx context.Context, schedule string) (*corev1.Pod, error) {
	pods, err := kubeapi.Pods.List(ctx, s.kubeClient, s.namespace, labels.FormatLabels(resources.ArchiverLabels(schedule)))
	if err != nil {
		return nil, err
	}
	for _, pod := range pods {
		if isPodReady(&pod) && pod.DeletionTimestamp == nil {
			return &pod, nil
		}
	}
	return nil, fmt.Errorf("schedule %s has no ready archiver; it needs spec.changes, and must not be suspended", schedule)
}

// archiveSourceFlags translates the arguments of "metastore backup follow NAME" into flags that read its archive.
func archiveSourceFlags(archiverArgs []string) (flags []string) {
	for i, arg := range archiverArgs {
		destination, isDestination := strings.CutPrefix(arg, "--to=")
		switch {
		case i > 0 && archiverArgs[i-1] == "follow":
			flags = append(flags, "--name="+arg)
		case isDestination:
			flags = append(flags, "--from="+destination)
		case slices.ContainsFunc(sharedArchiverFlags, func(prefix string) bool { return strings.HasPrefix(arg, prefix) }):
			flags = append(flags, arg)
		}
	}
	return flags
}

func (s *cliSession) readAgeIdentity(ctx context.Context, file string, e *v1alpha1.BackupEncryption) ([]byte, error) {
	if file != "" {
		return os.ReadFile(file)
	}
	secret, err := kubeapi.Secrets.Get(ctx, s.kubeClient, s.namespace, e.SecretRef.Name)
	if err == nil && len(secret.Data[v1alpha1.EncryptionKeyIdentity]) == 0 {
		err = errors.New("its Secret has no identity")
	}
	if err != nil {
		return nil, fmt.Errorf("the archive is encrypted: %w; pass --age-identity-file before --", err)
	}
	return secret.Data[v1alpha1.EncryptionKeyIdentity], nil
}
