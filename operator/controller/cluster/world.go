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

// buildWorld converts the observation to the planner's input.
func (r *Reconciler) makeWorld(ctx context.Context, o *observation) error {
	c := o.cluster
	o.world = plan.World{
		Now: o.now, Limits: r.Limits, Deleting: c.DeletionTimestamp != nil,
		TLS: o.planTLS(), Auth: o.planAuth(),
		Spec: specFacts(&o.grown.Spec),
		Pods: map[int]plan.Pod{}, Volumes: map[int]plan.Volume{},
		ListKnown: o.view.ListErr == nil && len(o.view.Members) > 0,
		ClusterID: o.view.ClusterID, KnownClusterID: parseID(c.Status.ClusterID),
		Operation: o.lastOperation(), Leftover: o.leftover(),
	}
	w := &o.world
	if o.invalid != nil {
		w.SpecError = o.invalid.Error()
	}
	if w.ListKnown {
		w.Members = o.memberFacts()
	}
	for ordinal, p := range o.pods {
		f := podFacts(p)
		if err := r.nodeFacts(ctx, o.now, p.Spec.NodeName, &f); err != nil {
			return fmt.Errorf("get node %s: %w", p.Spec.NodeName, err)
		}
		w.Pods[ordinal] = f
	}
	for ordinal, claim := range o.claims {
		f, err := r.volumeFacts(ctx, claim, w.Spec.VolumeBytes, c.Spec.Storage.AutoGrow != nil)
		if err != nil {
			return fmt.Errorf("get storage class of %s: %w", claim.Name, err)
		}
		if f.OtherClass = o.otherClass(claim.Spec.StorageClassName); f.OtherClass && w.ClassMissing == "" {
			if w.ClassMissing, err = r.unknownClass(ctx, c.Spec.Storage.StorageClassName); err != nil {
				return fmt.Errorf("get the storage class in the spec: %w", err)
			}
		}
		if !w.Pods[ordinal].Ready {
			if f.NodeGone, err = r.boundToLostNode(ctx, claim); err != nil {
				return err
			}
		}
		f.Owned, f.HasFinalizer = ownedBy(claim, c), isHeld(claim)
		f.Unmarked = len(resources.KeepFromArgoCD(claim.Annotations))+len(missingLabels(c, claim)) > 0
		w.Volumes[ordinal] = f
	}
	o.growthFacts(r.Limits.GrowTimeout)
	if err := r.restoreFacts(ctx, o); err != nil {
		return err
	}
	o.backupFacts()
	w.KeyspaceBackups = r.keyspaceBackups(ctx, o)
	if err := r.checkBackups(ctx, o); err != nil {
		return err
	}
	if err := r.namespaceFacts(ctx, o); err != nil {
		return err
	}
	o.recoveryFacts()
	o.storageFacts()
	return r.compare(ctx, o)
}

func repairSpec(s *v1alpha1.RepairSpec) plan.Repair {
	if s == nil {
		return plan.Repair{}
	}
	r := plan.Repair{
		Manual: s.Mode == v1alpha1.RepairManual, ReplaceLost: s.LostNode == v1alpha1.LostNodeReplace,
		RecoverQuorum: s.QuorumLoss == v1alpha1.QuorumLossRecover,
	}
	if s.GracePeriod != nil {
		r.Grace = s.GracePeriod.Duration
	}
	return r
}

// planSpec converts the spec to the planner's input.
func specFacts(s *v1alpha1.MetaStoreClusterSpec) plan.Spec {
	f := plan.Spec{
		Replicas: int(s.Replicas), VolumeBytes: s.Storage.Size.Value(),
		Paused: s.Paused, Hibernated: s.Hibernated,
		Repair: repairSpec(s.Repair),
	}
	if u := s.Update; u != nil {
		f.OnDelete = u.Strategy == v1alpha1.UpdateOnDelete
		f.MinReady = time.Duration(ptr.Deref(u.MinReadySeconds, 0)) * time.Second
	}
	return f
}

