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
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	"metastore.io/metastore/operator/plan/keyspace"
	"metastore.io/metastore/operator/resources"
)

// observedKeyspace holds a MetaStoreKeyspace and everything that it depends on, as read at the start of a
// reconcile.
type observation struct {
	now    time.Time
	object *v1alpha1.MetaStoreKeyspace
	// cluster is nil if the cluster does not exist or is not watched.
	cluster *v1alpha1.MetaStoreCluster
	// clusterConn is the connection to the cluster's members. It is empty if the cluster is unavailable.
	conn connection
	// secret is nil if the Secret does not exist. desiredCredentials is its desired content.
	secret      *corev1.Secret
	credentials keyspace.Credentials
	state       keyspace.State
}

func (r *Reconciler) observe(ctx context.Context, k *v1alpha1.MetaStoreKeyspace) (*observation, error) {
	o := &observation{now: r.Now(), object: k}
	o.state = keyspace.State{
		Name: resources.KeyspaceName(k.Namespace, k.Name), SecretName: resources.KeyspaceSecretName(k),
		DeleteData: k.Spec.DeletionPolicy == v1alpha1.KeyspaceDelete || wantsFinalBackup(k), HasFinalizer: hasFinalizer(k), Deleting: k.DeletionTimestamp != nil,
		Created: k.Status.Keyspace != "", FinalBackupRequired: wantsFinalBackup(k) && k.Status.Keyspace != "" && cluster.IsBootstrapped(k),
	}
	for _, observer := range []func(context.Context, *observation) error{r.observeBootstrap, r.observeCluster, r.observeAdmission, r.observeKeyspace, observeLimits, r.observeSecret, r.observeSecretFinalizer, r.observeFinalBackup} {
		if err := observer(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// recordClusterRejection records why the cluster does not serve the object, unless a reason is already
// recorded. needsUser is true if only the user can resolve it.
func (o *observation) reject(needsUser bool, reason, format string, args ...any) {
	if o.state.Rejected == nil {
		o.state.Rejected = &keyspace.Blocker{Reason: reason, Message: fmt.Sprintf(format, args...), NeedsUser: needsUser}
	}
}

// recordClusterUnreachable records why the members cannot be queried, unless a reason is already recorded.
func (o *observation) setUnreachable(reason, format string, args ...any) {
	if o.state.Unreachable == nil {
		o.state.Unreachable = &keyspace.Blocker{Reason: reason, Message: fmt.Sprintf(format, args...)}
	}
}

// observeCluster reads the cluster, and determines whether its members can be queried.
func (r *Reconciler) observeCluster(ctx context.Context, o *observation) error {
	key := cluster.KeyOf(o.object)
	if r.Namespace != "" && key.Namespace != r.Namespace {
		o.reject(true, "ClusterNotWatched", "The operator watches only namespace %s, so it does not manage MetaStoreCluster %s", r.Namespace, key)
		o.setUnreachable("ClusterNotWatched", "The operator does not manage MetaStoreCluster %s", key)
		return nil
	}
	for _, reader := range []client.Reader{r.Client, r.Live} { // the cache may not have a new cluster yet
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
		o.state.ClusterGone = true
		o.reject(true, "ClusterMissing", "MetaStoreCluster %s does not exist; create it, or recreate this object with another spec.clusterRef", key)
		o.setUnreachable("ClusterMissing", "MetaStoreCluster %s does not exist", key)
		return nil
	}
	c := o.cluster
	available := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAvailable)
	o.state.ClusterDeleting = c.DeletionTimestamp != nil
	switch {
	case o.state.ClusterDeleting && !(o.state.Deleting && wantsFinalBackup(o.object)): // the cluster waits for final keyspace backups before it takes its own
		o.setUnreachable("ClusterDeleting", "MetaStoreCluster %s is being deleted", key)
	case isRestoring(c): // writes to a partially restored cluster may be lost, or prevent a rollback
		o.setUnreachable("ClusterRestoring", "MetaStoreCluster %s is being restored", key)
	case available == nil:
		o.setUnreachable("ClusterUnavailable", "MetaStoreCluster %s has not reported a status yet", key)
	case available.Status != metav1.ConditionTrue:
		o.setUnreachable("ClusterUnavailable", "MetaStoreCluster %s is not available: %s", key, available.Message)
	}
	return nil
}

func isRestoring(c *v1alpha1.MetaStoreCluster) bool {
	return c.Status.Operation != nil && c.Status.Operation.Type == v1alpha1.OperationRestore
}

// observeClusterAcceptance determines whether the cluster accepts this object. An object that was served
// before may always delete its data.
func (r *Reconciler) observeAdmission(ctx context.Context, o *observation) error {
	c, key := o.cluster, cluster.KeyOf(o.object)
	if c == nil || o.state.Deleting && o.state.Created {
		return nil
	}
	if c.Spec.Keyspaces == nil {
		o.reject(true, "KeyspacesDisabled", "Keyspaces are not enabled in MetaStoreCluster %s; set its spec.keyspaces", key)
		return nil
	}
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: o.object.Namespace}}
	if resources.SelectsNamespacesByLabel(c) {
		err := r.Live.Get(ctx, client.ObjectKey{Name: o.object.Namespace}, namespace)
		if apierrors.IsForbidden(err) {
			o.reject(true, "NamespaceUnreadable", "The operator is not permitted to read the labels of namespace %s, which "+
				"MetaStoreCluster %s uses to select allowed namespaces: %v", o.object.Namespace, key, err)
			return nil
		}
		if err != nil {
			return fmt.Errorf("get namespace %s: %w", o.object.Namespace, err)
		}
	}
	if !resources.AllowsNamespace(c, namespace) {
		o.reject(true, "NamespaceNotAllowed", "MetaStoreCluster %s does not allow namespace %s; its owner can change that in spec.keyspaces.allowedNamespaces", key, namespace.Name)
		return nil
	}
	o.state.Unroutable = o.routingBlocker()
	return nil
}

