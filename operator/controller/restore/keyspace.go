package restore

import (
	"context"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/cluster"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// annotationKeyspaceUID, on a Job, is the MetaStoreKeyspace that it was made for.
const annotationKeyspaceUID = "metastore.io/keyspace-uid"

// restorable are the reasons for which a keyspace is not ready and can be restored all the same.
var restorable = []string{v1alpha1.ReasonAwaitingRestore, v1alpha1.ReasonKeyspaceFull, v1alpha1.ReasonKeyspaceCorrupt}

// observeKeyspace finds the keyspace of mode Keyspace, and the Secret that opens it.
func (r *Reconciler) observeKeyspace(ctx context.Context, o *observation) (err error) {
	s := &o.restore.Spec
	if o.keyspace, err = kube.Fetch(ctx, r.Live, o.restore, s.KeyspaceName, &v1alpha1.MetaStoreKeyspace{}); err != nil || o.keyspace == nil {
		return err
	}
	k := o.keyspace
	f := &restore.Keyspace{Awaits: k.Spec.Bootstrap != nil && k.Spec.Bootstrap.Restore == o.restore.Name, Deleting: k.DeletionTimestamp != nil, Message: "it has not reported yet"}
	o.world.Keyspace, o.world.Confirmed = f, s.ConfirmKeyspaceName != ""
	f.Noted = slices.Contains(cluster.Requests(k), cluster.RestoreRequest(o.restore))
	o.world.CarriedOut = f.Noted || f.Awaits && cluster.HasBegun(k)
	if !f.Awaits { // a new keyspace may begin with the same restore again
		if o.claims, err = r.claimsOf(ctx, cluster.KeyOf(k)); err != nil {
			return err
		}
		o.world.CarriedOut = o.world.CarriedOut || cluster.KeyspaceRestored(o.restore, o.claims)
	}
	if o.cluster, err = r.clusterOf(ctx, o); err != nil || o.cluster == nil {
		return err
	}
	ready := meta.FindStatusCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	if ready == nil || ready.ObservedGeneration != k.Generation {
		return nil
	}
	f.Message = ready.Message
	secret := k.Status.SecretName
	if ready.Reason == v1alpha1.ReasonAwaitingRestore { // its message quotes this restore's message
		secret, f.Message = resources.BootstrapSecretName(k), "it has no Secret yet"
	}
	if secret == "" || ready.Status != metav1.ConditionTrue && !slices.Contains(restorable, ready.Reason) {
		return nil
	}
	o.secret, err = kube.Fetch(ctx, r.Live, o.restore, secret, &corev1.Secret{})
	if o.secret != nil && !kube.IsSecretOf(o.secret, k) {
		o.secret, f.Message = nil, "Secret "+secret+" does not belong to it"
	}
	f.Usable = o.secret != nil && len(o.secret.Data[resources.KeyspaceKeyEndpoint]) > 0
	return err
}

// clusterOf returns the cluster that has the keyspace. Jobs run like its members if they are in the same
// namespace. The settings of another namespace's pods mean nothing here.
func (r *Reconciler) clusterOf(ctx context.Context, o *observation) (*v1alpha1.MetaStoreCluster, error) {
	key := cluster.KeyOf(o.keyspace)
	if key.Namespace == o.restore.Namespace {
		return kube.Fetch(ctx, r.Live, o.restore, key.Name, &v1alpha1.MetaStoreCluster{})
	}
	return &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: o.restore.Namespace, Name: key.Name}}, nil
}

// sourceKeyspace is the keyspace of a backup that is restored. The backup of a whole cluster has several,
// and must not give a tenant what belongs to somebody else.
func sourceKeyspace(o *observation, b *v1alpha1.MetaStoreBackupSpec) string {
	if name := o.restore.Spec.SourceKeyspace; name != "" || b.ClusterRef.Name == "" {
		return name
	}
	return resources.KeyspaceName(o.restore.Namespace, o.restore.Spec.KeyspaceName)
}

func (r *Reconciler) loadJob(o *observation, jobs resources.RestoreJobs, name string) *batchv1.Job {
	job := jobs.Load(name, o.source, o.secret)
	job.Spec.Template.Spec.Containers[0].Image = r.jobImage(o, restore.Load)
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationKeyspaceUID, string(o.keyspace.UID))
	return job
}

// noteDone writes into the MetaStoreKeyspace that this restore was carried out, and first into the claims of its
// cluster. Somebody may make the MetaStoreKeyspace and the restore again, while the data are still there.
func (r *Reconciler) noteDone(ctx context.Context, o *observation) error {
	for _, claim := range o.claims {
		annotations := map[string]any{}
		cluster.NoteKeyspaceRestored(annotations, o.restore, o.claims)
		if err := r.patch(ctx, claim, map[string]any{"metadata": map[string]any{"annotations": annotations, "resourceVersion": claim.ResourceVersion}}); err != nil {
			return err
		}
	}
	annotations := map[string]any{}
	cluster.NoteRequests(annotations, append(cluster.Requests(o.keyspace), cluster.RestoreRequest(o.restore)))
	if o.keyspace.Spec.Bootstrap != nil { // also after another restore, whose data must not be replaced
		cluster.NoteBegun(annotations, o.keyspace)
	}
	return r.patch(ctx, o.keyspace, map[string]any{"metadata": map[string]any{"annotations": annotations, "resourceVersion": o.keyspace.ResourceVersion}})
}
