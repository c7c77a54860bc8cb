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
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// updateStatus computes the status, and writes it if it has changed.
func (r *Reconciler) updateStatus(ctx context.Context, o *observedKeyspace, d keyspace.Decision, actErr error) error {
	if kube.IsStaleReadError(actErr) {
		return nil // the observation was stale, so leave the status to the next reconcile
	}
	updated := o.keyspaceObject.DeepCopy()
	s := &updated.Status
	s.ObservedGeneration = o.keyspaceObject.Generation
	stillExists := o.plannerState.ObservedKeyspace != nil && d.Action != keyspace.DeleteKeyspace
	justCreated := d.Action == keyspace.CreateKeyspace && actErr == nil
	exists := stillExists || justCreated
	// Setting status.keyspace declares that this object owns the keyspace's data. Leave it unset while the
	// keyspace may contain data from before its initial restore (spec.bootstrap).
	if exists && !o.plannerState.HasUnexpectedData() && !o.plannerState.IsEmptinessUnknown() {
		s.Keyspace = o.plannerState.Name
		s.SecretName = o.secretNameForStatus()
	}
	if p := o.plannerState.ObservedKeyspace; p != nil && o.desiredCredentials.Endpoint != "" {
		if o.plannerState.RestorePendingReason == nil {
			s.Endpoints = o.clientURLs()
		}
		s.SizeBytes = sizeBytesForStatus(s.SizeBytes, p)
		s.QuotaBytes = max(0, p.QuotaBytes)
	}
	s.Replica = o.replica.Status()
	o.replica.SetCondition(&s.Conditions, o.now)
	o.quotaPressure.SetCondition(&s.Conditions, o.keyspaceObject, o.now)
	o.setConditions(s, d, actErr)
	setMetrics(updated, o.cluster)
	changed := !equality.Semantic.DeepEqual(o.keyspaceObject.Status, *s)
	if p := o.plannerState.ObservedKeyspace; p != nil && p.Revision != s.Revision {
		if changed || !o.now.Before(lastStatusUpdateTime(o.keyspaceObject).Add(minStatusRevisionUpdateInterval)) {
			s.Revision = p.Revision
			changed = true
		}
	}
	if !changed {
		return nil
	}
	if err := r.Client.Status().Patch(ctx, updated, client.MergeFrom(o.keyspaceObject),
		client.FieldOwner(resources.FieldManager)); err != nil {
		return client.IgnoreNotFound(err)
	}
	if p := o.plannerState.ObservedKeyspace; p != nil && p.Revision > 1 && !o.plannerState.PreviouslyCreated &&
		s.Keyspace != "" && o.plannerState.RestorePendingReason == nil {
		r.EventRecorder.Eventf(o.keyspaceObject, nil, corev1.EventTypeWarning, "DataFound", "Continue",
			"Adopted the existing keyspace %s and its data; if the data is not yours, "+
				"delete this object with deletionPolicy Delete and recreate it", o.plannerState.Name)
	}
	quota.EmitWarning(r.EventRecorder, o.keyspaceObject, o.keyspaceObject.Status.Conditions, s.Conditions)
	before := meta.FindStatusCondition(o.keyspaceObject.Status.Conditions, v1alpha1.ConditionStalled)
	after := meta.FindStatusCondition(s.Conditions, v1alpha1.ConditionStalled)
	if kube.HasNewReason(before, after) {
		r.EventRecorder.Eventf(o.keyspaceObject, nil, corev1.EventTypeWarning, after.Reason, "Stalled", "%s", after.Message)
	}
	return nil
}

// secretNameForStatus returns status.secretName: the name of the Secret with the keyspace's client
// credentials, or "" if there is none.
func (o *observedKeyspace) secretNameForStatus() string {
	switch w := &o.plannerState; {
	// If another object has the Secret's name, clear status.secretName. A keyspace with spec.bootstrap keeps
	// the field, because it also shows that the initial restore has completed.
	case w.SecretNameConflict && o.keyspaceObject.Spec.Bootstrap == nil:
		return ""
	case w.SecretNameConflict, w.RestorePendingReason != nil, w.Deleting && !completed.IsKeyspaceBootstrapped(o.keyspaceObject):
		return o.keyspaceObject.Status.SecretName
	}
	return o.plannerState.SecretName
}

// minStatusRevisionUpdateInterval is the minimum time between status updates that change only status.revision. It is
// slightly shorter than the periodic reconcile interval, so that each periodic reconcile can update the
// revision.
const minStatusRevisionUpdateInterval = 5*time.Minute - 10*time.Second

// lastStatusUpdateTime returns when the operator last changed the status, according to managedFields.
func lastStatusUpdateTime(k *v1alpha1.MetaStoreKeyspace) time.Time {
	var last time.Time
	for _, m := range k.ManagedFields {
		if m.Manager == resources.FieldManager && m.Subresource == "status" && m.Time != nil && m.Time.After(last) {
			last = m.Time.Time
		}
	}
	return last
}

// sizeBytesForStatus returns the keyspace size to write to the status. It keeps the previously reported size
// until the actual size differs by 1% of the quota and by at least 1 MiB. Thousands of keyspaces change size
// constantly, and each status update is a write to the API server.
func sizeBytesForStatus(reported int64, p *member.Keyspace) int64 {
	const minChangeBytes = 1 << 20
	if reported != 0 && max(reported-p.SizeBytes, p.SizeBytes-reported) < max(minChangeBytes, p.QuotaBytes/100) {
		return reported
	}
	return p.SizeBytes
}

