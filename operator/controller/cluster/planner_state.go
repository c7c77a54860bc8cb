package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/controller/memberpvc"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// buildPlannerState converts the observed Kubernetes objects and member responses to plan.State, from which
// the planner chooses the next step.
func (r *Reconciler) buildPlannerState(ctx context.Context, o *observedCluster) error {
	c := o.cluster
	o.plannerState = plan.State{
		Now: o.now, Limits: r.PlannerLimits, Deleting: c.DeletionTimestamp != nil,
		TLS: o.toPlannerTLS(), Auth: o.toPlannerAuth(),
		Spec:          toPlannerSpec(&o.clusterWithExpandedStorage.Spec),
		PodsByOrdinal: map[int]plan.Pod{}, VolumesByOrdinal: map[int]plan.Volume{},
		MembershipKnown: o.isMembershipKnown(),
		ShrinkError:     o.shrinkError(),
		ClusterID:       o.memberResponses.ClusterID, StatusClusterID: parseHexID(c.Status.ClusterID),
		CurrentOperation: o.lastOperation(), PreviousClusterObjectName: o.objectLeftByDeletedCluster(),
		CtlCommand: resources.ExecCommand(c, "ctl"),
	}
	w := &o.plannerState
	if o.specErr != nil {
		w.SpecError = o.specErr.Error()
	}
	if w.MembershipKnown {
		w.Members = o.toPlannerMembers()
	}
	for ordinal, p := range o.podsByOrdinal {
		f := toPlannerPod(p)
		if err := r.fillNodeState(ctx, o.now, p.Spec.NodeName, &f); err != nil {
			return fmt.Errorf("get node %s: %w", p.Spec.NodeName, err)
		}
		var err error
		if f.StartError, err = r.podStartProblem(ctx, p); err != nil {
			return err
		}
		w.PodsByOrdinal[ordinal] = f
	}
	for ordinal, pvc := range o.pvcsByOrdinal {
		f, err := r.toPlannerVolume(ctx, pvc, w.Spec.VolumeSizeBytes, c.Spec.Storage.AutoGrow != nil)
		if err != nil {
			return fmt.Errorf("get storage class of %s: %w", pvc.Name, err)
		}
		if f.StorageClassDiffers = o.storageClassDiffers(pvc.Spec.StorageClassName); f.StorageClassDiffers && w.StorageClassError == "" {
			if w.StorageClassError, err = r.checkStorageClass(ctx, c.Spec.Storage.StorageClassName); err != nil {
				return fmt.Errorf("get the storage class in the spec: %w", err)
			}
		}
		if !w.PodsByOrdinal[ordinal].Ready {
			if f.NodeDeleted, err = r.pvcBoundToLostNode(ctx, pvc); err != nil {
				return err
			}
		}
		f.TooLarge = o.isTooLarge(pvc, f.Unbound)
		f.InheritedMetadataDiffers = resources.InheritedMetadataDiffers(pvc, c.Spec.InheritedMetadata)
		f.OwnedByCluster = pvcOwnedByCluster(pvc, c)
		f.HasFinalizer = memberpvc.HasBackupFinalizer(pvc)
		f.MissingOperatorMetadata = len(resources.MissingArgoCDAnnotations(pvc.Annotations))+len(missingSelectorLabels(c, pvc)) > 0
		w.VolumesByOrdinal[ordinal] = f
	}
	o.fillVolumeExpansionState(r.PlannerLimits.OnlineExpansionTimeout)
	if err := r.fillRestoreState(ctx, o); err != nil {
		return err
	}
	o.fillBackupState()
	w.KeyspaceBackups = r.observeKeyspaceBackups(ctx, o)
	if err := r.checkBackupArtifacts(ctx, o); err != nil {
		return err
	}
	if err := r.fillNamespaceState(ctx, o); err != nil {
		return err
	}
	o.fillQuorumRecoveryState()
	o.fillStorageState()
	if err := r.fillServerConfigState(ctx, o); err != nil {
		return err
	}
	return r.findObjectsToApply(ctx, o)
}

func toPlannerRepairPolicy(s *v1alpha1.RepairSpec) plan.RepairPolicy {
	if s == nil {
		return plan.RepairPolicy{}
	}
	r := plan.RepairPolicy{
		ManualOnly: s.Mode == v1alpha1.RepairManual, ReplaceOnLostNode: s.LostNode == v1alpha1.LostNodeReplace,
		AutoRecoverQuorum: s.QuorumLoss == v1alpha1.QuorumLossRecover,
	}
	if s.GracePeriod != nil {
		r.GracePeriod = s.GracePeriod.Duration
	}
	return r
}

