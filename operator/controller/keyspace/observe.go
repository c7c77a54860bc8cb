package keyspace

import (
	"context"
	"errors"
	"fmt"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/controller/replica"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// observedKeyspace holds a MetaStoreKeyspace and everything that it depends on, as read at the start of a
// reconcile.
type observedKeyspace struct {
	now            time.Time
	keyspaceObject *v1alpha1.MetaStoreKeyspace
	// cluster is the cluster that hosts the keyspace. It is nil if the cluster does not exist or is in a
	// namespace that the operator does not watch.
	cluster *v1alpha1.MetaStoreCluster
	// clusterConn is the connection to the cluster's members. It is empty if the cluster is unavailable.
	clusterConn cachedConnection
	// credentialsSecret is the Secret with the keyspace's client credentials, or nil if it does not exist.
	credentialsSecret *corev1.Secret
	// desiredCredentials holds the endpoint and the certificates that the keyspace's Secret should contain.
	desiredCredentials keyspace.Credentials
	plannerState       keyspace.State
	replica            replica.Store
	quotaPressure      quota.Pressure
}

func (r *Reconciler) observe(ctx context.Context, k *v1alpha1.MetaStoreKeyspace) (*observedKeyspace, error) {
	o := &observedKeyspace{now: r.Now(), keyspaceObject: k}
	o.plannerState = keyspace.State{
		Name: resources.KeyspaceName(k.Namespace, k.Name), SecretName: resources.KeyspaceSecretName(k),
		DeleteDataOnDeletion: k.Spec.DeletionPolicy == v1alpha1.KeyspaceDelete || wantsFinalBackup(k),
		HasFinalizer:         hasFinalizer(k), Deleting: k.DeletionTimestamp != nil,
		PreviouslyCreated:   k.Status.Keyspace != "",
		FinalBackupRequired: wantsFinalBackup(k) && k.Status.Keyspace != "" && completed.IsKeyspaceBootstrapped(k),
	}
	for _, observer := range []func(context.Context, *observedKeyspace) error{
		r.observeBootstrapRestore, r.observeCluster, r.checkClusterAllowsKeyspace, r.observeKeyspace,
		r.observeQuotaPressure, computeKeyspaceLimits, r.observeSecret, r.observeSecretFinalizer, r.observeFinalBackup,
	} {
		if err := observer(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// recordCannotServeReason records why the cluster does not serve this MetaStoreKeyspace, unless a reason is
// already recorded. needsUser is true if only the user can fix the cause.
func (o *observedKeyspace) recordCannotServeReason(needsUser bool, reason, format string, args ...any) {
	if o.plannerState.ClusterRejectionReason == nil {
		o.plannerState.ClusterRejectionReason = &keyspace.WaitReason{
			Reason: reason, Message: fmt.Sprintf(format, args...), NeedsUserAction: needsUser,
		}
	}
}

// recordClusterUnreachable records why the members cannot be queried, unless a reason is already recorded.
func (o *observedKeyspace) recordClusterUnreachable(reason, format string, args ...any) {
	if o.plannerState.ClusterUnreachableReason == nil {
		o.plannerState.ClusterUnreachableReason = &keyspace.WaitReason{Reason: reason, Message: fmt.Sprintf(format, args...)}
	}
}

// observeCluster reads the cluster, and determines whether its members can be queried.
func (r *Reconciler) observeCluster(ctx context.Context, o *observedKeyspace) error {
	key := kube.ClusterKeyForKeyspace(o.keyspaceObject)
	if r.WatchNamespace != "" && key.Namespace != r.WatchNamespace {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceClusterNotWatched,
			"The operator watches only namespace %s, so it does not manage MetaStoreCluster %s", r.WatchNamespace, key)
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceClusterNotWatched, "The operator does not manage MetaStoreCluster %s", key)
		return nil
	}
	// Fall back to the API server, because the cache may not have a new cluster yet.
	for _, reader := range []client.Reader{r.Client, r.APIReader} {
		c := &v1alpha1.MetaStoreCluster{}
		err := reader.Get(ctx, key, c)
		if err == nil {
			o.cluster = c
			break
		}
		if !apierrors.IsNotFound(err) {
			return fmt.Errorf("get MetaStoreCluster %s: %w", key, err)
		}
	}
	if o.cluster == nil {
		o.plannerState.ClusterGone = true
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceClusterMissing,
			"MetaStoreCluster %s does not exist; create it, or recreate this object with another spec.clusterRef", key)
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceClusterMissing, "MetaStoreCluster %s does not exist", key)
		return nil
	}
	c := o.cluster
	available := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAvailable)
	o.plannerState.ClusterDeleting = c.DeletionTimestamp != nil
	o.plannerState.ClusterIsStandby = isStandby(c)
	switch {
	// A terminating cluster keeps serving a keyspace that must be backed up before deletion, because the
	// cluster's finalizer waits for that backup.
	case o.plannerState.ClusterDeleting && !(o.plannerState.Deleting && wantsFinalBackup(o.keyspaceObject)):
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceClusterDeleting, "MetaStoreCluster %s is being deleted", key)
	// Do not write to a cluster during its restore: the writes could be lost, or could prevent the restore
	// from being rolled back.
	case isClusterRestoring(c):
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceClusterRestoring, "MetaStoreCluster %s is being restored", key)
	case available == nil:
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceClusterUnavailable, "MetaStoreCluster %s has not reported a status yet", key)
	case available.Status != metav1.ConditionTrue:
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceClusterUnavailable,
			"MetaStoreCluster %s is not available: %s", key, available.Message)
	}
	return nil
}

