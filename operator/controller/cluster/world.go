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
	policyv1 "k8s.io/api/policy/v1"
	"k8s.io/utils/ptr"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

// buildPlannerState converts the observation to the planner's input.
func (r *Reconciler) buildState(ctx context.Context, o *observation) error {
	c := o.cluster
	o.state = plan.State{
		Now: o.now, Limits: r.Limits, Deleting: c.DeletionTimestamp != nil,
		TLS: o.planTLS(), Auth: o.planAuth(),
		Spec: planSpec(&o.expanded.Spec),
		Pods: map[int]plan.Pod{}, Volumes: map[int]plan.Volume{},
		MembershipKnown: o.view.ListErr == nil && len(o.view.Members) > 0,
		ClusterID:       o.view.ClusterID, StatusClusterID: parseID(c.Status.ClusterID),
		Operation: o.lastOperation(), Leftover: o.leftover(),
	}
	w := &o.state
	if o.specErr != nil {
		w.SpecError = o.specErr.Error()
	}
	if w.MembershipKnown {
		w.Members = o.memberStates()
	}
	for ordinal, p := range o.pods {
		f := podState(p)
		if err := r.fillNodeState(ctx, o.now, p.Spec.NodeName, &f); err != nil {
			return fmt.Errorf("get node %s: %w", p.Spec.NodeName, err)
		}
		w.Pods[ordinal] = f
	}
	for ordinal, pvc := range o.pvcs {
		f, err := r.volumeState(ctx, pvc, w.Spec.VolumeBytes, c.Spec.Storage.AutoGrow != nil)
		if err != nil {
			return fmt.Errorf("get storage class of %s: %w", pvc.Name, err)
		}
		if f.StorageClassDiffers = o.storageClassDiffers(pvc.Spec.StorageClassName); f.StorageClassDiffers && w.StorageClassError == "" {
			if w.StorageClassError, err = r.checkStorageClass(ctx, c.Spec.Storage.StorageClassName); err != nil {
				return fmt.Errorf("get the storage class in the spec: %w", err)
			}
		}
		if !w.Pods[ordinal].Ready {
			if f.NodeGone, err = r.boundToLostNode(ctx, pvc); err != nil {
				return err
			}
		}
		f.Owned, f.HasFinalizer = ownedBy(pvc, c), hasBackupFinalizer(pvc)
		f.MissingMetadata = len(resources.MissingArgoCDAnnotations(pvc.Annotations))+len(missingLabels(c, pvc)) > 0
		w.Volumes[ordinal] = f
	}
	o.fillExpansionState(r.Limits.OnlineExpansionTimeout)
	if err := r.fillRestoreState(ctx, o); err != nil {
		return err
	}
	o.fillBackupState()
	w.KeyspaceBackups = r.keyspaceBackups(ctx, o)
	if err := r.checkBackups(ctx, o); err != nil {
		return err
	}
	if err := r.fillNamespaceState(ctx, o); err != nil {
		return err
	}
	o.fillRecoveryState()
	o.fillStorageState()
	return r.diff(ctx, o)
}

func planRepair(s *v1alpha1.RepairSpec) plan.Repair {
	if s == nil {
		return plan.Repair{}
	}
	r := plan.Repair{
		Manual: s.Mode == v1alpha1.RepairManual, ReplaceOnLostNode: s.LostNode == v1alpha1.LostNodeReplace,
		RecoverQuorum: s.QuorumLoss == v1alpha1.QuorumLossRecover,
	}
	if s.GracePeriod != nil {
		r.Grace = s.GracePeriod.Duration
	}
	return r
}

// toPlannerSpec converts the spec to the planner's input.
func planSpec(s *v1alpha1.MetaStoreClusterSpec) plan.Spec {
	f := plan.Spec{
		Replicas: int(s.Replicas), VolumeBytes: s.Storage.Size.Value(),
		Paused: s.Paused, Hibernated: s.Hibernated,
		Repair: planRepair(s.Repair),
	}
	if u := s.Update; u != nil {
		f.OnDelete = u.Strategy == v1alpha1.UpdateOnDelete
		f.MinReady = time.Duration(ptr.Deref(u.MinReadySeconds, 0)) * time.Second
	}
	return f
}

// isBootstrapped reports whether the cluster has ever served. The evidence is a responding quorum, a member
// ID on a PVC, a ConfigMap with the cluster state "existing", or the status.
func (o *observation) bootstrapped() bool {
	if o.state.MembershipKnown || o.cluster.Status.ClusterID != "" || holdsRestoredData(RestoreMark(o.pvcs[SeedOrdinal])) {
		return true
	}
	if first := o.pvcs[SeedOrdinal]; first != nil && RestoreMark(first) == nil && restoredBy(nil, first.Annotations[resources.AnnotationToken]) {
		return true // a restore has finished on this PVC, possibly before any member was recorded
	}
	for _, v := range o.state.Volumes {
		if v.Member != 0 {
			return true
		}
	}
	if o.cluster.Spec.Bootstrap != nil {
		return false // a restored cluster's ConfigMap says "existing" from the start, and the restore may still fail
	}
	for _, e := range o.existingMemberConfigs() {
		if !e.NewCluster {
			return true
		}
	}
	return false
}

