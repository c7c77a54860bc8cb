package restore

import (
	"context"
	"slices"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/completed"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// annotationKeyspaceUID records the UID of the MetaStoreKeyspace that a Job was created for.
const annotationKeyspaceUID = "metastore.io/keyspace-uid"

// notReadyReasonsAllowingRestore are the reasons of a MetaStoreKeyspace's Ready=False condition that still allow
// restoring the keyspace.
var notReadyReasonsAllowingRestore = []string{v1alpha1.ReasonAwaitingRestore, v1alpha1.ReasonKeyspaceFull, v1alpha1.ReasonKeyspaceCorrupt}

// observeKeyspace reads the MetaStoreKeyspace to restore and its credentials Secret. It is used only if
// spec.mode is Keyspace.
func (r *Reconciler) observeKeyspace(ctx context.Context, o *observedRestore) (err error) {
	s := &o.restore.Spec
	if o.keyspace, err = kube.GetOrNil(ctx, r.APIReader, o.restore, s.KeyspaceName, &v1alpha1.MetaStoreKeyspace{}); err != nil ||
		o.keyspace == nil {
		return err
	}
	k := o.keyspace
	f := &restore.KeyspaceState{
		BootstrapsFromRestore: k.Spec.Bootstrap != nil && k.Spec.Bootstrap.Restore == o.restore.Name,
		Deleting:              k.DeletionTimestamp != nil, ReadyMessage: "it has not reported a status yet",
	}
	o.plannerState.Keyspace = f
	o.plannerState.KeyspaceNameConfirmed = s.ConfirmKeyspaceName != ""
	f.RestoreRecorded = completed.ContainsRestore(completed.RequestIDs(k), o.restore)
	bootstrapped := f.BootstrapsFromRestore && completed.IsKeyspaceBootstrapped(k)
	o.plannerState.AlreadyExecuted = f.RestoreRecorded || bootstrapped
	// Check whether the PVCs list this restore as already applied. Skip the check for a keyspace's initial
	// restore (spec.bootstrap), which must run again if the keyspace is recreated.
	if !f.BootstrapsFromRestore {
		if o.memberPVCs, err = r.listMemberPVCs(ctx, kube.ClusterKeyForKeyspace(k)); err != nil {
			return err
		}
		o.plannerState.AlreadyExecuted = o.plannerState.AlreadyExecuted || completed.IsKeyspaceRestoreRecorded(o.restore, o.memberPVCs)
	}
	if o.cluster, err = r.getClusterHostingKeyspace(ctx, o); err != nil || o.cluster == nil {
		return err
	}
	ready := meta.FindStatusCondition(k.Status.Conditions, v1alpha1.ConditionReady)
	if ready == nil || ready.ObservedGeneration != k.Generation {
		return nil
	}
	f.ReadyMessage = ready.Message
	secret := k.Status.SecretName
	// The keyspace is waiting for this restore, so connect with its temporary bootstrap Secret. Do not copy
	// the keyspace's Ready message, because that message already quotes the status of this restore.
	if ready.Reason == v1alpha1.ReasonAwaitingRestore {
		secret = resources.BootstrapSecretName(k)
		f.ReadyMessage = "it has no Secret yet"
	}
	restorable := ready.Status == metav1.ConditionTrue || slices.Contains(notReadyReasonsAllowingRestore, ready.Reason)
	if secret == "" || !restorable {
		return nil
	}
	o.keyspaceSecret, err = kube.GetOrNil(ctx, r.APIReader, o.restore, secret, &corev1.Secret{})
	if o.keyspaceSecret != nil && !kube.IsKeyspaceSecret(o.keyspaceSecret, k) {
		o.keyspaceSecret = nil
		f.ReadyMessage = "Secret " + secret + " does not belong to it"
	}
	f.AcceptsConnections = o.keyspaceSecret != nil && len(o.keyspaceSecret.Data[resources.KeyspaceSecretEndpointKey]) > 0
	return err
}

// getClusterHostingKeyspace returns the cluster that hosts the keyspace. Restore Jobs inherit the members'
// pod settings only within the same namespace, so for a cluster in another namespace, it returns a
// placeholder with an empty spec.
func (r *Reconciler) getClusterHostingKeyspace(ctx context.Context, o *observedRestore) (*v1alpha1.MetaStoreCluster, error) {
	key := kube.ClusterKeyForKeyspace(o.keyspace)
	if key.Namespace == o.restore.Namespace {
		return kube.GetOrNil(ctx, r.APIReader, o.restore, key.Name, &v1alpha1.MetaStoreCluster{})
	}
	return &v1alpha1.MetaStoreCluster{ObjectMeta: metav1.ObjectMeta{Namespace: o.restore.Namespace, Name: key.Name}}, nil
}

// sourceKeyspaceName returns the name of the keyspace to read from the backup. A backup of a whole cluster
// contains all keyspaces, so the default is the target keyspace's own name: a tenant must not receive another
// tenant's data.
func sourceKeyspaceName(o *observedRestore, b *v1alpha1.MetaStoreBackupSpec) string {
	if name := o.restore.Spec.SourceKeyspace; name != "" || b.ClusterRef.Name == "" {
		return name
	}
	return resources.KeyspaceName(o.restore.Namespace, o.restore.Spec.KeyspaceName)
}

func (r *Reconciler) newKeyspaceRestoreJob(o *observedRestore, jobs resources.RestoreJobBuilder, name string) *batchv1.Job {
	job := jobs.KeyspaceRestoreJob(name, o.backupSource, o.keyspaceSecret)
	job.Spec.Template.Spec.Containers[0].Image = r.jobImage(o, restore.LoadKeyspaceJob)
	metav1.SetMetaDataAnnotation(&job.ObjectMeta, annotationKeyspaceUID, string(o.keyspace.UID))
	return job
}

// recordKeyspaceRestore annotates first the cluster's PVCs and then the MetaStoreKeyspace to show that this
// restore was applied, so that it is never repeated. The PVCs are annotated because the MetaStoreRestore and
// the MetaStoreKeyspace may both be recreated while the data remains.
func (r *Reconciler) recordKeyspaceRestore(ctx context.Context, o *observedRestore) error {
	for _, pvc := range o.memberPVCs {
		annotations := map[string]any{}
		completed.RecordKeyspaceRestored(annotations, o.restore, o.memberPVCs)
		if err := r.patchIfUIDMatches(ctx, pvc, map[string]any{
			"metadata": map[string]any{"annotations": annotations, "resourceVersion": pvc.ResourceVersion},
		}); err != nil {
			return err
		}
	}
	annotations := map[string]any{}
	completed.Annotate(annotations, completed.AppendRestore(completed.RequestIDs(o.keyspace), o.restore))
	// Mark the keyspace as bootstrapped after any restore, so that the restore named in spec.bootstrap cannot
	// overwrite this data later.
	if o.keyspace.Spec.Bootstrap != nil {
		completed.MarkKeyspaceBootstrapped(annotations, o.keyspace)
	}
	return r.patchIfUIDMatches(ctx, o.keyspace,
		map[string]any{"metadata": map[string]any{"annotations": annotations, "resourceVersion": o.keyspace.ResourceVersion}})
}