// dnsRoutingBlocker returns why the keyspace's DNS name may not route to its cluster, or nil if it does. The
// cluster's condition may be False briefly while other keyspaces get their names, which does not affect an
// existing keyspace.
func (o *observation) routingBlocker() *keyspace.Blocker {
	c, key := o.cluster, cluster.KeyOf(o.object)
	ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	switch {
	case ready == nil || !o.state.Created && ready.ObservedGeneration != c.Generation:
		return &keyspace.Blocker{Reason: "ClusterNotReady", Message: fmt.Sprintf("Waiting for the members of MetaStoreCluster %s to "+
			"be configured with the keyspace domains", key)}
	case ready.Status == metav1.ConditionTrue, o.state.Created && o.now.Before(ready.LastTransitionTime.Add(time.Minute)):
		return nil
	}
	return &keyspace.Blocker{Reason: ready.Reason, Message: fmt.Sprintf("MetaStoreCluster %s cannot route clients to its keyspaces: %s", key, ready.Message)}
}

// observeKeyspace queries the members for the keyspace's current state.
func (r *Reconciler) observeKeyspace(ctx context.Context, o *observation) error {
	w := &o.state
	w.NeverServed = w.Rejected != nil && !w.Created
	if w.Unreachable != nil || w.NeverServed || w.Rejected != nil && !w.Deleting || w.Deleting && !w.HasFinalizer {
		return nil
	}
	key := cluster.KeyOf(o.object)
	var err error
	if o.conn, err = r.connect(ctx, o.cluster); err != nil {
		return fmt.Errorf("connect to MetaStoreCluster %s: %w", key, err)
	}
	if o.lacksCertificates() {
		o.reject(false, "MembersChanging", "Waiting for all members of MetaStoreCluster %s to have certificates", key)
	}
	if err := o.conn.lastErr; err != nil {
		o.setUnreachable("MembersUnreachable", "The members of MetaStoreCluster %s are unreachable: %v", key, err)
		return nil
	}
	present, err := o.conn.client.Keyspace(ctx, o.conn.Endpoints, o.state.Name)
	switch {
	case err == nil:
		o.state.Current = &present
	case errors.Is(err, member.ErrKeyspaceDeleted):
		return r.observeSoftDeleted(ctx, o)
	case errors.Is(err, member.ErrKeyspaceNotFound):
	case errors.Is(err, member.ErrKeyspacesUnsupported):
		o.state.ClusterGone = true
		o.reject(true, "VersionTooOld", "The version of MetaStoreCluster %s does not support keyspaces; upgrade it", key)
	default:
		r.markUnreachable(o.cluster, o.conn, err)
		o.setUnreachable("MembersUnreachable", "The members of MetaStoreCluster %s are unreachable: %v", key, err)
	}
	return nil
}

