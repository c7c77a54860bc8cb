package plugin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

// logFollowPollInterval is how often --follow checks for new pods and restarted containers.
const logFollowPollInterval = 2 * time.Second

type logFlags struct {
	memberPodName                                              string
	showOperatorLogs, showBackupLogs, follow, showPreviousLogs bool
	maxAge                                                     time.Duration
	tailLines                                                  int64
}

// logLine is one line of a pod's log, with the kubelet's timestamp.
type logLine struct {
	timestamp     time.Time
	podName, text string
}

func (s *cliSession) newLogsCommand() *cobra.Command {
	var o logFlags
	cmd := s.newSubcommand("logs", "Print the logs of all members, merged by timestamp", func(ctx context.Context, name string) error {
		c, err := s.findCluster(ctx, name)
		if err != nil {
			return err
		}
		pods, err := s.selectLogPods(ctx, c, &o)
		if err != nil {
			return err
		}
		options := kubeapi.LogOptions{Previous: o.showPreviousLogs, TailLines: o.tailLines}
		if o.maxAge > 0 {
			options.Since = time.Now().Add(-o.maxAge)
		}
		newest, err := s.printLogs(ctx, pods, options)
		if !o.follow {
			return err
		}
		s.warnIfError(err)
		return s.followLogs(ctx, c, &o, newest)
	})
	fs := cmd.Flags()
	cmd.PreRun = func(*cobra.Command, []string) {
		if fs.Changed("since") && !fs.Changed("tail") {
			o.tailLines = -1
		}
	}
	fs.StringVar(&o.memberPodName, "member", "", "Print only the log of this pod.")
	fs.BoolVar(&o.showOperatorLogs, "operator", false, "Print the operator's logs instead.")
	fs.BoolVar(&o.showBackupLogs, "backups", false, "Print the logs of backup, restore and archiver pods instead.")
	fs.BoolVarP(&o.follow, "follow", "f", false, "Stream new lines, across pod restarts.")
	fs.BoolVarP(&o.showPreviousLogs, "previous", "p", false, "Print the logs of each container's previous instance.")
	fs.DurationVar(&o.maxAge, "since", 0, "Print only lines newer than this duration, such as 10m.")
	fs.Int64Var(&o.tailLines, "tail", 100, "Number of recent lines per pod; -1 prints all, and is the default with --since.")
	cmd.MarkFlagsMutuallyExclusive("member", "operator", "backups")
	cmd.MarkFlagsMutuallyExclusive("follow", "previous")
	return cmd
}

func (s *cliSession) selectLogPods(ctx context.Context, c *v1alpha1.MetaStoreCluster, o *logFlags) ([]corev1.Pod, error) {
	if o.showOperatorLogs {
		return s.listOperatorPods(ctx)
	}
	all, err := kubeapi.Pods.List(ctx, s.kubeClient, c.Namespace, labels.FormatLabels(resources.InstanceLabels(c.Name)))
	if err != nil {
		return nil, err
	}
	members := labels.SelectorFromSet(resources.SelectorLabels(c.Name))
	pods := slices.DeleteFunc(all, func(p corev1.Pod) bool { return members.Matches(labels.Set(p.Labels)) == o.showBackupLogs })
	switch pod := findPodByName(pods, o.memberPodName); {
	case pod != nil:
		return []corev1.Pod{*pod}, nil
	case o.memberPodName != "":
		return nil, fmt.Errorf("--member is %s; it must be one of the cluster's pods: %s", o.memberPodName, joinPodNames(pods))
	case len(pods) == 0 && !o.follow:
		return nil, fmt.Errorf("the cluster currently has no matching pods; see: %s",
			s.formatKubectlCommand(s.namespace, "metastore", "status", c.Name))
	}
	return pods, nil
}

func (s *cliSession) listOperatorPods(ctx context.Context) (pods []corev1.Pod, err error) {
	operators, _ := s.listOperatorDeployments(ctx)
	for _, d := range operators {
		some, err := kubeapi.Pods.List(ctx, s.kubeClient, d.Namespace, metav1.FormatLabelSelector(d.Spec.Selector))
		if err != nil {
			return nil, err
		}
		pods = append(pods, some...)
	}
	if len(pods) == 0 {
		return nil, errors.New("no operator pod was found; start the operator, or request permission to list its Deployment and pods")
	}
	return pods, nil
}