// bootstrapped reports whether the cluster has ever served. The evidence is a responding quorum, a member ID
// on a PVC, a ConfigMap with the cluster state "existing", or the status.
func (o *observation) bootstrapped() bool {
	if o.world.ListKnown || o.cluster.Status.ClusterID != "" || holdsRestored(RestoreMark(o.claims[Seed])) {
		return true
	}
	if first := o.claims[Seed]; first != nil && RestoreMark(first) == nil && restoredBy(nil, first.Annotations[resources.AnnotationToken]) {
		return true // a restore has finished on this PVC, possibly before any member was recorded
	}
	for _, v := range o.world.Volumes {
		if v.Member != 0 {
			return true
		}
	}
	if o.cluster.Spec.Bootstrap != nil {
		return false // its ConfigMap says "existing" from the start, and the restore may still fail
	}
	for _, e := range o.writtenEntries() {
		if !e.NewCluster {
			return true
		}
	}
	return false
}

// diff finds the objects that must be applied.
func (r *Reconciler) compare(ctx context.Context, o *observation) error {
	if o.set != nil {
		o.world.StatefulSet = &plan.StatefulSet{
			Replicas:     int(replicasOf(o.set)),
			Observed:     o.set.Status.ObservedGeneration >= o.set.Generation,
			Revision:     o.set.Status.UpdateRevision,
			Terminating:  o.set.DeletionTimestamp != nil,
			ClaimsDiffer: o.claimsDiffer(),
			Modes:        resources.Modes(o.set.Spec.Template.Annotations),
		}
		var err error
		if o.world.StatefulSet.Refused, err = r.podRefusal(ctx, o); err != nil {
			return err
		}
	}
	o.modes, o.domains = plan.NextTLSModes(&o.world), r.keyspaceDomains(ctx, o)
	if o.set != nil {
		o.world.StatefulSet.Differs = o.invalid == nil && r.differsNow(o, setObject(o), r.setWithReplicas(o, int(replicasOf(o.set))), o.set)
	}
	o.world.SettingsDiffer = o.invalid == nil && r.differsNow(o, settingsObject(o), r.wantedSettings(o), o.settings)
	return r.compareObjects(ctx, o)
}

func (r *Reconciler) compareObjects(ctx context.Context, o *observation) error {
	b, name := r.builder(o), o.cluster.Name
	peers, err := fetchOwn(ctx, r, o, "Service", resources.PeerServiceName(name), &corev1.Service{})
	if err != nil {
		return err
	}
	r.want(o, "Service/", kube.Stamp(b.PeerService()), peers)
	// Members can run without the objects below.
	o.world.NamesTaken = o.takenNames()
	clients, err := fetchOwn(ctx, r, o, "Service", resources.ClientServiceName(name), &corev1.Service{})
	if err != nil {
		return err
	}
	r.want(o, "Service/", kube.Stamp(b.ClientService()), clients)
	budget, err := fetchOwn(ctx, r, o, "PodDisruptionBudget", resources.BudgetName(name), &policyv1.PodDisruptionBudget{})
	if err != nil {
		return err
	}
	if atRisk := o.world.DataAtRisk(); budget == nil || o.world.ListKnown || atRisk {
		r.want(o, "PodDisruptionBudget/", kube.Stamp(b.PodDisruptionBudget(o.voters(), atRisk)), budget)
	}
	r.comparePolicy(ctx, o)
	r.compareKeyspaces(ctx, o, clients)
	o.world.ObjectsToApply, o.world.ContestedObjects = o.order, o.contested
	return nil
}

// statefulSetKey and configMapKey return the "Kind/name" of the two objects that have their own planner
// steps.
func setObject(o *observation) string { return "StatefulSet/" + resources.SetName(o.cluster.Name) }
func settingsObject(o *observation) string {
	return "ConfigMap/" + resources.MembersName(o.cluster.Name)
}

// needsApply reports whether an object must be applied now. An object that someone else keeps reverting is
// recorded as contested during the backoff between attempts.
func (r *Reconciler) differsNow(o *observation, name string, wanted, live client.Object) bool {
	apply, contest := r.contests.Differs(client.ObjectKeyFromObject(o.cluster), name, wanted, live, o.now)
	if contest != "" {
		o.contested = append(o.contested, contest)
	}
	return apply
}

