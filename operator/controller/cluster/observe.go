package cluster

import (
	"cmp"
	"context"
	"fmt"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
	"metastore.io/metastore/operator/sanitize"
	"metastore.io/metastore/operator/tuning"
)

// observation is a cluster as it is at one time: its objects, what its members answer,
// and what follows from both. observe makes it, and then it is only read, except that
// changePolicy, changeKeyspaces and changeGroups note their results.
type observation struct {
	now time.Time
	// reader reads objects from the caches, or from the API server.
	reader  client.Reader
	cluster *v1alpha1.MetaStoreCluster
	// set and settings are nil when they do not exist.
	set      *appsv1.StatefulSet
	settings *corev1.ConfigMap
	pods     map[int]*corev1.Pod
	claims   map[int]*corev1.PersistentVolumeClaim
	// filledBy is the request of the restore that the members' data come from; empty if that is not
	// known. Older operators did not list it at the claims.
	filledBy string
	access   member.Access
	view     member.View
	// grown is a copy of cluster whose spec has the size that the volumes have grown to.
	grown  *v1alpha1.MetaStoreCluster
	tuning v1alpha1.EffectiveTuning
	// invalid is the reason why the spec cannot be carried out; nil: it can.
	invalid error
	// backups and schedules belong to this cluster.
	backups   []v1alpha1.MetaStoreBackup
	schedules []v1alpha1.MetaStoreBackupSchedule
	tls       tlsFacts
	auth      authFacts
	policy    policyFacts
	keyspaces keyspaceFacts
	upgrade   upgradeFacts
	// groups is what the status says of the Raft groups; nil where the operator does not look after them.
	groups *v1alpha1.GroupsStatus
	// modes are the TLS modes that the pod template is to have now.
	modes v1alpha1.TLSModes
	// domains are the domains of keyspaces that members are to know.
	domains []string
	// wanted are the objects to apply since they are missing or differ, by "Kind/name";
	// order is the order in which to apply them.
	wanted map[string]client.Object
	order  []string
	// owners are the owners of the operator's Secrets that exist, by the Secret's name.
	owners map[string][]metav1.OwnerReference
	// taken are somebody else's objects with names that the operator needs, by "Kind/name".
	taken []string
	// misleading is another MetaStoreCluster that has the Service with the name for clients of this
	// one; empty if there is none.
	misleading string
	// contested has a sentence for each object that the operator does not apply now, because
	// somebody else undoes its changes each time.
	contested []string
	world     plan.World
}

func (r *Reconciler) newObservation(reader client.Reader, cluster *v1alpha1.MetaStoreCluster) *observation {
	return &observation{now: r.Now(), reader: reader, cluster: cluster, wanted: map[string]client.Object{}, owners: map[string][]metav1.OwnerReference{}}
}

func (r *Reconciler) observe(ctx context.Context, reader client.Reader, cluster *v1alpha1.MetaStoreCluster) (*observation, error) {
	o := r.newObservation(reader, cluster)
	var err error
	if o.set, err = fetchOwn(ctx, r, o, "StatefulSet", resources.SetName(cluster.Name), &appsv1.StatefulSet{}); err != nil {
		return nil, err
	}
	if o.settings, err = fetchOwn(ctx, r, o, "ConfigMap", resources.MembersName(cluster.Name), &corev1.ConfigMap{}); err != nil {
		return nil, err
	}
	if err := r.observePods(ctx, o); err != nil {
		return nil, err
	}
	if err := r.observeClaims(ctx, o); err != nil {
		return nil, err
	}
	if err := r.observeBackups(ctx, o); err != nil {
		return nil, err
	}
	o.grown = o.withGrownVolumes()
	o.tuning, o.invalid = tuning.Derive(&o.grown.Spec)
	o.invalid = cmp.Or(sanitize.Err(cluster), o.invalid)
	if had := cluster.Status.EffectiveTuning; had != nil {
		o.tuning.QuotaBackendBytes = tuning.Keep(&o.grown.Spec, had.QuotaBackendBytes, o.tuning.QuotaBackendBytes)
	}
	if err := r.observeTLS(ctx, o); err != nil {
		return nil, err
	}
	if err := r.observeAuth(ctx, o); err != nil {
		return nil, err
	}
	credentials, err := o.credentials()
	if err != nil {
		return nil, err
	}
	o.access = r.Members(cluster, credentials)
	o.view = o.access.Look(ctx, o.endpoints())
	r.keepPassword(o)
	if err := r.makeWorld(ctx, o); err != nil {
		return nil, err
	}
	return o, nil
}

func (r *Reconciler) observePods(ctx context.Context, o *observation) error {
	list := &corev1.PodList{}
	if err := o.reader.List(ctx, list, ofMembers(client.ObjectKeyFromObject(o.cluster))...); err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	o.pods = map[int]*corev1.Pod{}
	for i := range list.Items {
		if ordinal, ok := resources.Ordinal(o.cluster.Name, list.Items[i].Name); ok {
			o.pods[ordinal] = &list.Items[i]
		}
	}
	return nil
}

func (r *Reconciler) observeClaims(ctx context.Context, o *observation) (err error) {
	o.claims, err = MemberClaims(ctx, o.reader, r.Live, client.ObjectKeyFromObject(o.cluster), o.mostMembers(), o.pods)
	return err
}

// mostMembers is how many members the cluster may have had lately. A cluster that sleeps has neither
// pods nor replicas, but its settings still list all members. Without these, it may be any number.
func (o *observation) mostMembers() int {
	if len(o.pods) == 0 && o.settings == nil {
		return MaxMembers
	}
	n := int(o.cluster.Spec.Replicas)
	if o.set != nil {
		n = max(n, int(replicasOf(o.set)))
	}
	for ordinal := range o.pods {
		n = max(n, ordinal+1)
	}
	for _, e := range o.writtenEntries() {
		n = max(n, e.Ordinal+1)
	}
	for _, m := range o.cluster.Status.Members {
		if ordinal, ok := resources.Ordinal(o.cluster.Name, m.Name); ok {
			n = max(n, ordinal+1)
		}
	}
	return n
}

// ofMembers selects the pods and claims of a cluster's members.
func ofMembers(cluster client.ObjectKey) []client.ListOption {
	return []client.ListOption{client.InNamespace(cluster.Namespace), client.MatchingLabels(resources.SelectorLabels(cluster.Name))}
}

// endpoints are the endpoints of members whose servers run. Asking any other would only cost the
// timeout of a Look. Members of an earlier cluster of the same name are left out, since they are
// about to be deleted.
func (o *observation) endpoints() []string {
	var out []string
	if o.set != nil {
		if owner := metav1.GetControllerOf(o.set); owner != nil && owner.UID != o.cluster.UID {
			return nil
		}
	}
	for _, ordinal := range ordinals(o.pods) {
		p := o.pods[ordinal]
		if o.set == nil && o.cluster.Status.ClusterID == "" && metav1.GetControllerOf(p) != nil {
			continue
		}
		if p.Status.PodIP != "" && running(p) {
			out = append(out, o.clientURL(ordinal))
		}
	}
	return out
}

// status returns the status that the member of an ordinal has answered with.
func (o *observation) status(ordinal int) (member.Status, bool) {
	s, ok := o.view.Status[o.clientURL(ordinal)]
	return s, ok
}