// findObjectsToApply finds the objects that must be applied.
func (r *Reconciler) diff(ctx context.Context, o *observation) error {
	if o.statefulSet != nil {
		o.state.StatefulSet = &plan.StatefulSet{
			Replicas:             int(replicasOf(o.statefulSet)),
			Observed:             o.statefulSet.Status.ObservedGeneration >= o.statefulSet.Generation,
			Revision:             o.statefulSet.Status.UpdateRevision,
			Terminating:          o.statefulSet.DeletionTimestamp != nil,
			ClaimTemplateDiffers: o.claimTemplateDiffers(),
			Modes:                resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations),
		}
		var err error
		if o.state.StatefulSet.PodCreateError, err = r.podCreateError(ctx, o); err != nil {
			return err
		}
	}
	o.modes, o.domains = plan.NextTLSModes(&o.state), r.keyspaceDomains(ctx, o)
	if o.statefulSet != nil {
		o.state.StatefulSet.Differs = o.specErr == nil && r.needsApply(o, statefulSetKey(o), r.desiredStatefulSet(o, int(replicasOf(o.statefulSet))), o.statefulSet)
	}
	o.state.ConfigMapDiffers = o.specErr == nil && r.needsApply(o, configMapKey(o), r.desiredConfigMap(o), o.configMap)
	return r.diffObjects(ctx, o)
}

func (r *Reconciler) diffObjects(ctx context.Context, o *observation) error {
	b, name := r.builder(o), o.cluster.Name
	peers, err := fetchManaged(ctx, r, o, "Service", resources.PeerServiceName(name), &corev1.Service{})
	if err != nil {
		return err
	}
	r.queueIfChanged(o, "Service/", kube.WithAppliedHash(b.PeerService()), peers)
	// Members can run without the objects below.
	o.state.NameConflicts = o.nameConflictMessage()
	clients, err := fetchManaged(ctx, r, o, "Service", resources.ClientServiceName(name), &corev1.Service{})
	if err != nil {
		return err
	}
	r.queueIfChanged(o, "Service/", kube.WithAppliedHash(b.ClientService()), clients)
	budget, err := fetchManaged(ctx, r, o, "PodDisruptionBudget", resources.PDBName(name), &policyv1.PodDisruptionBudget{})
	if err != nil {
		return err
	}
	if atRisk := o.state.DataAtRisk(); budget == nil || o.state.MembershipKnown || atRisk {
		r.queueIfChanged(o, "PodDisruptionBudget/", kube.WithAppliedHash(b.PodDisruptionBudget(o.voters(), atRisk)), budget)
	}
	r.diffPolicy(ctx, o)
	r.diffKeyspaceDNS(ctx, o, clients)
	o.state.ObjectsToApply, o.state.ContestedObjects = o.applyOrder, o.contested
	return nil
}

// statefulSetKey and configMapKey return the "Kind/name" of the two objects that have their own planner
// steps.
func statefulSetKey(o *observation) string {
	return "StatefulSet/" + resources.StatefulSetName(o.cluster.Name)
}
func configMapKey(o *observation) string {
	return "ConfigMap/" + resources.ConfigMapName(o.cluster.Name)
}

// needsApply reports whether an object must be applied now. An object that someone else keeps reverting is
// recorded as contested during the backoff between attempts.
func (r *Reconciler) needsApply(o *observation, name string, desired, live client.Object) bool {
	apply, contest := r.contests.NeedsApply(client.ObjectKeyFromObject(o.cluster), name, desired, live, o.now)
	if contest != "" {
		o.contested = append(o.contested, contest)
	}
	return apply
}

// queueIfChanged queues an object for applying if it is missing or out of date, unless an unmanaged object
// has its name.
func (r *Reconciler) queueIfChanged(o *observation, kind string, desired, live client.Object) {
	if name := kind + desired.GetName(); !slices.Contains(o.conflicts, name) && r.needsApply(o, name, desired, live) {
		o.queueObject(name, desired)
	}
}

func (o *observation) queueObject(name string, desired client.Object) {
	if o.toApply[name] == nil {
		o.applyOrder = append(o.applyOrder, name)
	}
	o.toApply[name] = desired
}

// voterCount returns the number of voters, or the desired number if the membership is unknown.
func (o *observation) voters() int {
	if !o.state.MembershipKnown {
		return o.state.Spec.Replicas
	}
	n := 0
	for _, m := range o.state.Members {
		if !m.Learner {
			n++
		}
	}
	return n
}

