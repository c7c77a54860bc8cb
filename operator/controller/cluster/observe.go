package cluster

import (
	"context"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/memberpvc"
	"metastore.io/metastore/operator/controller/quota"
	"metastore.io/metastore/operator/controller/replica"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// observedCluster is what one reconcile knows about a cluster: its Kubernetes objects, the responses of its
// members, and the state derived from both. It is read-only after observe returns, except that
// reconcileNetworkPolicy, reconcileKeyspaceDNS, reconcileRaftGroups and applyReplicaSpec record their results
// in it.
type observedCluster struct {
	now time.Time
	// reader reads the Kubernetes objects. It normally uses the informer caches, but reads from the API
	// server when a destructive step is being confirmed.
	reader  client.Reader
	cluster *v1alpha1.MetaStoreCluster
	// statefulSet runs the members. It is nil if it does not exist.
	statefulSet *appsv1.StatefulSet
	// configMap holds the members' configuration files. It is nil if it does not exist.
	configMap     *corev1.ConfigMap
	podsByOrdinal map[int]*corev1.Pod
	pvcsByOrdinal map[int]*corev1.PersistentVolumeClaim
	// bootstrapRestoreID is the ID of the restore (spec.bootstrap) that supplied the cluster's initial
	// data, or empty if it is unknown. The ID is computed from the MetaStoreRestore, because older operators
	// did not store it on the PVCs.
	bootstrapRestoreID string
	memberClient       member.Client
	memberResponses    member.ClusterView
	// clusterWithExpandedStorage is a copy of cluster whose spec.storage.size is the result of
	// effectiveVolumeSize.
	clusterWithExpandedStorage *v1alpha1.MetaStoreCluster
	effectiveTuning            v1alpha1.EffectiveTuning
	// specErr is the reason why the spec is invalid, or nil.
	specErr error
	// backups and backupSchedules hold only the objects that reference this cluster.
	backups         []v1alpha1.MetaStoreBackup
	backupSchedules []v1alpha1.MetaStoreBackupSchedule
	serverConfig    serverConfigState
	tls             tlsState
	auth            authState
	networkPolicy   networkPolicyState
	keyspaceDNS     keyspaceDNSState
	externalAccess  externalAccessState
	upgrade         upgradeState
	replica         replica.Store
	quotaPressure   quota.Pressure
	// raftGroupsStatus is the new status.groups, or nil if the operator does not manage the Raft groups.
	raftGroupsStatus *v1alpha1.GroupsStatus
	// podTemplateTLSModes holds the client and peer TLS modes that the pod template should have in this
	// reconcile. They can differ from the spec, because the modes are changed in stages.
	podTemplateTLSModes v1alpha1.TLSModes
	// keyspaceDomains holds the DNS domains to configure on the members, under which clients address
	// keyspaces.
	keyspaceDomains []string
	// objectsToApplyByName holds the desired state of the missing or out-of-date objects, keyed by
	// "Kind/name".
	objectsToApplyByName map[string]client.Object
	// objectNamesInApplyOrder lists the keys of objectsToApplyByName in the order in which they are applied.
	objectNamesInApplyOrder []string
	// ownerRefsBySecretName holds the owner references of the operator's existing Secrets, by Secret name.
	ownerRefsBySecretName map[string][]metav1.OwnerReference
	// conflictingObjectNames lists, as "Kind/name", the objects that the operator cannot create because
	// someone else's object already has the name.
	conflictingObjectNames []string
	// clientServiceOwnerName is set if the name of this cluster's client Service is already taken by a
	// Service of another MetaStoreCluster. It is the name of that other cluster.
	clientServiceOwnerName string
	// applyConflictMessages has one message for each object that the operator is temporarily not applying,
	// because someone else keeps reverting its changes.
	applyConflictMessages []string
	plannerState          plan.State
}

func (r *Reconciler) newObservedCluster(reader client.Reader, cluster *v1alpha1.MetaStoreCluster) *observedCluster {
	return &observedCluster{
		now: r.Now(), reader: reader, cluster: cluster, objectsToApplyByName: map[string]client.Object{},
		ownerRefsBySecretName: map[string][]metav1.OwnerReference{},
	}
}

func (r *Reconciler) observe(ctx context.Context, reader client.Reader, cluster *v1alpha1.MetaStoreCluster) (*observedCluster, error) {
	o := r.newObservedCluster(reader, cluster)
	var err error
	if o.statefulSet, err = fetchManagedObject(ctx, r, o, "StatefulSet", resources.StatefulSetName(cluster.Name),
		&appsv1.StatefulSet{}); err != nil {
		return nil, err
	}
	if o.configMap, err = fetchManagedObject(ctx, r, o, "ConfigMap", resources.ConfigMapName(cluster.Name),
		&corev1.ConfigMap{}); err != nil {
		return nil, err
	}
	if err := r.observePods(ctx, o); err != nil {
		return nil, err
	}
	if err := r.observePVCs(ctx, o); err != nil {
		return nil, err
	}
	if err := r.observeBackups(ctx, o); err != nil {
		return nil, err
	}
	o.deriveSizeAndTuning()
	if err := r.observeTLS(ctx, o); err != nil {
		return nil, err
	}
	if err := r.observeAuth(ctx, o); err != nil {
		return nil, err
	}
	credentials, err := o.memberCredentials()
	if err != nil {
		return nil, err
	}
	o.memberClient = r.NewMemberClient(cluster, credentials)
	o.memberResponses = o.memberClient.Observe(ctx, o.runningMemberEndpoints())
	o.deriveSizeAndTuning() // now with the size of the data
	r.syncRootPasswordSecret(o)
	r.observeQuotaPressure(ctx, o)
	if err := r.buildPlannerState(ctx, o); err != nil {
		return nil, err
	}
	o.observeReplica(ctx)
	return o, nil
}

func (r *Reconciler) observePods(ctx context.Context, o *observedCluster) error {
	list := &corev1.PodList{}
	if err := o.reader.List(ctx, list, memberpvc.ListOptions(client.ObjectKeyFromObject(o.cluster))...); err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	o.podsByOrdinal = map[int]*corev1.Pod{}
	for i := range list.Items {
		if ordinal, ok := resources.ParsePodOrdinal(o.cluster.Name, list.Items[i].Name); ok {
			o.podsByOrdinal[ordinal] = &list.Items[i]
		}
	}
	return nil
}

func (r *Reconciler) observePVCs(ctx context.Context, o *observedCluster) (err error) {
	o.pvcsByOrdinal, err = memberpvc.List(ctx, o.reader, r.APIReader, client.ObjectKeyFromObject(o.cluster),
		o.maxPVCsToLookUpByName(), o.podsByOrdinal)
	return err
}

// maxPVCsToLookUpByName returns how many pod ordinals to check when looking up member PVCs by name. It
// counts the members in the ConfigMap as well as the pods, because a hibernated cluster has no pods. If
// neither exists, it returns memberpvc.MaxMembers.
func (o *observedCluster) maxPVCsToLookUpByName() int {
	if len(o.podsByOrdinal) == 0 && o.configMap == nil {
		return memberpvc.MaxMembers
	}
	n := int(o.cluster.Spec.Replicas)
	if o.statefulSet != nil {
		n = max(n, int(statefulSetReplicas(o.statefulSet)))
	}
	for ordinal := range o.podsByOrdinal {
		n = max(n, ordinal+1)
	}
	for _, e := range o.existingMemberConfigs() {
		n = max(n, e.Ordinal+1)
	}
	for _, m := range o.cluster.Status.Members {
		if ordinal, ok := resources.ParsePodOrdinal(o.cluster.Name, m.Name); ok {
			n = max(n, ordinal+1)
		}
	}
	return n
}

// runningMemberEndpoints returns the client URLs of the members whose server container is running; querying
// the others would only time out. Pods of a deleted cluster that had the same name are excluded, because they
// are about to be garbage-collected.
func (o *observedCluster) runningMemberEndpoints() []string {
	var out []string
	if o.statefulSet != nil {
		if owner := metav1.GetControllerOf(o.statefulSet); owner != nil && owner.UID != o.cluster.UID {
			return nil
		}
	}
	for _, ordinal := range sortedOrdinals(o.podsByOrdinal) {
		p := o.podsByOrdinal[ordinal]
		if o.statefulSet == nil && o.cluster.Status.ClusterID == "" && metav1.GetControllerOf(p) != nil {
			continue
		}
		if p.Status.PodIP != "" && isServerContainerRunning(p) {
			out = append(out, o.clientURL(ordinal))
		}
	}
	return out
}

// reportedMemberStatus returns the response to the Status RPC from the member with the given pod ordinal, and
// whether that member responded.
func (o *observedCluster) reportedMemberStatus(ordinal int) (member.Status, bool) {
	s, ok := o.memberResponses.StatusByEndpoint[o.clientURL(ordinal)]
	return s, ok
}

// isMembershipKnown reports whether a quorum has returned the member list.
func (o *observedCluster) isMembershipKnown() bool {
	return o.memberResponses.MemberListErr == nil && len(o.memberResponses.Members) > 0
}