// minReadySecondsWithSidecars is the default of spec.update.minReadySeconds for pods with sidecars. A container
// without a probe is ready as soon as it starts, so the rollout has to wait to see it fail.
const minReadySecondsWithSidecars = 30

// toPlannerSpec converts the spec to the planner's input.
func toPlannerSpec(s *v1alpha1.MetaStoreClusterSpec) plan.Spec {
	f := plan.Spec{
		Replicas: int(s.Replicas), VolumeSizeBytes: s.Storage.Size.Value(),
		Paused: s.Paused, Hibernated: s.Hibernated,
		Repair: toPlannerRepairPolicy(s.Repair),
	}
	var minReadySeconds int32
	if len(resources.PodSpecOverlay(s).Sidecars) > 0 {
		minReadySeconds = minReadySecondsWithSidecars
	}
	if u := s.Update; u != nil {
		f.UsesOnDeleteStrategy = u.Strategy == v1alpha1.UpdateOnDelete
		minReadySeconds = ptr.Deref(u.MinReadySeconds, minReadySeconds)
	}
	f.MinReadyDuration = time.Duration(minReadySeconds) * time.Second
	return f
}

// isBootstrapped reports whether the cluster has ever served requests. Any of these counts as evidence: a
// responding quorum, a cluster ID in the status, restored data, a member ID on a PVC, or
// initial-cluster-state "existing" in the ConfigMap.
func (o *observedCluster) isBootstrapped() bool {
	if o.plannerState.MembershipKnown || o.cluster.Status.ClusterID != "" ||
		restoreHasWrittenData(memberpvc.ParseRestoreProgressAnnotation(o.pvcsByOrdinal[memberpvc.FirstMemberOrdinal])) {
		return true
	}
	if first := o.pvcsByOrdinal[memberpvc.FirstMemberOrdinal]; first != nil && memberpvc.ParseRestoreProgressAnnotation(first) == nil &&
		isClusterTokenFromRestore(nil, first.Annotations[resources.AnnotationClusterToken]) {
		// A restore has written data to the first member's PVC, even though no member ID may be recorded on
		// it yet.
		return true
	}
	for _, v := range o.plannerState.VolumesByOrdinal {
		if v.MemberID != 0 {
			return true
		}
	}
	if o.cluster.Spec.Bootstrap != nil {
		// Skip the check of initial-cluster-state below. For a cluster that bootstraps from a restore, it is
		// "existing" even before the restore succeeds.
		return false
	}
	for _, e := range o.existingMemberConfigs() {
		if !e.BootstrapNewCluster {
			return true
		}
	}
	return false
}

// findObjectsToApply compares the cluster's Kubernetes objects with their desired state, and tells the
// planner which ones are missing or out of date.
func (r *Reconciler) findObjectsToApply(ctx context.Context, o *observedCluster) error {
	if o.statefulSet != nil {
		o.plannerState.StatefulSet = &plan.StatefulSet{
			Replicas:             int(statefulSetReplicas(o.statefulSet)),
			GenerationObserved:   o.statefulSet.Status.ObservedGeneration >= o.statefulSet.Generation,
			UpdateRevision:       o.statefulSet.Status.UpdateRevision,
			Terminating:          o.statefulSet.DeletionTimestamp != nil,
			ClaimTemplateDiffers: o.claimTemplateDiffers(),
			TLSModes:             resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations),
		}
		var err error
		if o.plannerState.StatefulSet.PodCreateError, err = r.podCreateError(ctx, o); err != nil {
			return err
		}
	}
	o.podTemplateTLSModes = plan.NextTLSModes(&o.plannerState)
	o.keyspaceDomains = r.keyspaceDomains(ctx, o)
	if o.statefulSet != nil {
		o.plannerState.StatefulSet.DiffersFromSpec = o.specErr == nil &&
			r.needsApply(o, statefulSetKey(o), r.desiredStatefulSet(o, int(statefulSetReplicas(o.statefulSet))), o.statefulSet)
	}
	o.plannerState.ConfigMapDiffers = o.specErr == nil && r.needsApply(o, configMapKey(o), r.desiredConfigMap(o), o.configMap)
	o.plannerState.Auth.AwaitsClientCertificates = o.awaitsClientCertificates()
	return r.compareDesiredAndLiveObjects(ctx, o)
}

