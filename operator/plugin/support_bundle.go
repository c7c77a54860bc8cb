package plugin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"time"

	"github.com/spf13/cobra"

	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/bundle"
)

const bundleLongHelp = `Write a zip file with diagnostic information: objects, events, logs, metrics, versions and
settings. It contains no Secrets, and none of the stored keys or values. It does contain the
names of namespaces, nodes, keyspaces, images and buckets.`

// supportBundleCommands lists the commands whose output goes into a support bundle, with their file names.
var supportBundleCommands = []struct {
	file    string
	command []string
}{
	{"members.txt", []string{"ctl", "member", "list", "--consistency=s", "--write-out=table"}},
	{"upgrade.txt", []string{"upgrade", "status"}},
	{"groups.txt", []string{"group", "list"}},
	{"keyspaces.txt", []string{"keyspace", "list"}},
}

func (s *cliSession) newSupportBundleCommand() *cobra.Command {
	var file string
	cmd := s.newSubcommand("support-bundle", "Collect diagnostics into a zip file, without Secrets, keys or values",
		func(ctx context.Context, name string) error {
			f, err := s.observeCluster(ctx, name)
			if err != nil {
				return err
			}
			file := cmp.Or(file, fmt.Sprintf("metastore-%s-%s.zip", f.Cluster.Name, time.Now().UTC().Format("20060102-150405")))
			out, err := os.OpenFile(file, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
			if err != nil {
				return fmt.Errorf("%w; choose another file with --output", err)
			}
			b := bundle.New(out)
			s.fillSupportBundle(ctx, b, f)
			if err := errors.Join(ctx.Err(), b.Close(), out.Close()); err != nil {
				return errors.Join(fmt.Errorf("write %s: %w", file, err), os.Remove(file))
			}
			if n := b.MissingItemCount(); n > 0 {
				s.logf("%d items could not be collected. See %s in the bundle for the reasons.", n, bundle.MissingItemsFileName)
			}
			return printResult(s.Out, "Wrote the support bundle to %s.", file)
		})
	cmd.Long = bundleLongHelp
	cmd.Flags().StringVarP(&file, "output", "o", "",
		"Output file, which must not exist (default: named after the cluster and the current time).")
	return cmd
}

func (s *cliSession) fillSupportBundle(ctx context.Context, b *bundle.Bundle, f *advice.ObservedCluster) {
	s.observeKeyspaceAlarms(ctx, f)
	var status bytes.Buffer
	err := s.printStatus(&status, f)
	b.AddFile("status.txt", status.Bytes(), err)
	b.AddFile("versions/plugin.txt", fmt.Appendf(nil, "%s %s/%s\n", pluginVersion, runtime.GOOS, runtime.GOARCH), nil)
	kubernetes, err := s.kubeClient.ServerVersion(ctx)
	b.AddFile("versions/kubernetes.json", kubernetes, err)

	operators, err := s.listOperatorPods(ctx)
	if err != nil {
		b.AddFile("operator", nil, err)
	}
	(&bundle.Collector{KubeClient: s.kubeClient, ObservedCluster: f, OperatorPods: operators, Bundle: b, LogProgress: s.logf}).Collect(ctx)

	s.logf("Querying the members.")
	for _, pod := range f.MemberPods {
		output, err := s.execInMemberAndCaptureOutput(ctx, f, pod.Name, "ctl", "endpoint", "status", "--write-out=fields")
		b.AddFile("member/"+pod.Name+".txt", output, err)
	}
	for _, q := range supportBundleCommands {
		output, err := s.execInMemberAndCaptureOutput(ctx, f, "", q.command[0], q.command[1:]...)
		b.AddFile("member/"+q.file, output, err)
	}
}
