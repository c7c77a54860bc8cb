package plugin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

const (
	operatorSelector = "app.kubernetes.io/name=metastore-operator"
	// operatorNamespace is where the operator usually is.
	operatorNamespace = "metastore-system"
)

// observe reads a cluster and what belongs to it. Only the cluster itself has to be readable: a person may lack
// other rights. A warning says what is missing.
func (s *session) observe(ctx context.Context, name string) (*advice.Facts, error) {
	c, err := s.findCluster(ctx, name)
	if err != nil {
		return nil, err
	}
	f := &advice.Facts{Cluster: c}
	f.Pods, err = s.memberPods(ctx, c)
	s.warn(err)
	f.Claims, err = kubeapi.Claims.List(ctx, s.api, c.Namespace, labels.FormatLabels(resources.SelectorLabels(c.Name)))
	s.warn(err)
	f.Keyspaces, err = s.keyspacesOf(ctx, c)
	s.warn(err)
	s.warn(s.observeBackups(ctx, f))
	f.Operators, f.OperatorsKnown = s.operators(ctx)
	if f.Condition(v1alpha1.ConditionStalled).Reason == plan.ReasonForeignMember {
		f.ForeignMembers, err = s.foreignMembers(ctx, f)
		s.warn(err)
	}
	return f, ctx.Err()
}

func (s *session) warn(err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		s.say("Warning: %v", err)
	}
}

func (s *session) memberPods(ctx context.Context, c *v1alpha1.MetaStoreCluster) ([]corev1.Pod, error) {
	return kubeapi.Pods.List(ctx, s.api, c.Namespace, labels.FormatLabels(resources.SelectorLabels(c.Name)))
}

// keyspacesOf looks into all namespaces if the person may do so.
func (s *session) keyspacesOf(ctx context.Context, c *v1alpha1.MetaStoreCluster) ([]v1alpha1.MetaStoreKeyspace, error) {
	if c.Spec.Keyspaces == nil {
		return nil, nil
	}
	all, err := kubeapi.Keyspaces.List(ctx, s.api, "", "")
	if apierrors.IsForbidden(err) {
		if allowed := c.Spec.Keyspaces.AllowedNamespaces; allowed != nil && allowed.From != v1alpha1.NamespacesSame {
			s.say("Warning: you may not list the MetaStoreKeyspaces of other namespaces, so they are missing here")
		}
		all, err = kubeapi.Keyspaces.List(ctx, s.api, c.Namespace, "")
	}
	return slices.DeleteFunc(all, func(k v1alpha1.MetaStoreKeyspace) bool {
		return k.Spec.ClusterRef.Name != c.Name || cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace) != c.Namespace
	}), err
}

func (s *session) observeBackups(ctx context.Context, f *advice.Facts) (err error) {
	whole := subject{cluster: f.Cluster.Name}
	if f.Backups, f.Schedules, err = s.backupsOf(ctx, whole); err != nil {
		return err
	}
	restores, err := kubeapi.Restores.List(ctx, s.api, s.namespace, "")
	f.Restores = slices.DeleteFunc(restores, func(r v1alpha1.MetaStoreRestore) bool { return r.Spec.ClusterName != whole.cluster })
	return err
}

// subject is what a backup has: a whole cluster, or one MetaStoreKeyspace. One of the names is empty.
type subject struct{ cluster, keyspace string }

func subjectOf(spec *v1alpha1.MetaStoreBackupSpec) subject {
	if spec.KeyspaceRef != nil {
		return subject{keyspace: spec.KeyspaceRef.Name}
	}
	return subject{cluster: spec.ClusterRef.Name}
}

func (s subject) name() string { return s.cluster + s.keyspace }

func (s subject) String() string {
	if s.keyspace != "" {
		return "the keyspace " + s.keyspace
	}
	return "the cluster " + s.cluster
}

func (s *session) backupsOf(ctx context.Context, of ...subject) ([]v1alpha1.MetaStoreBackup, []v1alpha1.MetaStoreBackupSchedule, error) {
	backups, err := kubeapi.Backups.List(ctx, s.api, s.namespace, "")
	if err != nil {
		return nil, nil, err
	}
	schedules, err := kubeapi.Schedules.List(ctx, s.api, s.namespace, "")
	return slices.DeleteFunc(backups, func(b v1alpha1.MetaStoreBackup) bool { return !slices.Contains(of, subjectOf(&b.Spec)) }),
		slices.DeleteFunc(schedules, func(o v1alpha1.MetaStoreBackupSchedule) bool {
			return !slices.Contains(of, subjectOf(&o.Spec.Template.Spec))
		}), err
}

// operators returns the operators that look after the namespace. all says that there are no others.
func (s *session) operators(ctx context.Context) (found []appsv1.Deployment, all bool) {
	found, err := kubeapi.Deployments.List(ctx, s.api, "", operatorSelector)
	if all = err == nil; !all {
		for _, namespace := range slices.Compact([]string{s.namespace, operatorNamespace}) {
			some, _ := kubeapi.Deployments.List(ctx, s.api, namespace, operatorSelector) // tenants usually may not
			found = append(found, some...)
		}
	}
	return slices.DeleteFunc(found, func(d appsv1.Deployment) bool {
		return slices.ContainsFunc(d.Spec.Template.Spec.Containers[0].Args, func(arg string) bool {
			only, ok := strings.CutPrefix(arg, "--namespace=")
			return ok && only != "" && only != s.namespace && !strings.HasPrefix(only, "$")
		})
	}), all
}

// foreignMembers returns the IDs of the members that the status lacks, since they belong to no pod.
func (s *session) foreignMembers(ctx context.Context, f *advice.Facts) (ids []string, err error) {
	out, err := s.ask(ctx, f, "", "ctl", "member", "list", "--write-out=json")
	if err != nil {
		return nil, err
	}
	var list struct {
		Members []struct {
			ID       uint64
			PeerURLs []string
		}
	}
	if err := json.Unmarshal(out, &list); err != nil {
		return nil, fmt.Errorf("read the list of members: %w", err)
	}
	// The status may lack a member that the operator has just added, so its address counts, too.
	domain := strings.TrimPrefix(resources.MemberHost(f.Cluster, 0), resources.PodName(f.Cluster.Name, 0))
	for _, m := range list.Members {
		id := fmt.Sprintf("%x", m.ID)
		hasPod := slices.ContainsFunc(m.PeerURLs, func(url string) bool { return strings.Contains(url, domain+":") })
		if !hasPod && !slices.ContainsFunc(f.Cluster.Status.Members, func(own v1alpha1.MemberStatus) bool { return own.ID == id }) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}