func (r *Reconciler) compareDesiredAndLiveObjects(ctx context.Context, o *observedCluster) error {
	b := r.newResourceBuilder(o)
	name := o.cluster.Name
	peers, err := fetchManagedObject(ctx, r, o, "Service", resources.PeerServiceName(name), &corev1.Service{})
	if err != nil {
		return err
	}
	r.queueApplyIfChanged(o, "Service/", kube.WithContentHashAnnotation(b.PeerService()), peers)
	// Report only the name conflicts found so far to the planner, because they keep the members from running.
	// Conflicts on the objects below, such as the client Service, do not.
	o.plannerState.NameConflictMessage = o.nameConflictMessage()
	clients, err := fetchManagedObject(ctx, r, o, "Service", resources.ClientServiceName(name), &corev1.Service{})
	if err != nil {
		return err
	}
	r.queueApplyIfChanged(o, "Service/", kube.WithContentHashAnnotation(o.desiredClientService(b, clients)), clients)
	if err := r.diffDisruptionBudget(ctx, o); err != nil {
		return err
	}
	r.diffNetworkPolicy(ctx, o)
	r.diffKeyspaceDNS(ctx, o, clients)
	o.plannerState.ObjectNamesToApply = o.objectNamesInApplyOrder
	o.plannerState.ObjectConflictMessages = o.applyConflictMessages
	return nil
}

// statefulSetKey returns the "Kind/name" key of the cluster's StatefulSet.
func statefulSetKey(o *observedCluster) string {
	return "StatefulSet/" + resources.StatefulSetName(o.cluster.Name)
}
func configMapKey(o *observedCluster) string {
	return "ConfigMap/" + resources.ConfigMapName(o.cluster.Name)
}

// needsApply reports whether an object is missing or out of date and should be applied now. If another client
// keeps reverting the object, the operator backs off: needsApply then returns false and records a message for
// the status.
func (r *Reconciler) needsApply(o *observedCluster, name string, desired, live client.Object) bool {
	apply, contest := r.applyBackoff.NeedsApply(client.ObjectKeyFromObject(o.cluster), name, desired, live, o.now)
	if contest != "" {
		o.applyConflictMessages = append(o.applyConflictMessages, contest)
	}
	return apply
}

// queueApplyIfChanged queues an object to be applied if it is missing or out of date, unless an object that the
// operator does not manage has its name.
func (r *Reconciler) queueApplyIfChanged(o *observedCluster, kind string, desired, live client.Object) {
	if name := kind + desired.GetName(); !slices.Contains(o.conflictingObjectNames, name) && r.needsApply(o, name, desired, live) {
		o.queueObjectForApply(name, desired)
	}
}

func (o *observedCluster) queueObjectForApply(name string, desired client.Object) {
	if o.objectsToApplyByName[name] == nil {
		o.objectNamesInApplyOrder = append(o.objectNamesInApplyOrder, name)
	}
	o.objectsToApplyByName[name] = desired
}

// voterCount returns the number of voters, or the desired number if the membership is unknown.
func (o *observedCluster) voterCount() int {
	if !o.plannerState.MembershipKnown {
		return o.plannerState.Spec.Replicas
	}
	n := 0
	for _, m := range o.plannerState.Members {
		if !m.IsLearner {
			n++
		}
	}
	return n
}

func (r *Reconciler) newResourceBuilder(o *observedCluster) resources.Builder {
	return resources.NewBuilder(o.clusterWithExpandedStorage, r.defaultImage(o), o.effectiveTuning).
		WithTLSModes(o.podTemplateTLSModes).WithTLSSecretName(o.tls.mountedSecretName).
		WithServerConfig(o.serverConfig.template, o.serverConfig.inUse...).
		WithKeyspaceDomains(o.keyspaceDomains, r.ClusterDomain).
		WithAdminCA(o.adminCAMounted()).WithUIDPolicy(r.UIDPolicy, slices.Collect(maps.Values(o.podsByOrdinal))...)
}

// desiredConfigMap returns the ConfigMap with the members' startup configuration, built from
// plan.MemberConfigs. While the membership is unknown, the existing entries are kept.
func (r *Reconciler) desiredConfigMap(o *observedCluster) *corev1.ConfigMap {
	entries, ok := plan.MemberConfigs(o.plannerState)
	if written := o.existingMemberConfigs(); !ok && len(written) > 0 && o.plannerState.RecoveryIDInConfigMap == "" &&
		resources.ClusterTokenInConfigMap(o.configMap) == o.clusterToken() {
		entries = written
	}
	members := make([]resources.MemberConfig, 0, len(entries))
	for _, e := range entries {
		members = append(members, resources.MemberConfig{
			Ordinal: e.Ordinal, BootstrapsNewCluster: e.BootstrapNewCluster, PeerOrdinals: e.PeerOrdinals,
			ForceNewClusterID: e.QuorumRecoveryID, TLSPeerOrdinals: e.TLSPeerOrdinals,
		})
	}
	configMap := r.newResourceBuilder(o).WithClusterToken(o.clusterToken()).ConfigMap(members, o.tlsModesInUse()...)
	o.serverConfig.recordOn(&configMap.ObjectMeta)
	return kube.WithContentHashAnnotation(configMap)
}

