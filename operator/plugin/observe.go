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
	"metastore.io/metastore/operator/plugin/advice"
	"metastore.io/metastore/operator/plugin/kubeapi"
	"metastore.io/metastore/operator/resources"
)

const (
	operatorLabelSelector = "app.kubernetes.io/name=metastore-operator"
	// defaultOperatorNamespace is the namespace in which the operator is installed by default.
	defaultOperatorNamespace = "metastore-system"
)

// observeCluster reads a cluster and its related objects. Only the MetaStoreCluster must be readable: the
// user may lack other permissions, so other failures only print a warning.
func (s *cliSession) observeCluster(ctx context.Context, name string) (*advice.ObservedCluster, error) {
	c, err := s.findCluster(ctx, name)
	if err != nil {
		return nil, err
	}
	f := &advice.ObservedCluster{Cluster: c}
	f.MemberPods, err = s.listMemberPods(ctx, c)
	s.warnIfError(err)
	f.MemberPVCs, err = kubeapi.PVCs.List(ctx, s.kubeClient, c.Namespace, labels.FormatLabels(resources.SelectorLabels(c.Name)))
	s.warnIfError(err)
	f.Keyspaces, err = s.listKeyspaces(ctx, c)
	s.warnIfError(err)
	s.warnIfError(s.observeBackups(ctx, f))
	f.OperatorDeployments, f.IsOperatorListComplete = s.listOperatorDeployments(ctx)
	if f.Condition(v1alpha1.ConditionStalled).Reason == v1alpha1.ReasonUnmanagedMember {
		f.MemberIDsWithoutPod, err = s.listMemberIDsWithoutPod(ctx, f)
		s.warnIfError(err)
	}
	return f, ctx.Err()
}

func (s *cliSession) warnIfError(err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		s.logf("Warning: %v", err)
	}
}

func (s *cliSession) listMemberPods(ctx context.Context, c *v1alpha1.MetaStoreCluster) ([]corev1.Pod, error) {
	return kubeapi.Pods.List(ctx, s.kubeClient, c.Namespace, labels.FormatLabels(resources.SelectorLabels(c.Name)))
}

// listKeyspaces returns the cluster's MetaStoreKeyspaces from all namespaces, or only from the cluster's
// namespace if the user lacks permission for the others.
func (s *cliSession) listKeyspaces(ctx context.Context, c *v1alpha1.MetaStoreCluster) ([]v1alpha1.MetaStoreKeyspace, error) {
	if c.Spec.Keyspaces == nil {
		return nil, nil
	}
	all, err := kubeapi.Keyspaces.List(ctx, s.kubeClient, "", "")
	if apierrors.IsForbidden(err) {
		if allowed := c.Spec.Keyspaces.AllowedNamespaces; allowed != nil && allowed.From != v1alpha1.NamespacesSame {
			s.logf("Warning: you are not permitted to list MetaStoreKeyspaces in other namespaces, so they are not shown")
		}
		all, err = kubeapi.Keyspaces.List(ctx, s.kubeClient, c.Namespace, "")
	}
	return slices.DeleteFunc(all, func(k v1alpha1.MetaStoreKeyspace) bool {
		return k.Spec.ClusterRef.Name != c.Name || cmp.Or(k.Spec.ClusterRef.Namespace, k.Namespace) != c.Namespace
	}), err
}

func (s *cliSession) observeBackups(ctx context.Context, f *advice.ObservedCluster) (err error) {
	whole := backupTarget{clusterName: f.Cluster.Name}
	if f.Backups, f.BackupSchedules, err = s.listBackups(ctx, whole); err != nil {
		return err
	}
	restores, err := kubeapi.Restores.List(ctx, s.kubeClient, s.namespace, "")
	f.Restores = slices.DeleteFunc(restores, func(r v1alpha1.MetaStoreRestore) bool { return r.Spec.ClusterName != whole.clusterName })
	return err
}

// backupTarget identifies what a backup or restore applies to: a whole cluster or one MetaStoreKeyspace. Only
// one of the names is set.
type backupTarget struct{ clusterName, keyspaceName string }

func backupTargetFromSpec(spec *v1alpha1.MetaStoreBackupSpec) backupTarget {
	if spec.KeyspaceRef != nil {
		return backupTarget{keyspaceName: spec.KeyspaceRef.Name}
	}
	return backupTarget{clusterName: spec.ClusterRef.Name}
}

func (s backupTarget) name() string { return s.clusterName + s.keyspaceName }

func (s backupTarget) String() string {
	if s.keyspaceName != "" {
		return "keyspace " + s.keyspaceName
	}
	return "cluster " + s.clusterName
}

func (s *cliSession) listBackups(
	ctx context.Context, target ...backupTarget,
) ([]v1alpha1.MetaStoreBackup, []v1alpha1.MetaStoreBackupSchedule, error) {
	backups, err := kubeapi.Backups.List(ctx, s.kubeClient, s.namespace, "")
	if err != nil {
		return nil, nil, err
	}
	schedules, err := kubeapi.Schedules.List(ctx, s.kubeClient, s.namespace, "")
	return slices.DeleteFunc(backups, func(b v1alpha1.MetaStoreBackup) bool {
			return !slices.Contains(target, backupTargetFromSpec(&b.Spec))
		}),
		slices.DeleteFunc(schedules, func(o v1alpha1.MetaStoreBackupSchedule) bool {
			return !slices.Contains(target, backupTargetFromSpec(&o.Spec.Template.Spec))
		}), err
}

// listOperatorDeployments returns the operator Deployments that watch the selected namespace. complete
// reports whether all namespaces could be searched.
func (s *cliSession) listOperatorDeployments(ctx context.Context) (deployments []appsv1.Deployment, complete bool) {
	deployments, err := kubeapi.Deployments.List(ctx, s.kubeClient, "", operatorLabelSelector)
	if complete = err == nil; !complete {
		for _, namespace := range slices.Compact([]string{s.namespace, defaultOperatorNamespace}) {
			// The error is ignored, because tenants are usually not permitted to list the operator's
			// Deployments.
			some, _ := kubeapi.Deployments.List(ctx, s.kubeClient, namespace, operatorLabelSelector)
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

// listMemberIDsWithoutPod returns the IDs of the members that have no pod and are therefore missing from the
// cluster's status.
func (s *cliSession) listMemberIDsWithoutPod(ctx context.Context, f *advice.ObservedCluster) (ids []string, err error) {
	out, err := s.execInMemberAndCaptureOutput(ctx, f, "", "ctl", "member", "list", "--write-out=json")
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
	// A newly added member may be missing from the status. Assume that it has a pod if its peer URL is in the
	// DNS domain of the cluster's pods.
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
