package keyspace

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// updateStatus computes the status, and writes it if it has changed.
func (r *Reconciler) updateStatus(ctx context.Context, o *observation, d keyspace.Decision, actErr error) error {
	if kube.IsStale(actErr) {
		return nil // the next reconcile retries
	}
	updated := o.object.DeepCopy()
	s := &updated.Status
	s.ObservedGeneration = o.object.Generation
	exists := o.state.Current != nil && d.Action != keyspace.Delete || d.Action == keyspace.Create && actErr == nil
	if exists && !o.state.HasUnexpectedData() && !o.state.ContentsUnknown() { // until the bootstrap is skipped, existing data must not look like this object's
		s.Keyspace = o.state.Name
		s.SecretName = o.secretToReport()
	}
	if p := o.state.Current; p != nil && o.credentials.Endpoint != "" {
		if o.state.PendingRestore == nil {
			s.Endpoints = o.endpoints()
		}
		s.SizeBytes, s.QuotaBytes = sizeToReport(s.SizeBytes, p), max(0, p.QuotaBytes)
	}
	o.setConditions(s, d, actErr)
	setMetrics(updated, o.cluster)
	changed := !equality.Semantic.DeepEqual(o.object.Status, *s)
	if p := o.state.Current; p != nil && p.Revision != s.Revision && (changed || !o.now.Before(lastStatusUpdate(o.object).Add(revisionUpdateInterval))) {
		s.Revision, changed = p.Revision, true
	}
	if !changed {
		return nil
	}
	if err := r.Client.Status().Patch(ctx, updated, client.MergeFrom(o.object), client.FieldOwner(resources.FieldManager)); err != nil {
		return client.IgnoreNotFound(err)
	}
	if p := o.state.Current; p != nil && p.Revision > 1 && !o.state.Created && s.Keyspace != "" && o.state.PendingRestore == nil {
		r.Events.Eventf(o.object, nil, corev1.EventTypeWarning, "DataFound", "Continue",
			"Adopted the existing keyspace %s and its data; if the data is not yours, delete this object with deletionPolicy Delete and recreate it", o.state.Name)
	}
	before, after := meta.FindStatusCondition(o.object.Status.Conditions, v1alpha1.ConditionStalled), meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionStalled)
	if after != nil && (before == nil || before.Reason != after.Reason) {
		r.Events.Eventf(o.object, nil, corev1.EventTypeWarning, after.Reason, "Stalled", "%s", after.Message)
	}
	return nil
}

// secretNameForStatus returns the name of the clients' Secret for the status, or "" if they have none.
func (o *observation) secretToReport() string {
	switch w := &o.state; {
	case w.SecretTaken && o.object.Spec.Bootstrap == nil: // with a bootstrap restore, the name also records its completion
		return ""
	case w.SecretTaken, w.PendingRestore != nil, w.Deleting && !cluster.IsBootstrapped(o.object):
		return o.object.Status.SecretName
	}
	return o.state.SecretName
}

// revisionUpdateInterval is how long status.revision stays unchanged if nothing else changes. It is slightly
// shorter than the periodic reconcile interval, so that each periodic reconcile can update it.
const revisionUpdateInterval = 5*time.Minute - 10*time.Second

// lastStatusUpdateTime returns when the operator last changed the status, according to managedFields.
func lastStatusUpdate(k *v1alpha1.MetaStoreKeyspace) time.Time {
	var last time.Time
	for _, m := range k.ManagedFields {
		if m.Manager == resources.FieldManager && m.Subresource == "status" && m.Time != nil && m.Time.After(last) {
			last = m.Time.Time
		}
	}
	return last
}

// sizeBytesForStatus returns the previously reported size until the actual size differs by 1% of the quota,
// or at least 1 MiB. Thousands of keyspaces change constantly, and each update is a write to the API server.
func sizeToReport(reported int64, p *member.Keyspace) int64 {
	const minChangeBytes = 1 << 20
	if reported != 0 && max(reported-p.SizeBytes, p.SizeBytes-reported) < max(minChangeBytes, p.QuotaBytes/100) {
		return reported
	}
	return p.SizeBytes
}