// membersLackCertificates reports whether client TLS is configured but not yet in effect on all members. The
// keyspace is then left unchanged. Otherwise, losing the cluster's Secret would open its keyspaces to
// everyone.
func (o *observation) lacksCertificates() bool {
	if o.conn.ClientTLS != v1alpha1.TLSDisabled {
		return len(o.conn.CABundle) == 0
	}
	tls := o.cluster.Spec.TLS
	return tls != nil && tls.Client != nil && tls.Client.Mode != v1alpha1.TLSDisabled
}

// observeSecret compares the Secret with its desired content.
func (r *Reconciler) observeSecret(ctx context.Context, o *observation) (err error) {
	w := &o.state
	if w.Unreachable != nil || w.Rejected != nil || w.Deleting {
		return nil
	}
	if o.secret, err = kube.Fetch(ctx, r.Live, o.object, w.SecretName, &corev1.Secret{}); err != nil {
		return err
	}
	var data map[string][]byte
	if o.secret != nil {
		if !o.observeOwnership() {
			return nil
		}
		data = o.secret.Data
	}
	var trusted []byte
	if w.Current != nil {
		trusted = w.Current.Settings.ClientCA
	}
	secure := o.conn.ClientTLS != v1alpha1.TLSDisabled
	endpoint := endpoint(resources.KeyspaceHost(o.cluster, w.Name), secure)
	if o.credentials, err = keyspace.ReadCredentials(data).Renewed(w.Name, endpoint, o.conn.CABundle, trusted, r.Certificates, o.now); err != nil {
		return err
	}
	w.SecretDiffers = o.secret == nil || !metav1.IsControlledBy(o.secret, o.object) || !o.credentials.StoredIn(data)
	if w.SecretDiffers && r.secretWrites.exceeded(o.object.UID, o.now) {
		o.reject(true, "SecretContested", "Another client keeps reverting the operator's changes to Secret %s; find and stop it", w.SecretName)
	}
	if o.requiresClientCert() {
		w.Desired.ClientCA, w.BundleTooLarge = o.credentials.ClientCA(trusted)
	}
	return nil
}

// requiresClientCert reports whether the keyspace should accept only clients with a certificate from its CA.
//
// While the members accept both TLS and plaintext, an open keyspace stays open. This lets clients migrate one
// at a time when TLS is enabled on a cluster.
func (o *observation) requiresClientCert() bool {
	switch o.conn.ClientTLS {
	case v1alpha1.TLSRequired:
		return true
	case v1alpha1.TLSPermissive:
		return o.state.Current == nil || len(o.state.Current.Settings.ClientCA) > 0
	}
	return false
}

func endpoint(host string, secure bool) string {
	scheme := "http"
	if secure {
		scheme = "https"
	}
	return fmt.Sprintf("%s://%s:%d", scheme, host, resources.ClientPort)
}