func isClusterRestoring(c *v1alpha1.MetaStoreCluster) bool {
	return c.Status.Operation != nil && c.Status.Operation.Type == v1alpha1.OperationRestore
}

// checkClusterAllowsKeyspace determines whether the cluster has keyspaces enabled and allows this
// MetaStoreKeyspace's namespace. The check is skipped when an already created keyspace is being deleted, so
// that its data can always be removed.
func (r *Reconciler) checkClusterAllowsKeyspace(ctx context.Context, o *observedKeyspace) error {
	c := o.cluster
	key := kube.ClusterKeyForKeyspace(o.keyspaceObject)
	deletingExisting := o.plannerState.Deleting && o.plannerState.PreviouslyCreated
	if c == nil || deletingExisting {
		return nil
	}
	if c.Spec.Keyspaces == nil {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspacesDisabled,
			"Keyspaces are not enabled in MetaStoreCluster %s; set its spec.keyspaces", key)
		return nil
	}
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: o.keyspaceObject.Namespace}}
	if resources.SelectsNamespacesByLabel(c) {
		err := r.APIReader.Get(ctx, client.ObjectKey{Name: o.keyspaceObject.Namespace}, namespace)
		if apierrors.IsForbidden(err) {
			o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceNamespaceUnreadable,
				"The operator is not permitted to read the labels of namespace %s, which "+
					"MetaStoreCluster %s uses to select allowed namespaces: %v", o.keyspaceObject.Namespace, key, err)
			return nil
		}
		if err != nil {
			return fmt.Errorf("get namespace %s: %w", o.keyspaceObject.Namespace, err)
		}
	}
	if !resources.AllowsNamespace(c, namespace) {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceNamespaceNotAllowed,
			"MetaStoreCluster %s does not allow namespace %s; its owner can change that in spec.keyspaces.allowedNamespaces",
			key, namespace.Name)
		return nil
	}
	o.plannerState.DNSNotReadyReason = o.checkDNSRouting()
	return nil
}