// readPodLog calls handle for each log line of the pod's main container.
func (s *cliSession) readPodLog(ctx context.Context, pod *corev1.Pod, o kubeapi.LogOptions, handle func(logLine)) error {
	o.Container = resources.MainContainerName(&pod.Spec)
	log, err := s.kubeClient.OpenPodLog(ctx, pod, o)
	if err != nil {
		return err
	}
	defer log.Close()
	for lines := bufio.NewReader(log); ; {
		text, err := lines.ReadString('\n')
		if text = strings.TrimRight(text, "\r\n"); text != "" {
			// This is the fallback for a line without a timestamp, such as an error message from the kubelet.
			line := logLine{podName: pod.Name, text: text}
			stamp, rest, _ := strings.Cut(text, " ")
			if at, err := time.Parse(time.RFC3339Nano, stamp); err == nil {
				line.timestamp = at
				line.text = rest
			}
			handle(line)
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read the log of %s: %w", pod.Name, err)
		}
	}
}

// printLogs prints the merged logs of the pods and returns the timestamp of each pod's newest line. An
// unreadable log is only a warning, unless all of them are unreadable.
func (s *cliSession) printLogs(ctx context.Context, pods []corev1.Pod, o kubeapi.LogOptions) (newest map[string]time.Time, err error) {
	var lines []logLine
	newest = map[string]time.Time{}
	read := 0
	for _, pod := range pods {
		start := time.Now()
		collect := func(l logLine) {
			lines = append(lines, l)
			newest[l.podName] = l.timestamp
		}
		if err := s.readPodLog(ctx, &pod, o, collect); err != nil {
			s.warnIfError(err)
			continue
		}
		// If the pod's log had no matching lines, make --follow start from now. Otherwise it would print the
		// older lines that --since or --tail excluded.
		if read++; newest[pod.Name].IsZero() {
			newest[pod.Name] = start
		}
	}
	slices.SortStableFunc(lines, func(a, b logLine) int { return a.timestamp.Compare(b.timestamp) })
	for _, l := range lines {
		if err := s.printLogLine(l); err != nil {
			return newest, err
		}
	}
	if read == 0 && len(pods) > 0 {
		return newest, errors.New("cannot read any log; see the warnings above")
	}
	return newest, nil
}

func (s *cliSession) printLogLine(l logLine) error {
	return printResult(s.Out, "%s %s", l.podName, strings.ReplaceAll(l.text, "\t", "    "))
}

// followLogs prints new lines until ctx is canceled. It reopens a log after its container restarts.
func (s *cliSession) followLogs(ctx context.Context, c *v1alpha1.MetaStoreCluster, o *logFlags, newest map[string]time.Time) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	lines := make(chan logLine)
	ended := make(chan string)
	open := map[string]bool{}
	pollTimer := time.NewTimer(0)
	defer pollTimer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case pod := <-ended:
			delete(open, pod)
		case l := <-lines:
			if l.timestamp.IsZero() {
				continue
			}
			newest[l.podName] = l.timestamp
			if err := s.printLogLine(l); err != nil {
				return err
			}
		case <-pollTimer.C:
			// The error is ignored, because pods may be missing temporarily and the next poll retries.
			pods, _ := s.selectLogPods(ctx, c, o)
			for _, pod := range pods {
				if since := newest[pod.Name]; !open[pod.Name] {
					open[pod.Name] = true
					readers.Go(func() { s.followPodLog(ctx, &pod, since, lines, ended) })
				}
			}
			pollTimer.Reset(logFollowPollInterval)
		}
	}
}

// followPodLog sends the pod's log lines that are newer than since. When the stream closes, it sends the pod's
// name to ended.
func (s *cliSession) followPodLog(ctx context.Context, pod *corev1.Pod, since time.Time, lines chan<- logLine, ended chan<- string) {
	// The error is ignored: reading the log fails while the container is starting, and the next poll retries.
	_ = s.readPodLog(ctx, pod, kubeapi.LogOptions{Follow: true, Since: since, TailLines: -1}, func(l logLine) {
		// Skip lines that were already printed; the API server truncates sinceTime to whole seconds and so
		// repeats some.
		if l.timestamp.After(since) {
			select {
			case lines <- l:
			case <-ctx.Done():
			}
		}
	})
	select {
	case ended <- pod.Name:
	case <-ctx.Done():
	}
}
