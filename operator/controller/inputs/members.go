package inputs

import (
	"context"
	"fmt"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// resolveMemberEndpoints determines the member URLs that the backup pod connects to. They use TLS only if
// every member has it enabled, because the pod's client cannot mix TLS and plaintext endpoints.
func (f *inputResolver) resolveMemberEndpoints(ctx context.Context) error {
	c := f.Cluster
	list := &corev1.PodList{}
	if err := f.CachedReader.List(ctx, list, client.InNamespace(c.Namespace),
		client.MatchingLabels(resources.SelectorLabels(c.Name))); err != nil {
		return fmt.Errorf("list pods: %w", err)
	}
	var members []int
	secure := true
	for i := range list.Items {
		p := &list.Items[i]
		ordinal, ok := resources.ParsePodOrdinal(c.Name, p.Name)
		if !ok || isLearner(c, p.Name) || memberHasCorruptAlarm(c, p.Name) {
			continue
		}
		members = append(members, ordinal)
		secure = secure && resources.TLSModesFromAnnotations(p.Annotations).Client != v1alpha1.TLSDisabled
		f.MemberConnection.UseAdminCert = f.MemberConnection.UseAdminCert || p.Annotations[resources.AnnotationAdminCA] != ""
	}
	if f.ForArchiver && len(members) > 0 {
		members = archiverEndpointOrdinals(c)
	}
	if len(members) == 0 {
		f.recordCannotStartReason(false, v1alpha1.ReasonSourceClusterNotAvailable,
			"Cluster %s cannot be backed up now: it has no voting member with trustworthy data", c.Name)
		return nil
	}
	slices.Sort(members)
	m := &f.MemberConnection
	m.ClusterID = c.Status.ClusterID
	for _, ordinal := range members {
		m.Endpoints = append(m.Endpoints, resources.ClientURL(c, ordinal, secure))
	}
	return f.resolveCredentials(ctx, secure)
}

// archiverEndpointOrdinals returns the pod ordinals of the members that the change archiver connects to. It picks
// the lowest ordinals, whether or not their pods are running: enough to overlap every quorum, and at least
// three if the cluster has that many. Changing the list restarts the archiver, so it stays the same when
// members restart or the cluster scales between three and five members.
func archiverEndpointOrdinals(c *v1alpha1.MetaStoreCluster) (ordinals []int) {
	replicas := int(c.Spec.Replicas)
	for ordinal := range replicas {
		if len(ordinals) < max(3, replicas/2+1) && !memberHasCorruptAlarm(c, resources.PodName(c.Name, ordinal)) {
			ordinals = append(ordinals, ordinal)
		}
	}
	return ordinals
}

// memberHasCorruptAlarm reports whether the member in a pod has a CORRUPT alarm, which means that its data
// differs from the other members'.
func memberHasCorruptAlarm(c *v1alpha1.MetaStoreCluster, pod string) bool {
	return slices.ContainsFunc(c.Status.Alarms, func(a v1alpha1.AlarmStatus) bool {
		return a.Type == v1alpha1.AlarmCorrupt && a.Member == pod
	})
}

func isLearner(c *v1alpha1.MetaStoreCluster, pod string) bool {
	return slices.ContainsFunc(c.Status.Members, func(m v1alpha1.MemberStatus) bool {
		return m.Name == pod && m.Role == v1alpha1.RoleLearner
	})
}

// resolveCredentials finds the Secrets with the certificates and the root password that the backup pod uses
// to connect to the members. They are the same ones that the operator uses.
func (f *inputResolver) resolveCredentials(ctx context.Context, secure bool) error {
	c := f.Cluster
	m := &f.MemberConnection
	if secure {
		ca, name, err := kube.GetClusterSecret(ctx, f.APIReader, c, resources.MemberTLSSecretName(c.Name))
		if err != nil {
			return err
		}
		if m.CASecretName = name; ca == nil || len(ca.Data[resources.RoleClient.CACertDataKey()]) == 0 {
			f.recordCannotStartReason(false, v1alpha1.ReasonSourceCertificatesMissing, "Secret %s does not contain the client CA yet", name)
		} else {
			f.addToSecretsHash(ca.Data[resources.RoleClient.CACertDataKey()])
		}
		clientCert, name, err := kube.GetClusterSecret(ctx, f.APIReader, c, resources.ClientSecretName(c.Name))
		if err != nil {
			return err
		}
		if clientCert != nil && len(clientCert.Data[corev1.TLSCertKey]) > 0 {
			m.ClientCertSecretName = name
		}
	}
	if m.AuthEnabled = c.Status.Auth != nil && c.Status.Auth.Enabled; m.AuthEnabled {
		password, err := f.getSecret(ctx, resources.RootPasswordSecretName(c.Name))
		if err != nil {
			return err
		}
		if password == nil || len(password.Data[corev1.BasicAuthPasswordKey]) == 0 {
			f.recordCannotStartReason(false, v1alpha1.ReasonSourceCredentialsMissing,
				"Authentication is enabled on cluster %s, but the operator has no root password", c.Name)
		} else {
			f.hashSecretVersion(password)
		}
	}
	return nil
}
