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
	// operatorNamespace is the namespace in which the operator is installed by default.
	operatorNamespace = "metastore-system"
)

// observeCluster reads a cluster and its related objects. Only the MetaStoreCluster must be readable: the
// user may lack other permissions, so other failures only print a warning.
func (s *session) observe(ctx context.Context, name string) (*advice.Facts, error) {
	c, err := s.findCluster(ctx, name)
	if err != nil {
		return nil, err
	}
	f := &advice.Facts{Cluster: c}
	f.Pods, err = s.memberPods(ctx, c)
	s.warn(err)
	f.PVCs, err = kubeapi.PVCs.List(ctx, s.api, c.Namespace, labels.FormatLabels(resources.SelectorLabels(c.Name)))
	s.warn(err)
	f.Keyspaces, err = s.listKeyspaces(ctx, c)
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
		s.logf("Warning: %v", err)
	}
}

func (s *session) memberPods(ctx context.Context, c *v1alpha1.MetaStoreCluster) ([]corev1.Pod, error) {
	return kubeapi.Pods.List(ctx, s.api, c.Namespace, labels.FormatLabels(resources.SelectorLabels(c.Name)))
}

// listKeyspaces returns the cluster's MetaStoreKeyspaces from all namespaces, or only from the cluster's
// namespace if the user lacks permission for the others.
func (s *session) listKeyspaces(ctx context.Context, c *v1alpha1.MetaStoreCluster) ([]v1alpha1.MetaStoreKeyspace, error) {
	if c.Spec.Keyspaces == nil {
		return nil, nil
	}
	all, err := kubeapi.Keyspaces.List(ctx, s.api, "", "")
	if apierrors.IsForbidden(err) {
		if allowed := c.Spec.Keyspaces.AllowedNamespaces; allowed != nil && allowed.From != v1alpha1.NamespacesSame {
			s.logf("Warning: you are not permitted to list MetaStoreKeyspaces in other namespaces, so they are not shown")
		}
		all, err = kubeapi.Keyspaces.List(ctx, s.api, c.Namespace, "")
	}
	return slices.DeleteFunc(all, func(k v1alpha1.MetaStoreKeyspace) bool {
		return k.Spec.ClusterRef.Name != c.Name || cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace) != c.Namespace
	}), err
}

func (s *session) observeBackups(ctx context.Context, f *advice.Facts) (err error) {
	whole := backupTarget{cluster: f.Cluster.Name}
	if f.Backups, f.Schedules, err = s.listBackups(ctx, whole); err != nil {
		return err
	}
	restores, err := kubeapi.Restores.List(ctx, s.api, s.namespace, "")
	f.Restores = slices.DeleteFunc(restores, func(r v1alpha1.MetaStoreRestore) bool { return r.Spec.ClusterName != whole.cluster })
	return err
}

// backupTarget identifies what a backup or restore applies to: a whole cluster or one MetaStoreKeyspace. Only
// one of the names is set.
type backupTarget struct{ cluster, keyspace string }

func targetFromSpec(spec *v1alpha1.MetaStoreBackupSpec) backupTarget {
	if spec.KeyspaceRef != nil {
		return backupTarget{keyspace: spec.KeyspaceRef.Name}
	}
	return backupTarget{cluster: spec.ClusterRef.Name}
}

func (s backupTarget) name() string { return s.cluster + s.keyspace }

func (s backupTarget) String() string {
	if s.keyspace != "" {
		return "keyspace " + s.keyspace
	}
	return "cluster " + s.cluster
}

func (s *session) listBackups(ctx context.Context, target ...backupTarget) ([]v1alpha1.MetaStoreBackup, []v1alpha1.MetaStoreBackupSchedule, error) {
	backups, err := kubeapi.Backups.List(ctx, s.api, s.namespace, "")
	if err != nil {
		return nil, nil, err
	}
	schedules, err := kubeapi.Schedules.List(ctx, s.api, s.namespace, "")
	return slices.DeleteFunc(backups, func(b v1alpha1.MetaStoreBackup) bool { return !slices.Contains(target, targetFromSpec(&b.Spec)) }),
		slices.DeleteFunc(schedules, func(o v1alpha1.MetaStoreBackupSchedule) bool {
			return !slices.Contains(target, targetFromSpec(&o.Spec.Template.Spec))
		}), err
}

// operators returns the operator Deployments that watch the session's namespace. complete reports whether all
// namespaces could be searched.
func (s *session) operators(ctx context.Context) (deployments []appsv1.Deployment, complete bool) {
	deployments, err := kubeapi.Deployments.List(ctx, s.api, "", operatorSelector)
	if complete = err == nil; !complete {
		for _, namespace := range slices.Compact([]string{s.namespace, operatorNamespace}) {
			some, _ := kubeapi.Deployments.List(ctx, s.api, namespace, operatorSelector) // tenants usually lack this permission
			deployments = append(deployments, some...)
		}
	}
	return slices.DeleteFunc(deployments, func(d appsv1.Deployment) bool {
		return slices.ContainsFunc(d.Spec.Template.Spec.Containers[0].Args, func(arg string) bool {
			only, ok := strings.CutPrefix(arg, "--namespace=")
			return ok && only != "" && only != s.namespace && !strings.HasPrefix(only, "$")
		})
	}), complete
}

// foreignMembers returns the IDs of the members that have no pod and are therefore missing from the cluster's
// status.
func (s *session) foreignMembers(ctx context.Context, f *advice.Facts) (ids []string, err error) {
	out, err := s.queryMember(ctx, f, "", "ctl", "member", "list", "--write-out=json")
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
		return nil, fmt.Errorf("parse the member list: %w", err)
	}
	// A member that the operator has just added may not be in the status yet, so also match on the peer URL.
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