// tlsModesInUse returns the TLS modes of all member pods and of the pod template, which differ during a
// rolling restart. The ConfigMap must hold a configuration for each of these modes, because a restarted
// container reads the one that matches its pod.
func (o *observedCluster) tlsModesInUse() []v1alpha1.TLSModes {
	var out []v1alpha1.TLSModes
	for _, ordinal := range sortedOrdinals(o.podsByOrdinal) {
		out = append(out, o.podTLSModes(ordinal))
	}
	if o.statefulSet != nil {
		out = append(out, resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations))
	}
	return out
}

// existingMemberConfigs parses the member configurations in the members' ConfigMap.
func (o *observedCluster) existingMemberConfigs() []plan.MemberConfig {
	if o.configMap == nil {
		return nil
	}
	var out []plan.MemberConfig
	// Parse only one configuration file per member. While the TLS mode is changing, the ConfigMap has one
	// file per member and mode.
	seen := map[int]bool{}
	for _, key := range slices.Sorted(maps.Keys(o.configMap.Data)) {
		pod, _, _ := strings.Cut(key, ".")
		ordinal, ok := resources.ParsePodOrdinal(o.cluster.Name, pod)
		var file struct {
			Cluster string `json:"initial-cluster"`
			State   string `json:"initial-cluster-state"`
			Force   string `json:"force-new-cluster-once"`
		}
		if !ok || seen[ordinal] || yaml.Unmarshal([]byte(o.configMap.Data[key]), &file) != nil {
			continue
		}
		seen[ordinal] = true
		e := plan.MemberConfig{Ordinal: ordinal, BootstrapNewCluster: file.State == "new", QuorumRecoveryID: file.Force}
		for _, peer := range strings.Split(file.Cluster, ",") {
			name, url, _ := strings.Cut(peer, "=")
			p, ok := resources.ParsePodOrdinal(o.cluster.Name, name)
			if !ok {
				continue
			}
			e.PeerOrdinals = append(e.PeerOrdinals, p)
			if strings.HasPrefix(url, "https:") {
				e.TLSPeerOrdinals = append(e.TLSPeerOrdinals, p)
			}
		}
		out = append(out, e)
	}
	return out
}

// desiredStatefulSet returns the desired StatefulSet. It keeps the volume claim templates of the live
// StatefulSet, because they are immutable.
func (r *Reconciler) desiredStatefulSet(o *observedCluster, replicas int) *appsv1.StatefulSet {
	set := r.newResourceBuilder(o).WithClusterToken(o.clusterToken()).WithArchitectures(r.desiredArchitectures(o)).StatefulSet(replicas)
	if o.mustKeepPreviousImage() {
		setContainerImage(&set.Spec.Template.Spec, o.lastAppliedImage())
	}
	set.Annotations = o.withImageAnnotation(set.Annotations, containerImage(&set.Spec.Template.Spec))
	set = kube.WithContentHashAnnotation(set)
	if o.statefulSet != nil {
		set.Spec.VolumeClaimTemplates = o.statefulSet.Spec.DeepCopy().VolumeClaimTemplates
	}
	return set
}

func statefulSetReplicas(set *appsv1.StatefulSet) int32 {
	if set.Spec.Replicas == nil {
		return 1
	}
	return *set.Spec.Replicas
}

// lastOperation returns the operation in progress, such as scaling or a rolling restart, as recorded in
// status.operation by the previous reconcile. The planner uses its start time to detect timeouts.
func (o *observedCluster) lastOperation() plan.OperationStatus {
	s := o.cluster.Status.Operation
	if s == nil {
		return plan.OperationStatus{MemberOrdinal: -1}
	}
	op := plan.OperationStatus{Type: s.Type, MemberOrdinal: -1, Reason: s.Step}
	if ordinal, ok := resources.ParsePodOrdinal(o.cluster.Name, s.Member); ok {
		op.MemberOrdinal = ordinal
	}
	if s.StartedAt != nil {
		op.StartedAt = s.StartedAt.Time
	}
	return op
}