// clientURLs returns the client URLs. An additional domain is not published until all members are configured
// with it, because the others would route its clients to the default keyspace.
func (o *observation) endpoints() []string {
	out := []string{o.credentials.Endpoint}
	c := o.cluster
	upToDate := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionUpToDate)
	known := upToDate != nil && upToDate.Status == metav1.ConditionTrue && upToDate.ObservedGeneration == c.Generation
	for _, domain := range c.Spec.Keyspaces.Domains {
		url := endpoint(o.state.Name+"."+domain, strings.HasPrefix(o.credentials.Endpoint, "https:"))
		if known || slices.Contains(o.object.Status.Endpoints, url) {
			out = append(out, url)
		}
	}
	return out
}

// setConditions follows the kstatus conventions: Reconciling and Stalled are present only while true, and
// never both.
func (o *observation) setConditions(s *v1alpha1.MetaStoreKeyspaceStatus, d keyspace.Decision, actErr error) {
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&s.Conditions, o.object, o.now, conditionType, c)
	}
	reason, message, stalled := d.Reason, d.Message, d.Stalled
	if actErr != nil {
		reason, message = "ActionFailed", fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)
		stalled = apierrors.IsInvalid(actErr) || apierrors.IsForbidden(actErr)
	}
	if c, known := o.isolatedCondition(); known {
		set(v1alpha1.ConditionIsolated, c)
	}
	if d.Ready {
		set(v1alpha1.ConditionReady, kube.True(reason, message))
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionReconciling)
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionStalled)
		return
	}
	set(v1alpha1.ConditionReady, kube.False(reason, message))
	present, absent := v1alpha1.ConditionReconciling, v1alpha1.ConditionStalled
	if stalled {
		present, absent = absent, present
	}
	set(present, kube.True(reason, message))
	meta.RemoveStatusCondition(&s.Conditions, absent)
}

// isolatedCondition computes the Isolated condition. known is false if the keyspace does not exist or could
// not be read.
func (o *observation) isolatedCondition() (c metav1.Condition, known bool) {
	if o.state.Current == nil || o.credentials.Endpoint == "" {
		return c, false
	}
	status, clusterKey := &o.cluster.Status, cluster.KeyOf(o.object)
	tls := o.cluster.Spec.TLS
	certificates := o.conn.ClientTLS == v1alpha1.TLSRequired && tls != nil && tls.Client != nil && tls.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired
	defaultOpen := !certificates && (status.Auth == nil || !status.Auth.Enabled)
	switch {
	case o.conn.ClientTLS == v1alpha1.TLSDisabled:
		return kube.False("NoTLS", fmt.Sprintf("Anyone who can reach the members can use the keyspace, because MetaStoreCluster %s "+
			"has no client TLS; its owner can set spec.tls.client", clusterKey)), true
	case len(o.state.Current.Settings.ClientCA) == 0:
		return kube.False("OpenDuringChange", fmt.Sprintf("Anyone who can reach the members can use the keyspace until "+
			"spec.tls.client.mode of MetaStoreCluster %s is Required", clusterKey)), true
	case defaultOpen && (status.TLS == nil || !status.TLS.Administrators):
		return kube.False("AdministrationOpen", fmt.Sprintf("Anyone who can reach the members can administer all keyspaces of "+
			"MetaStoreCluster %s; its owner can set spec.auth", clusterKey)), true
	case defaultOpen:
		return kube.False("DefaultOpen", fmt.Sprintf("Anyone who can reach the members of MetaStoreCluster %s can remove them or "+
			"exhaust their quota through the default keyspace; its owner can set spec.auth, or set spec.tls.client.mode and "+
			"clientCertificates to Required", clusterKey)), true
	case (status.TLS == nil || status.TLS.Modes.Peer != v1alpha1.TLSRequired) && !meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionNetworkPolicyReady):
		return kube.False("PeersOpen", fmt.Sprintf("Anyone who can reach port %d can impersonate a member of MetaStoreCluster %s; "+
			"its owner can set spec.tls.peer or spec.networkPolicy", resources.PeerPort, clusterKey)), true
	}
	return kube.True("ClientCertificates", fmt.Sprintf("Only clients with a certificate from Secret %s can connect", o.state.SecretName)), true
}
