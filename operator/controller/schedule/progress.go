package schedule

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/backup"
	"metastore.io/metastore/operator/resources"
)

const (
	// archiverStatusTimeout is how long the operator waits for a change archiver pod to respond to an HTTP
	// status request.
	archiverStatusTimeout = 2 * time.Second
	// maxArchiverResponseBytes limits the size of the HTTP status response that is read from a change
	// archiver pod.
	maxArchiverResponseBytes = 64 << 10
)

// archiverHTTPClient is the HTTP client for all archivers. It uses no proxy and follows no redirects, so that
// it reaches only the given pod.
var archiverHTTPClient = &http.Client{
	Timeout:       archiverStatusTimeout,
	Transport:     &http.Transport{DisableKeepAlives: true},
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// observeArchiverProgress asks the change archiver pod how far it has archived, or determines why the pod
// cannot respond.
func (r *Reconciler) observeArchiverProgress(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule, a *observedArchiver) error {
	w := &a.plannerState
	pod, err := r.findArchiverPod(ctx, s)
	if pod == nil {
		w.PodProblem = explainPodCreateFailure(a.liveDeployment)
		return err
	}
	if reason, message := kube.ExplainPodNotRunning(pod); reason != "" {
		w.PodProblem = &backup.WaitReason{Reason: reason, Message: message}
		return nil
	}
	if pod.Status.Phase != corev1.PodRunning || pod.Status.PodIP == "" {
		return nil
	}
	query := r.QueryArchiverProgress
	if query == nil {
		query = queryArchiverProgress
	}
	p, err := query(ctx, net.JoinHostPort(pod.Status.PodIP, strconv.Itoa(resources.ArchiverStatusPort)))
	switch ready := kube.PodCondition(pod, corev1.PodReady); {
	case err == nil:
		w.Progress = &p
	// Report the error only for a ready pod, because an unready one may not be listening yet.
	case ready != nil && ready.Status == corev1.ConditionTrue:
		w.PodProblem = &backup.WaitReason{Reason: v1alpha1.ReasonArchiverNoResponse, Message: fmt.Sprintf(
			"Cannot get the archiver's progress from pod %s; the operator must be able to reach its port %d: %v",
			pod.Name, resources.ArchiverStatusPort, err)}
	}
	return nil
}

// findArchiverPod returns the newest archiver pod that writes to the schedule's current archive location, or
// nil if there is none.
func (r *Reconciler) findArchiverPod(ctx context.Context, s *v1alpha1.MetaStoreBackupSchedule) (newest *corev1.Pod, err error) {
	list := &corev1.PodList{}
	if err := r.Client.List(ctx, list, client.InNamespace(s.Namespace),
		client.MatchingLabels(resources.ArchiverLabels(s.Name))); err != nil {
		return nil, fmt.Errorf("list pods: %w", err)
	}
	for i := range list.Items {
		p := &list.Items[i]
		ended := p.DeletionTimestamp != nil || p.Status.Phase == corev1.PodFailed || p.Status.Phase == corev1.PodSucceeded
		if ended || p.Annotations[resources.AnnotationArchiveURL] != resources.ArchiveURL(s) {
			continue
		}
		if newest == nil || newest.CreationTimestamp.Before(&p.CreationTimestamp) {
			newest = p
		}
	}
	return newest, nil
}

// explainPodCreateFailure returns why the API server rejects a Deployment's pod, or nil if it does not.
func explainPodCreateFailure(d *appsv1.Deployment) *backup.WaitReason {
	for _, c := range d.Status.Conditions {
		if c.Type == appsv1.DeploymentReplicaFailure && c.Status == corev1.ConditionTrue {
			return &backup.WaitReason{
				Reason:  v1alpha1.ReasonBackupPodForbidden,
				Message: fmt.Sprintf("The pod of Deployment %s could not be created: %s", d.Name, c.Message),
			}
		}
	}
	return nil
}

func queryArchiverProgress(ctx context.Context, address string) (backup.ArchiverProgress, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/status", nil)
	if err != nil {
		return backup.ArchiverProgress{}, err
	}
	response, err := archiverHTTPClient.Do(request)
	if err != nil {
		return backup.ArchiverProgress{}, err
	}
	defer func() { _ = response.Body.Close() }() // an error from closing the response body does not matter
	if response.StatusCode != http.StatusOK {
		return backup.ArchiverProgress{}, fmt.Errorf("unexpected HTTP status %d", response.StatusCode)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxArchiverResponseBytes))
	if err != nil {
		return backup.ArchiverProgress{}, fmt.Errorf("read the response: %w", err)
	}
	return backup.ParseArchiverProgress(body)
}
