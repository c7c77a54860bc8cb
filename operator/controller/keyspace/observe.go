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

// observation is a MetaStoreKeyspace, and everything that it depends on, as they are at one time.
type observation struct {
	now    time.Time
	object *v1alpha1.MetaStoreKeyspace
	// cluster is nil if it does not exist, or is not known.
	cluster *v1alpha1.MetaStoreCluster
	// members is how to reach the cluster's members; it is empty while world.Silent is set.
	members connection
	// secret is nil while it does not exist, and access is what it is to have.
	secret *corev1.Secret
	access keyspace.Access
	world  keyspace.World
}

func (r *Reconciler) observe(ctx context.Context, k *v1alpha1.MetaStoreKeyspace) (*observation, error) {
	o := &observation{now: r.Now(), object: k}
	o.world = keyspace.World{
		Name: resources.KeyspaceName(k.Namespace, k.Name), SecretName: resources.KeyspaceSecretName(k),
		DeleteData: k.Spec.DeletionPolicy == v1alpha1.KeyspaceDelete || wantsLastBackup(k), Finalizer: held(k), Deleting: k.DeletionTimestamp != nil,
		Created: k.Status.Keyspace != "", BackupOwed: wantsLastBackup(k) && k.Status.Keyspace != "" && cluster.HasBegun(k),
	}
	for _, look := range []func(context.Context, *observation) error{r.observeBootstrap, r.observeCluster, r.observeAdmission, r.observeKeyspace, observeLimits, r.observeSecret, r.observeHold, r.observeLastBackup} {
		if err := look(ctx, o); err != nil {
			return nil, err
		}
	}
	return o, nil
}

// refuse notes the first reason why the cluster does not serve the object. person says that only a
// person can end this.
func (o *observation) refuse(person bool, reason, format string, args ...any) {
	if o.world.Refused == nil {
		o.world.Refused = &keyspace.Hindrance{Reason: reason, Message: fmt.Sprintf(format, args...), Input: person}
	}
}

// silent notes the first reason why the members cannot be asked.
func (o *observation) silent(reason, format string, args ...any) {
	if o.world.Silent == nil {
		o.world.Silent = &keyspace.Hindrance{Reason: reason, Message: fmt.Sprintf(format, args...)}
	}
}

// observeCluster finds the cluster, and whether its members can be asked.
func (r *Reconciler) observeCluster(ctx context.Context, o *observation) error {
	key := cluster.KeyOf(o.object)
	if r.Namespace != "" && key.Namespace != r.Namespace {
		o.refuse(true, "ClusterNotWatched", "the operator looks after namespace %s only, and not after MetaStoreCluster %s", r.Namespace, key)
		o.silent("ClusterNotWatched", "the operator does not look after MetaStoreCluster %s", key)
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
		o.world.ClusterGone = true
		o.refuse(true, "ClusterMissing", "MetaStoreCluster %s does not exist; make it, or make this object with another spec.clusterRef", key)
		o.silent("ClusterMissing", "MetaStoreCluster %s does not exist", key)
		return nil
	}
	c := o.cluster
	available := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionAvailable)
	o.world.ClusterDeleting = c.DeletionTimestamp != nil
	switch {
	case o.world.ClusterDeleting && !(o.world.Deleting && wantsLastBackup(o.object)): // it waits for those backups, then may take its own
		o.silent("ClusterDeleting", "MetaStoreCluster %s is being deleted", key)
	case restoring(c): // what is written to a half restored cluster may be lost, or keep the restore from being undone
		o.silent("ClusterRestoring", "MetaStoreCluster %s is being restored", key)
	case available == nil:
		o.silent("ClusterUnavailable", "MetaStoreCluster %s has not reported yet", key)
	case available.Status != metav1.ConditionTrue:
		o.silent("ClusterUnavailable", "MetaStoreCluster %s is not available: %s", key, available.Message)
	}
	return nil
}

func restoring(c *v1alpha1.MetaStoreCluster) bool {
	return c.Status.Operation != nil && c.Status.Operation.Type == v1alpha1.OperationRestore
}

// observeAdmission finds out whether the cluster serves this object. An object that was served before
// may delete its data in any case.
func (r *Reconciler) observeAdmission(ctx context.Context, o *observation) error {
	c, key := o.cluster, cluster.KeyOf(o.object)
	if c == nil || o.world.Deleting && o.world.Created {
		return nil
	}
	if c.Spec.Keyspaces == nil {
		o.refuse(true, "KeyspacesDisabled", "MetaStoreCluster %s has no keyspaces; set its spec.keyspaces", key)
		return nil
	}
	namespace := &corev1.Namespace{ObjectMeta: metav1.ObjectMeta{Name: o.object.Namespace}}
	if resources.AdmitsByLabels(c) {
		err := r.Live.Get(ctx, client.ObjectKey{Name: o.object.Namespace}, namespace)
		if apierrors.IsForbidden(err) {
			o.refuse(true, "NamespaceUnreadable", "the operator may not read the labels of namespace %s, by which MetaStoreCluster %s allows it: %v", o.object.Namespace, key, err)
			return nil
		}
		if err != nil {
			return fmt.Errorf("get namespace %s: %w", o.object.Namespace, err)
		}
	}
	if !resources.Admits(c, namespace) {
		o.refuse(true, "NamespaceNotAllowed", "MetaStoreCluster %s does not allow namespace %s; its owner can change that in spec.keyspaces.allowedNamespaces", key, namespace.Name)
		return nil
	}
	o.world.Unnamed = o.unnamed()
	return nil
}