// checkDNSRouting returns the reason why the keyspace's DNS name may not resolve to its cluster, or nil if
// there is none. For an existing keyspace, it ignores the first minute of KeyspacesReady=False on the
// cluster, because that condition is briefly False whenever a keyspace is added.
func (o *observedKeyspace) checkDNSRouting() *keyspace.WaitReason {
	c := o.cluster
	key := kube.ClusterKeyForKeyspace(o.keyspaceObject)
	ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	staleForNewKeyspace := ready != nil && !o.plannerState.PreviouslyCreated && ready.ObservedGeneration != c.Generation
	switch {
	case ready == nil || staleForNewKeyspace:
		return &keyspace.WaitReason{Reason: v1alpha1.ReasonKeyspaceClusterNotReady,
			Message: fmt.Sprintf("Waiting for the members of MetaStoreCluster %s to "+
				"be configured with the keyspace domains", key)}
	case ready.Status == metav1.ConditionTrue, o.plannerState.PreviouslyCreated && o.now.Before(ready.LastTransitionTime.Add(time.Minute)):
		return nil
	}
	return &keyspace.WaitReason{
		Reason: ready.Reason, Message: fmt.Sprintf("MetaStoreCluster %s cannot route clients to its keyspaces: %s", key, ready.Message),
	}
}

// observeKeyspace queries the members for the keyspace's current state.
func (r *Reconciler) observeKeyspace(ctx context.Context, o *observedKeyspace) error {
	w := &o.plannerState
	w.NeverServedByCluster = w.ClusterRejectionReason != nil && !w.PreviouslyCreated
	rejected := w.ClusterRejectionReason != nil && !w.Deleting
	finalized := w.Deleting && !w.HasFinalizer
	if w.ClusterUnreachableReason != nil || w.NeverServedByCluster || rejected || finalized {
		return nil
	}
	key := kube.ClusterKeyForKeyspace(o.keyspaceObject)
	var err error
	if o.clusterConn, err = r.connectToCluster(ctx, o.cluster); err != nil {
		return fmt.Errorf("connect to MetaStoreCluster %s: %w", key, err)
	}
	if o.membersLackCertificates() {
		o.recordCannotServeReason(false, v1alpha1.ReasonKeyspaceMembersChanging,
			"Waiting for all members of MetaStoreCluster %s to have certificates", key)
	}
	if err := o.clusterConn.unreachableErr; err != nil {
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceMembersUnreachable,
			"The members of MetaStoreCluster %s are unreachable: %v", key, err)
		return nil
	}
	present, err := o.clusterConn.keyspaceClient.GetKeyspace(ctx, o.clusterConn.Endpoints, o.plannerState.Name)
	switch {
	case err == nil:
		o.plannerState.ObservedKeyspace = &present
	case errors.Is(err, member.ErrKeyspaceDeleted):
		return r.observeSoftDeletedKeyspace(ctx, o)
	case errors.Is(err, member.ErrKeyspaceNotFound):
	case errors.Is(err, member.ErrKeyspacesUnsupported):
		o.plannerState.ClusterGone = true
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceVersionTooOld,
			"The version of MetaStoreCluster %s does not support keyspaces; upgrade it", key)
	default:
		r.markClusterUnreachable(o.cluster, o.clusterConn, err)
		o.recordClusterUnreachable(v1alpha1.ReasonKeyspaceMembersUnreachable,
			"The members of MetaStoreCluster %s are unreachable: %v", key, err)
	}
	return nil
}

// observeQuotaPressure finds out what fills the keyspace if it is near its quota, or if the cluster reports a
// restriction, which may be one of this keyspace for the sake of the members' quota.
func (r *Reconciler) observeQuotaPressure(ctx context.Context, o *observedKeyspace) error {
	w := &o.plannerState
	if w.ObservedKeyspace == nil || w.ObservedKeyspace.IsImporting || w.Deleting {
		return nil
	}
	o.quotaPressure = quota.Pressure{UsedBytes: w.ObservedKeyspace.SizeBytes, QuotaBytes: w.ObservedKeyspace.QuotaBytes}
	if o.quotaPressure.IsNear() || hasRestrictedPrefix(o.cluster) {
		w.Usage, _ = r.usageScans.Usage(ctx, o.keyspaceObject.UID, o.now, func() (member.Usage, error) {
			return o.clusterConn.keyspaceClient.Usage(ctx, o.clusterConn.Endpoints, w.Name)
		})
		o.quotaPressure.Usage = w.Usage
	}
	return nil
}