// clientURLs returns the keyspace's URLs for status.endpoints. A URL under one of spec.keyspaces.domains is
// not listed until all members are configured with that domain, because an unconfigured member would serve
// its clients from the default keyspace.
func (o *observedKeyspace) clientURLs() []string {
	out := []string{o.desiredCredentials.Endpoint}
	c := o.cluster
	upToDate := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionUpToDate)
	known := upToDate != nil && upToDate.Status == metav1.ConditionTrue && upToDate.ObservedGeneration == c.Generation
	for _, domain := range c.Spec.Keyspaces.Domains {
		url := endpointURL(o.plannerState.Name+"."+domain, strings.HasPrefix(o.desiredCredentials.Endpoint, "https:"))
		if known || slices.Contains(o.keyspaceObject.Status.Endpoints, url) {
			out = append(out, url)
		}
	}
	return out
}

// setConditions sets the keyspace's status conditions. Following the kstatus conventions that GitOps tools
// read, Reconciling and Stalled are present only while true, and never both.
func (o *observedKeyspace) setConditions(s *v1alpha1.MetaStoreKeyspaceStatus, d keyspace.Decision, actErr error) {
	set := func(conditionType string, c metav1.Condition) {
		kube.SetCondition(&s.Conditions, o.keyspaceObject, o.now, conditionType, c)
	}
	reason := d.Reason
	message := d.Message
	stalled := d.Stalled
	if actErr != nil {
		reason = v1alpha1.ReasonActionFailed
		message = fmt.Sprintf("%s; this step failed: %v", d.Message, actErr)
		stalled = apierrors.IsInvalid(actErr) || apierrors.IsForbidden(actErr)
	}
	if c, known := o.isolatedCondition(); known {
		set(v1alpha1.ConditionIsolated, c)
	}
	if d.KeyspaceReady {
		set(v1alpha1.ConditionReady, kube.TrueCondition(reason, message))
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionReconciling)
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.ConditionStalled)
		return
	}
	set(v1alpha1.ConditionReady, kube.FalseCondition(reason, message))
	present, absent := v1alpha1.ConditionReconciling, v1alpha1.ConditionStalled
	if stalled {
		present, absent = absent, present
	}
	set(present, kube.TrueCondition(reason, message))
	meta.RemoveStatusCondition(&s.Conditions, absent)
}

// isolatedCondition computes the Isolated condition, which says whether only clients with the keyspace's own
// certificate can access or affect it. known is false if the keyspace does not exist or could not be read.
func (o *observedKeyspace) isolatedCondition() (c metav1.Condition, known bool) {
	if o.plannerState.ObservedKeyspace == nil || o.desiredCredentials.Endpoint == "" {
		return c, false
	}
	status := &o.cluster.Status
	clusterKey := kube.ClusterKeyForKeyspace(o.keyspaceObject)
	tls := o.cluster.Spec.TLS
	certificates := o.clusterConn.ClientTLSMode == v1alpha1.TLSRequired && tls != nil && tls.Client != nil &&
		tls.Client.ClientCertificates == v1alpha1.ClientCertificatesRequired
	authEnabled := status.Auth != nil && status.Auth.Enabled
	defaultOpen := !certificates && !authEnabled
	hasAdminCA := status.TLS != nil && status.TLS.Administrators
	peerTLSRequired := status.TLS != nil && status.TLS.Modes.Peer == v1alpha1.TLSRequired
	switch {
	case o.clusterConn.ClientTLSMode == v1alpha1.TLSDisabled:
		return kube.FalseCondition(v1alpha1.ReasonKeyspaceNoTLS,
			fmt.Sprintf("Anyone who can reach the members can use the keyspace, because MetaStoreCluster %s "+
				"has no client TLS; its owner can set spec.tls.client", clusterKey)), true
	case len(o.plannerState.ObservedKeyspace.Settings.ClientCA) == 0:
		return kube.FalseCondition(v1alpha1.ReasonKeyspaceOpenDuringChange,
			fmt.Sprintf("Anyone who can reach the members can use the keyspace until "+
				"spec.tls.client.mode of MetaStoreCluster %s is Required", clusterKey)), true
	case defaultOpen && !hasAdminCA:
		return kube.FalseCondition(v1alpha1.ReasonKeyspaceAdministrationOpen,
			fmt.Sprintf("Anyone who can reach the members can administer all keyspaces of "+
				"MetaStoreCluster %s; its owner can set spec.auth", clusterKey)), true
	case defaultOpen:
		return kube.FalseCondition(v1alpha1.ReasonKeyspaceDefaultOpen,
			fmt.Sprintf("Anyone who can reach the members of MetaStoreCluster %s can remove them or "+
				"exhaust their quota through the default keyspace; its owner can set spec.auth, or set spec.tls.client.mode and "+
				"clientCertificates to Required", clusterKey)), true
	case !peerTLSRequired && !meta.IsStatusConditionTrue(status.Conditions, v1alpha1.ConditionNetworkPolicyReady):
		return kube.FalseCondition(v1alpha1.ReasonKeyspacePeersOpen,
			fmt.Sprintf("Anyone who can reach port %d can impersonate a member of MetaStoreCluster %s; "+
				"its owner can set spec.tls.peer or spec.networkPolicy", resources.PeerPort, clusterKey)), true
	}
	return kube.TrueCondition(v1alpha1.ReasonKeyspaceClientCertificates,
		fmt.Sprintf("Only clients with a certificate from Secret %s can connect", o.plannerState.SecretName)), true
}