// unnamed is why the name of the keyspace may not lead to its cluster; nil if it does. While others
// get their names, the condition may be False for a moment, which does not matter to a keyspace that
// has one.
func (o *observation) unnamed() *keyspace.Hindrance {
	c, key := o.cluster, cluster.KeyOf(o.object)
	ready := meta.FindStatusCondition(c.Status.Conditions, v1alpha1.ConditionKeyspacesReady)
	switch {
	case ready == nil || !o.world.Created && ready.ObservedGeneration != c.Generation:
		return &keyspace.Hindrance{Reason: "ClusterNotReady", Message: fmt.Sprintf("the members of MetaStoreCluster %s learn the names of keyspaces", key)}
	case ready.Status == metav1.ConditionTrue, o.world.Created && o.now.Before(ready.LastTransitionTime.Add(time.Minute)):
		return nil
	}
	return &keyspace.Hindrance{Reason: ready.Reason, Message: fmt.Sprintf("MetaStoreCluster %s does not lead clients to its keyspaces: %s", key, ready.Message)}
}

// observeKeyspace asks the members what they have.
func (r *Reconciler) observeKeyspace(ctx context.Context, o *observation) error {
	w := &o.world
	w.NeverServed = w.Refused != nil && !w.Created
	if w.Silent != nil || w.NeverServed || w.Refused != nil && !w.Deleting || w.Deleting && !w.Finalizer {
		return nil
	}
	key := cluster.KeyOf(o.object)
	var err error
	if o.members, err = r.connect(ctx, o.cluster); err != nil {
		return fmt.Errorf("connect to MetaStoreCluster %s: %w", key, err)
	}
	if o.lacksCertificates() {
		o.refuse(false, "MembersChanging", "not all members of MetaStoreCluster %s have certificates yet", key)
	}
	if err := o.members.failed; err != nil {
		o.silent("MembersUnreachable", "the members of MetaStoreCluster %s cannot be asked: %v", key, err)
		return nil
	}
	present, err := o.members.members.Keyspace(ctx, o.members.Endpoints, o.world.Name)
	switch {
	case err == nil:
		o.world.Present = &present
	case errors.Is(err, member.ErrKeyspaceDeleted):
		return r.observeDeleted(ctx, o)
	case errors.Is(err, member.ErrNoKeyspace):
	case errors.Is(err, member.ErrNoKeyspaces):
		o.world.ClusterGone = true
		o.refuse(true, "VersionTooOld", "the version of MetaStoreCluster %s has no keyspaces; upgrade it", key)
	default:
		r.failed(o.cluster, o.members, err)
		o.silent("MembersUnreachable", "the members of MetaStoreCluster %s cannot be asked: %v", key, err)
	}
	return nil
}

// lacksCertificates says that members are to have TLS for clients, and not all of them have it. The
// keyspace then stays as it is. Otherwise a lost Secret of the cluster would open its keyspaces to
// everybody.
func (o *observation) lacksCertificates() bool {
	if o.members.ClientTLS != v1alpha1.TLSDisabled {
		return len(o.members.Authorities) == 0
	}
	tls := o.cluster.Spec.TLS
	return tls != nil && tls.Client != nil && tls.Client.Mode != v1alpha1.TLSDisabled
}

// observeSecret compares the Secret with what it is to have.
func (r *Reconciler) observeSecret(ctx context.Context, o *observation) (err error) {
	w := &o.world
	if w.Silent != nil || w.Refused != nil || w.Deleting {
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
	if w.Present != nil {
		trusted = w.Present.Settings.ClientCA
	}
	secure := o.members.ClientTLS != v1alpha1.TLSDisabled
	endpoint := endpoint(resources.KeyspaceHost(o.cluster, w.Name), secure)
	if o.access, err = keyspace.ReadAccess(data).Renewed(w.Name, endpoint, o.members.Authorities, trusted, r.Certificates, o.now); err != nil {
		return err
	}
	w.SecretDiffers = o.secret == nil || !metav1.IsControlledBy(o.secret, o.object) || !o.access.Holds(data)
	if w.SecretDiffers && r.writes.contested(o.object.UID, o.now) {
		o.refuse(true, "SecretContested", "something changes Secret %s as often as the operator writes it; find out what does, and stop it", w.SecretName)
	}
	if o.closes() {
		w.Wanted.ClientCA, w.BundleTooLarge = o.access.ClientCA(trusted)
	}
	return nil
}

// closes says that only clients with a certificate of the keyspace's authority are to be let in.
//
// While the members accept clients with and without TLS, a keyspace that was open stays so. The
// clients of a cluster that gets TLS can then change one after the other.
func (o *observation) closes() bool {
	switch o.members.ClientTLS {
	case v1alpha1.TLSRequired:
		return true
	case v1alpha1.TLSPermissive:
		return o.world.Present == nil || len(o.world.Present.Settings.ClientCA) > 0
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