func (r *Reconciler) builder(o *observation) resources.Builder {
	return resources.NewBuilder(o.expanded, r.defaultImage(o), o.tuning).WithTLSModes(o.modes).WithCertificates(o.tls.mountedName).
		WithKeyspaceDomains(o.domains).WithAdminCA(o.adminCAMounted()).WithUIDPolicy(r.UIDPolicy, slices.Collect(maps.Values(o.pods))...)
}

// desiredConfigMap returns the ConfigMap with the members' startup configuration, built from
// plan.MemberConfigs. While the membership is unknown, the existing entries are kept.
func (r *Reconciler) desiredConfigMap(o *observation) *corev1.ConfigMap {
	entries, ok := plan.MemberConfigs(o.state)
	if written := o.existingMemberConfigs(); !ok && len(written) > 0 && o.state.ConfiguredRecoveryID == "" && ConfigMapToken(o.configMap) == o.clusterToken() {
		entries = written
	}
	members := make([]resources.MemberConfig, 0, len(entries))
	for _, e := range entries {
		members = append(members, resources.MemberConfig{Ordinal: e.Ordinal, NewCluster: e.NewCluster, Peers: e.Peers, RecoveryID: e.RecoveryID, TLSPeers: e.TLSPeers})
	}
	return kube.WithAppliedHash(r.builder(o).WithToken(o.clusterToken()).ConfigMap(members, o.modesInUse()...))
}

// tlsModesInUse returns the TLS modes of all pods and of the pod template. The ConfigMap has a configuration
// for each of them, because a restarted container needs the one that matches its pod's modes.
func (o *observation) modesInUse() []v1alpha1.TLSModes {
	var out []v1alpha1.TLSModes
	for _, ordinal := range ordinals(o.pods) {
		out = append(out, o.podTLSModes(ordinal))
	}
	if o.statefulSet != nil {
		out = append(out, resources.TLSModesFromAnnotations(o.statefulSet.Spec.Template.Annotations))
	}
	return out
}

// existingMemberConfigs parses the member configurations in the members' ConfigMap.
func (o *observation) existingMemberConfigs() []plan.MemberConfig {
	if o.configMap == nil {
		return nil
	}
	var out []plan.MemberConfig
	seen := map[int]bool{} // a pod has one file per TLS mode in use
	for _, key := range slices.Sorted(maps.Keys(o.configMap.Data)) {
		pod, _, _ := strings.Cut(key, ".")
		ordinal, ok := resources.Ordinal(o.cluster.Name, pod)
		var file struct {
			Cluster string `json:"initial-cluster"`
			State   string `json:"initial-cluster-state"`
			Force   string `json:"force-new-cluster-once"`
		}
		if !ok || seen[ordinal] || yaml.Unmarshal([]byte(o.configMap.Data[key]), &file) != nil {
			continue
		}
		seen[ordinal] = true
		e := plan.MemberConfig{Ordinal: ordinal, NewCluster: file.State == "new", RecoveryID: file.Force}
		for _, peer := range strings.Split(file.Cluster, ",") {
			name, url, _ := strings.Cut(peer, "=")
			p, ok := resources.Ordinal(o.cluster.Name, name)
			if !ok {
				continue
			}
			e.Peers = append(e.Peers, p)
			if strings.HasPrefix(url, "https:") {
				e.TLSPeers = append(e.TLSPeers, p)
			}
		}
		out = append(out, e)
	}
	return out
}

// desiredStatefulSet returns the desired StatefulSet. It keeps the volume claim templates of the live
// StatefulSet, because they are immutable.
func (r *Reconciler) desiredStatefulSet(o *observation, replicas int) *appsv1.StatefulSet {
	set := r.builder(o).WithToken(o.clusterToken()).WithArchitectures(r.nextArchitectures(o)).StatefulSet(replicas)
	if o.keepsImage() {
		setImage(&set.Spec.Template.Spec, o.appliedImage())
	}
	set.Annotations = o.withImageAnnotation(set.Annotations, containerImage(&set.Spec.Template.Spec))
	set = kube.WithAppliedHash(set)
	if o.statefulSet != nil {
		set.Spec.VolumeClaimTemplates = o.statefulSet.Spec.DeepCopy().VolumeClaimTemplates
	}
	return set
}

func replicasOf(set *appsv1.StatefulSet) int32 {
	if set.Spec.Replicas == nil {
		return 1
	}
	return *set.Spec.Replicas
}

// lastOperation returns the current operation from the status. The planner measures its timeouts from the
// operation's start time.
func (o *observation) lastOperation() plan.Operation {
	s := o.cluster.Status.Operation
	if s == nil {
		return plan.Operation{Ordinal: -1}
	}
	op := plan.Operation{Type: s.Type, Ordinal: -1, Reason: s.Step}
	if ordinal, ok := resources.Ordinal(o.cluster.Name, s.Member); ok {
		op.Ordinal = ordinal
	}
	if s.StartedAt != nil {
		op.StartedAt = s.StartedAt.Time
	}
	return op
}