func hasRestrictedPrefix(c *v1alpha1.MetaStoreCluster) bool {
	pressure := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionQuotaPressure)
	return pressure != nil && pressure.Reason == v1alpha1.ReasonPrefixRestricted
}

// membersLackCertificates reports whether client TLS is configured but not yet in effect on all members. The
// keyspace's settings are left unchanged in that state. Otherwise, the loss of the cluster's TLS Secret would
// make the operator remove each keyspace's client CA, and open the keyspaces to everyone.
func (o *observedKeyspace) membersLackCertificates() bool {
	if o.clusterConn.ClientTLSMode != v1alpha1.TLSDisabled {
		return len(o.clusterConn.CABundle) == 0
	}
	tls := o.cluster.Spec.TLS
	return tls != nil && tls.Client != nil && tls.Client.Mode != v1alpha1.TLSDisabled
}

// observeSecret compares the Secret that holds the keyspace's client credentials with its desired content.
func (r *Reconciler) observeSecret(ctx context.Context, o *observedKeyspace) (err error) {
	w := &o.plannerState
	if w.ClusterUnreachableReason != nil || w.ClusterRejectionReason != nil || w.Deleting {
		return nil
	}
	if o.credentialsSecret, err = kube.GetOrNil(ctx, r.APIReader, o.keyspaceObject, w.SecretName, &corev1.Secret{}); err != nil {
		return err
	}
	var data map[string][]byte
	if o.credentialsSecret != nil {
		if !o.checkSecretOwnership() {
			return nil
		}
		data = o.credentialsSecret.Data
	}
	var trusted []byte
	if w.ObservedKeyspace != nil {
		trusted = w.ObservedKeyspace.Settings.ClientCA
	}
	secure := o.clusterConn.ClientTLSMode != v1alpha1.TLSDisabled
	endpoint := endpointURL(resources.KeyspaceHost(o.cluster, w.Name), secure)
	if o.desiredCredentials, err = keyspace.ReadCredentials(data).
		RenewIfNeeded(w.Name, endpoint, o.clusterConn.CABundle, trusted, r.CertificateLifetimes, o.now); err != nil {
		return err
	}
	w.SecretNeedsWrite = o.credentialsSecret == nil || !metav1.IsControlledBy(o.credentialsSecret, o.keyspaceObject) ||
		!o.desiredCredentials.MatchSecretData(data) ||
		resources.InheritedMetadataDiffers(o.credentialsSecret, o.cluster.Spec.InheritedMetadata)
	if w.SecretNeedsWrite && r.secretWriteLimiter.limitReached(o.keyspaceObject.UID, o.now) {
		o.recordCannotServeReason(true, v1alpha1.ReasonKeyspaceSecretContested,
			"Another client keeps reverting the operator's changes to Secret %s; find and stop it", w.SecretName)
	}
	if o.requiresClientCert() {
		w.DesiredSettings.ClientCA, w.CABundleTooLarge = o.desiredCredentials.ClientCABundle(trusted)
	}
	return nil
}

// requiresClientCert reports whether the keyspace should accept only clients with a certificate from the
// keyspace's CA. While the members accept both TLS and plaintext, an existing keyspace does not start to
// require certificates, so that its clients can migrate to TLS one at a time.
func (o *observedKeyspace) requiresClientCert() bool {
	switch o.clusterConn.ClientTLSMode {
	case v1alpha1.TLSRequired:
		return true
	case v1alpha1.TLSPermissive:
		return o.plannerState.ObservedKeyspace == nil || len(o.plannerState.ObservedKeyspace.Settings.ClientCA) > 0
	}
	return false
}

func endpointURL(host string, secure bool) string {
	scheme := "http"
	if secure {
		scheme = "https"
	}
	return fmt.Sprintf("%s://%s:%d", scheme, host, resources.ClientPort)
}