// queueIfChanged queues an object for applying if it is missing or out of date, unless an unmanaged object
// has its name.
func (r *Reconciler) want(o *observation, kind string, wanted, live client.Object) {
	if name := kind + wanted.GetName(); !slices.Contains(o.taken, name) && r.differsNow(o, name, wanted, live) {
		o.wantObject(name, wanted)
	}
}

func (o *observation) wantObject(name string, wanted client.Object) {
	if o.wanted[name] == nil {
		o.order = append(o.order, name)
	}
	o.wanted[name] = wanted
}

// voters returns the number of voters, or the desired number if the membership is unknown.
func (o *observation) voters() int {
	if !o.world.ListKnown {
		return o.world.Spec.Replicas
	}
	n := 0
	for _, m := range o.world.Members {
		if !m.Learner {
			n++
		}
	}
	return n
}

func (r *Reconciler) builder(o *observation) resources.Builder {
	return resources.For(o.grown, r.defaultImage(o), o.tuning).WithModes(o.modes).WithCertificates(o.tls.mounted).
		WithKeyspaceDomains(o.domains).WithAdministrators(o.administratorsMounted()).WithUsers(r.Users, slices.Collect(maps.Values(o.pods))...)
}

// desiredConfigMap returns the ConfigMap with the members' startup configuration, built from
// plan.MemberConfigs. While the membership is unknown, the existing entries are kept.
func (r *Reconciler) wantedSettings(o *observation) *corev1.ConfigMap {
	entries, ok := plan.MemberConfigs(o.world)
	if written := o.writtenEntries(); !ok && len(written) > 0 && o.world.SettingsRecovery == "" && SettingsToken(o.settings) == o.token() {
		entries = written
	}
	members := make([]resources.MemberConfig, 0, len(entries))
	for _, e := range entries {
		members = append(members, resources.MemberConfig{Ordinal: e.Ordinal, NewCluster: e.NewCluster, Peers: e.Peers, RecoveryWord: e.RecoveryWord, TLSPeers: e.TLSPeers})
	}
	return kube.Stamp(r.builder(o).WithToken(o.token()).Members(members, o.modesInUse()...))
}

// modesInUse returns the TLS modes of all pods and of the pod template. The ConfigMap has a configuration for
// each of them, because a restarted container needs the one that matches its pod's modes.
func (o *observation) modesInUse() []v1alpha1.TLSModes {
	var out []v1alpha1.TLSModes
	for _, ordinal := range ordinals(o.pods) {
		out = append(out, o.modesOf(ordinal))
	}
	if o.set != nil {
		out = append(out, resources.Modes(o.set.Spec.Template.Annotations))
	}
	return out
}

// existingMemberConfigs parses the member configurations in the members' ConfigMap.
func (o *observation) writtenEntries() []plan.MemberConfig {
	if o.settings == nil {
		return nil
	}
	var out []plan.MemberConfig
	known := map[int]bool{} // a pod has one file per TLS mode in use
	for _, key := range slices.Sorted(maps.Keys(o.settings.Data)) {
		pod, _, _ := strings.Cut(key, ".")
		ordinal, ok := resources.Ordinal(o.cluster.Name, pod)
		var file struct {
			Cluster string `json:"initial-cluster"`
			State   string `json:"initial-cluster-state"`
			Force   string `json:"force-new-cluster-once"`
		}
		if !ok || known[ordinal] || yaml.Unmarshal([]byte(o.settings.Data[key]), &file) != nil {
			continue
		}
		known[ordinal] = true
		e := plan.MemberConfig{Ordinal: ordinal, NewCluster: file.State == "new", RecoveryWord: file.Force}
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
func (r *Reconciler) setWithReplicas(o *observation, replicas int) *appsv1.StatefulSet {
	set := r.builder(o).WithToken(o.token()).WithArchitectures(r.nextArchitectures(o)).StatefulSet(replicas)
	if o.keepsImage() {
		setImage(&set.Spec.Template.Spec, o.appliedImage())
	}
	set.Annotations = o.withImageNote(set.Annotations, containerImage(&set.Spec.Template.Spec))
	set = kube.Stamp(set)
	if o.set != nil {
		set.Spec.VolumeClaimTemplates = o.set.Spec.DeepCopy().VolumeClaimTemplates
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
