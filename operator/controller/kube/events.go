package kube

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
)

// maxEventNoteBytes is the API server's size limit for an event's note. An event with a longer note is
// rejected.
const maxEventNoteBytes = 1024

// NewTruncatingRecorder returns a recorder that truncates event notes to maxEventNoteBytes. The full text is
// in the operator's log and, if it describes a state, in the object's status.
func NewTruncatingRecorder(r events.EventRecorder) events.EventRecorder { return truncatingRecorder{r} }

type truncatingRecorder struct{ events.EventRecorder }

func (r truncatingRecorder) Eventf(regarding, related runtime.Object, eventType, reason, action, note string, args ...any) {
	r.EventRecorder.Eventf(regarding, related, eventType, reason, action, "%s", truncateUTF8(fmt.Sprintf(note, args...), maxEventNoteBytes))
}

// truncateUTF8 shortens text to at most maxBytes, without splitting a UTF-8 sequence.
func truncateUTF8(text string, maxBytes int) string {
	const ellipsis = "..."
	if len(text) <= maxBytes {
		return text
	}
	end := maxBytes - len(ellipsis)
	for end > 0 && !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + ellipsis
}

// Reasons of the events that the built-in controllers emit when they create pods.
const (
	eventReasonPodCreated      = "SuccessfulCreate"
	eventReasonPodCreateFailed = "FailedCreate"
)

// +kubebuilder:rbac:groups="",resources=events,verbs=list

// DiagnosePodRejection explains why the API server rejects a pod of a StatefulSet or a Job, for example
// because of a quota, and what to do about it. It returns "" if the pod was created, or if the operator may
// not read events. Kubernetes reports such rejections only in the events of the StatefulSet or Job; match
// selects the events about this pod by their message.
func DiagnosePodRejection(
	ctx context.Context, live client.Reader, namespace, ownerKind, owner, pod string, match func(message string) bool,
) (string, error) {
	newest, err := newestEvent(ctx, live, namespace, ownerKind, owner, func(e *corev1.Event) bool {
		isPodCreation := e.Reason == eventReasonPodCreated || e.Reason == eventReasonPodCreateFailed
		return isPodCreation && match(e.Message)
	})
	if newest == nil || newest.Reason != eventReasonPodCreateFailed {
		return "", err
	}
	return explainFailedCreateEvent(pod, newest.Message), nil
}

// DiagnoseMountFailure explains why the kubelet cannot mount one of the named volumes of a pod, or returns "". The
// kubelet reports that only in events.
func DiagnoseMountFailure(ctx context.Context, live client.Reader, p *corev1.Pod, volumes []string) (string, error) {
	if len(volumes) == 0 {
		return "", nil
	}
	newest, err := newestEvent(ctx, live, p.Namespace, "Pod", p.Name, func(e *corev1.Event) bool {
		isNamed := func(volume string) bool { return strings.Contains(e.Message, fmt.Sprintf("volume %q", volume)) }
		return e.InvolvedObject.UID == p.UID && e.Reason == "FailedMount" && slices.ContainsFunc(volumes, isNamed)
	})
	if newest == nil {
		return "", err
	}
	return fmt.Sprintf("pod %s cannot start: %s; provide what is missing, or change spec.podTemplate.spec.volumes",
		p.Name, newest.Message), nil
}

// newestEvent returns the latest matching event of an object. It returns nil if there is none, or if the operator may
// not read events.
func newestEvent(
	ctx context.Context, live client.Reader, namespace, kind, name string, match func(*corev1.Event) bool,
) (newest *corev1.Event, err error) {
	list := &corev1.EventList{}
	err = live.List(ctx, list, client.InNamespace(namespace),
		client.MatchingFields{"involvedObject.kind": kind, "involvedObject.name": name})
	switch {
	case apierrors.IsForbidden(err):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("list the events of %s %s: %w", kind, name, err)
	}
	for i := range list.Items {
		e := &list.Items[i]
		isNewest := newest == nil || !eventTime(e).Before(eventTime(newest))
		if isNewest && match(e) {
			newest = e
		}
	}
	return newest, nil
}

func eventTime(e *corev1.Event) time.Time {
	switch {
	case !e.LastTimestamp.IsZero():
		return e.LastTimestamp.Time
	case e.Series != nil:
		return e.Series.LastObservedTime.Time
	}
	return e.EventTime.Time
}

// explainFailedCreateEvent turns a FailedCreate event into a message with advice.
func explainFailedCreateEvent(pod, event string) string {
	if _, why, ok := strings.Cut(event, "failed error: "); ok {
		event = why
	}
	event = strings.TrimPrefix(event, "Error creating: ")
	advice := "change the policy that forbids it"
	switch {
	case strings.Contains(event, "exceeded quota"):
		advice = "raise that ResourceQuota, or delete workloads that consume it"
	// A ResourceQuota requires every pod to specify resource requests or limits.
	case strings.Contains(event, "must specify"):
		advice = "set these in the resources field of the spec"
	}
	return fmt.Sprintf("%s could not be created: %s; %s", pod, strings.TrimSuffix(event, "."), advice)
}
