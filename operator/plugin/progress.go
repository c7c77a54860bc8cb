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
	pollPause = 500 * time.Millisecond
	// progressRepeatInterval is how often an unchanged progress message is printed again.
	repeatPause = 30 * time.Second
	// stalledTimeout is how long an object may be Stalled before the command stops waiting.
	stalledLimit = time.Minute
)

// waitFlags holds the flags of the commands that wait for the operator.
type waiting struct {
	wait    bool
	timeout time.Duration
}

func (w *waiting) register(fs *pflag.FlagSet) {
	fs.BoolVar(&w.wait, "wait", true, "Wait for completion and show progress. With --wait=false, return immediately.")
	fs.DurationVar(&w.timeout, "timeout", time.Hour, "How long to wait; 0 waits forever. The operation continues after a timeout.")
}

// waitTarget describes an object that a command waits for.
type awaited struct {
	// name identifies the object in messages, and inspectCommand is a kubectl command that shows it.
	name, look string
	// conditionType is the condition that must become True.
	goal string
	// readConditions returns the object's conditions, or nil while they predate its current generation.
	read func(context.Context) ([]metav1.Condition, error)
}

// failedError reports that a backup or restore has the Failed condition.
type failure struct {
	name string
	metav1.Condition
}

func (f *failure) Error() string {
	return fmt.Sprintf("%s failed (%s): %s", f.name, f.Reason, f.Message)
}

// waitFor polls an object and prints its progress until the target condition is True. It retries after
// transient API server errors.
func (s *session) await(ctx context.Context, w waiting, a awaited) error {
	began := time.Now()
	told, toldAt, movedAt := "", began, began
	for {
		all, err := a.read(ctx)
		message := advice.Condition(all, v1alpha1.ConditionReady).Message
		failed, stalled := advice.Condition(all, v1alpha1.ConditionFailed), advice.Condition(all, v1alpha1.ConditionStalled)
		switch {
		case advice.Condition(all, a.goal).Status == metav1.ConditionTrue:
			return nil
		case failed.Status == metav1.ConditionTrue:
			return &failure{a.name, failed}
		case apierrors.IsNotFound(err), apierrors.IsForbidden(err):
			return err
		case ctx.Err() != nil, w.timeout > 0 && time.Since(began) > w.timeout:
			return fmt.Errorf("stopped waiting for %s; the operation continues in the background, see: %s", a.name, a.look)
		case err != nil:
			message = err.Error()
		case message == "":
			message = "waiting for the operator"
		}
		if stalled.Status != metav1.ConditionTrue {
			movedAt = time.Now()
		} else if time.Since(movedAt) > stalledLimit {
			return fmt.Errorf("%s is stalled, and will continue once you fix this: %s; see: %s", a.name, stalled.Message, a.look)
		}
		if message != told || time.Since(toldAt) > repeatPause {
			s.say("%6s  %s", time.Since(began).Round(time.Second), message)
			told, toldAt = message, time.Now()
		}
		select {
		case <-time.After(pollPause):
		case <-ctx.Done():
		}
	}
}

// currentConditions returns the conditions if the operator has observed the given generation, and otherwise
// nil.
func current(all []metav1.Condition, generation int64) []metav1.Condition {
	if advice.Condition(all, v1alpha1.ConditionReady).ObservedGeneration < generation {
		return nil
	}
	return all
}

// waitForCluster waits until a cluster is Ready.
func (s *session) awaitCluster(ctx context.Context, w waiting, name string) error {
	err := s.await(ctx, w, awaited{
		name: "cluster " + name, look: s.commandLine(s.namespace, "metastore", "status", name), goal: v1alpha1.ConditionReady,
		read: func(ctx context.Context) ([]metav1.Condition, error) {
			c, err := kubeapi.Clusters.Get(ctx, s.api, s.namespace, name)
			if err != nil {
				return nil, err
			}
			return current(c.Status.Conditions, c.Generation), nil
		},
	})
	if err != nil {
		return err
	}
	return write(s.Out, "Cluster %s is Ready.", name)
}

// withDescribeHint extends the error of a failed backup or restore with the command that shows its events.
func withEvents(err error, command string) error {
	if !errors.As(err, new(*failure)) {
		return err
	}
	return fmt.Errorf("%w; fix the cause and try again, or see: %s", err, command)
}
