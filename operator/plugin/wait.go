package plugin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
)

const (
	waitPollInterval = 500 * time.Millisecond
	// progressRepeatInterval is how often an unchanged progress message is printed again.
	progressRepeatInterval = 30 * time.Second
	// stalledConditionTimeout is how long an object may have the Stalled condition before the command stops waiting
	// for it.
	stalledConditionTimeout = time.Minute
)

// waitFlags holds the flags of the commands that wait for the operator.
type waitFlags struct {
	shouldWait bool
	timeout    time.Duration
}

func (w *waitFlags) addToFlagSet(fs *pflag.FlagSet) {
	fs.BoolVar(&w.shouldWait, "wait", true, "Wait for completion and show progress. With --wait=false, return immediately.")
	fs.DurationVar(&w.timeout, "timeout", time.Hour, "How long to wait; 0 waits forever. The operation continues after a timeout.")
}

// waitTarget describes an object that a command waits for.
type waitTarget struct {
	// displayName identifies the object in messages, and inspectCommand is a kubectl command that shows it.
	displayName, inspectCommand string
	// conditionType is the condition that must become True.
	conditionType string
	// readConditions returns the object's status conditions, or nil until the operator has observed the
	// object's latest generation.
	readConditions func(context.Context) ([]metav1.Condition, error)
}

// operationFailedError reports that a backup or restore has the Failed condition.
type operationFailedError struct {
	displayName string
	metav1.Condition
}

func (f *operationFailedError) Error() string {
	return fmt.Sprintf("%s failed (%s): %s", f.displayName, f.Reason, f.Message)
}

// waitForCondition polls an object and prints its progress until the target condition is True. It retries after
// transient API server errors.
func (s *cliSession) waitForCondition(ctx context.Context, w waitFlags, a waitTarget) error {
	start := time.Now()
	lastMessage := ""
	lastPrintedAt := start
	lastUnstalledAt := start
	for {
		conditions, err := a.readConditions(ctx)
		message := advice.FindCondition(conditions, v1alpha1.ConditionReady).Message
		failed := advice.FindCondition(conditions, v1alpha1.ConditionFailed)
		stalled := advice.FindCondition(conditions, v1alpha1.ConditionStalled)
		switch {
		case advice.FindCondition(conditions, a.conditionType).Status == metav1.ConditionTrue:
			return nil
		case failed.Status == metav1.ConditionTrue:
			return &operationFailedError{a.displayName, failed}
		case apierrors.IsNotFound(err), apierrors.IsForbidden(err):
			return err
		case ctx.Err() != nil, w.timeout > 0 && time.Since(start) > w.timeout:
			return fmt.Errorf("stopped waiting for %s; the operation continues in the background, see: %s", a.displayName, a.inspectCommand)
		case err != nil:
			message = err.Error()
		case message == "":
			message = "waiting for the operator"
		}
		if stalled.Status != metav1.ConditionTrue {
			lastUnstalledAt = time.Now()
		} else if time.Since(lastUnstalledAt) > stalledConditionTimeout {
			return fmt.Errorf("%s is stalled, and will continue once you fix this: %s; see: %s", a.displayName,
				stalled.Message, a.inspectCommand)
		}
		if message != lastMessage || time.Since(lastPrintedAt) > progressRepeatInterval {
			s.logf("%6s  %s", time.Since(start).Round(time.Second), message)
			lastMessage = message
			lastPrintedAt = time.Now()
		}
		select {
		case <-time.After(waitPollInterval):
		case <-ctx.Done():
		}
	}
}

// conditionsIfGenerationObserved returns the conditions if the operator has observed the given generation, and otherwise
// nil.
func conditionsIfGenerationObserved(all []metav1.Condition, generation int64) []metav1.Condition {
	if advice.FindCondition(all, v1alpha1.ConditionReady).ObservedGeneration < generation {
		return nil
	}
	return all
}

// waitForCluster waits until a cluster is Ready.
func (s *cliSession) waitForCluster(ctx context.Context, w waitFlags, name string) error {
	err := s.waitForCondition(ctx, w, waitTarget{
		displayName: "cluster " + name, inspectCommand: s.formatKubectlCommand(s.namespace, "metastore", "status", name),
		conditionType: v1alpha1.ConditionReady,
		readConditions: func(ctx context.Context) ([]metav1.Condition, error) {
			c, err := kubeapi.Clusters.Get(ctx, s.kubeClient, s.namespace, name)
			if err != nil {
				return nil, err
			}
			return conditionsIfGenerationObserved(c.Status.Conditions, c.Generation), nil
		},
	})
	if err != nil {
		return err
	}
	return printResult(s.Out, "Cluster %s is Ready.", name)
}

// withDescribeHint extends the error of a failed backup or restore with the command that shows its events.
func withDescribeHint(err error, command string) error {
	if !errors.As(err, new(*operationFailedError)) {
		return err
	}
	return fmt.Errorf("%w; fix the cause and try again, or see: %s", err, command)
}
