package resources

import (
	"maps"
	"slices"
	"strings"
	"testing"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"

	"metastore.io/metastore/api/v1alpha1"
)

// The tests in this file check the operator's objects against the admission rules of Kubernetes platforms
// such as OpenShift, AKS and EKS.

// allPodSpecs returns every kind of pod that the operator creates for a cluster, by name. seed is the
// security context of a running member.
func allPodSpecs(
	t *testing.T, c *v1alpha1.MetaStoreCluster, uidPolicy UIDPolicy, seed *corev1.PodSecurityContext,
) map[string]corev1.PodSpec {
	t.Helper()
	b := builder(t, c).WithUIDPolicy(uidPolicy)
	jobs := RestoreJobBuilder{Builder: b, Restore: &v1alpha1.MetaStoreRestore{}}
	out := map[string]corev1.PodSpec{"member": b.StatefulSet(3).Spec.Template.Spec}
	for place, to := range map[string]v1alpha1.BackupDestination{"volume": toVolume(), "bucket": toBucket()} {
		from := RestoreSource{Destination: to, Path: "x"}
		backup := backupOf(c.Name, "b", v1alpha1.BackupSettings{Destination: to})
		out["take to "+place] = NewBackupJob(backup, c, "image", uidPolicy, nil, MemberConnection{}, 60).Spec.Template.Spec
		out["delete in "+place] = NewBackupDeletionJob(backup, c, "image", uidPolicy, nil, false).Spec.Template.Spec
		out["archiver to "+place] = archiverOf(c, to, uidPolicy).Deployment().Spec.Template.Spec
		out["verify in "+place] = jobs.VerifySourceJob("verify", from).Spec.Template.Spec
		out["fill from "+place] = jobs.RestoreVolumeJob("fill", from, RestoreVolumeOptions{}).Spec.Template.Spec
	}
	out["undo"] = jobs.UndoRestoreJob("undo").Spec.Template.Spec
	out["finish"] = jobs.FinishRestoreJob("finish", seed).Spec.Template.Spec
	return out
}

// openShift returns the security context that OpenShift's restricted-v2 assigns to pods: IDs from the
// namespace's range, and the namespace's SELinux label.
func openShift() *corev1.PodSecurityContext {
	return &corev1.PodSecurityContext{FSGroup: ptr[int64](1000650000), SELinuxOptions: &corev1.SELinuxOptions{Level: "s0:c26,c5"}}
}

// openShiftViolation returns the rule of the restricted-v2 security context constraint that a pod violates,
// or "".
func openShiftViolation(p corev1.PodSpec) string {
	s, namespace := p.SecurityContext, openShift()
	kinds := 0
	for _, v := range p.Volumes {
		if v.ConfigMap != nil || v.EmptyDir != nil || v.PersistentVolumeClaim != nil || v.Projected != nil || v.Secret != nil {
			kinds++
		}
	}
	switch {
	case s.RunAsUser != nil && *s.RunAsUser < *namespace.FSGroup, s.FSGroup != nil && *s.FSGroup != *namespace.FSGroup:
		return "user or group"
	case s.SELinuxOptions != nil && *s.SELinuxOptions != *namespace.SELinuxOptions:
		return "SELinux label"
	case s.SeccompProfile != nil && s.SeccompProfile.Type != corev1.SeccompProfileTypeRuntimeDefault:
		return "seccomp profile"
	case p.HostNetwork, p.HostPID, p.HostIPC:
		return "host"
	case kinds != len(p.Volumes):
		return "kind of volume"
	}
	for _, c := range p.Containers {
		if s := c.SecurityContext; s.RunAsUser != nil || *s.AllowPrivilegeEscalation ||
			!slices.Equal(s.Capabilities.Drop, []corev1.Capability{"ALL"}) {
			return "container"
		}
	}
	return ""
}

func TestOpenShiftAdmitsEveryPod(t *testing.T) {
	for _, c := range []*v1alpha1.MetaStoreCluster{one(), memory(), secure()} {
		for name, pod := range allPodSpecs(t, c, PlatformAssignsUIDs, openShift()) {
			if rule := openShiftViolation(pod); rule != "" {
				t.Errorf("%s of %s breaks the rule for: %s", name, c.Name, rule)
			}
		}
	}
	if openShiftViolation(builder(t, one()).StatefulSet(1).Spec.Template.Spec) == "" {
		t.Error("the rules admit any user")
	}
}

// An existing cluster on OpenShift may already run with the operator's user IDs (under a more permissive
// security context constraint), or with IDs from its spec. Its members must keep these IDs.
func TestRunningMembersKeepTheirUIDs(t *testing.T) {
	named := one()
	named.Spec.PodTemplate = &v1alpha1.PodTemplateOverlay{Spec: &v1alpha1.PodSpecOverlay{
		SecurityContext: &v1alpha1.PodSecurityOverlay{RunAsUser: ptr[int64](1000650000), FSGroup: ptr[int64](1000650000)},
	}}
	for _, c := range []*v1alpha1.MetaStoreCluster{one(), named} {
		before := builder(t, c).StatefulSet(1).Spec.Template
		admitted := before.Spec.DeepCopy().SecurityContext
		admitted.SELinuxOptions = openShift().SELinuxOptions
		running := &corev1.Pod{Spec: corev1.PodSpec{SecurityContext: admitted}}
		if got := builder(t, c).WithUIDPolicy(PlatformAssignsUIDs, running).StatefulSet(1).
			Spec.Template; !sameUserAndGroupIDs(before.Spec.SecurityContext, got.Spec.SecurityContext) {
			t.Errorf("the member had %+v, and restarts with %+v", before.Spec.SecurityContext, got.Spec.SecurityContext)
		}
	}
	assigned := &corev1.Pod{Spec: corev1.PodSpec{SecurityContext: openShift()}}
	if got := builder(t, one()).WithUIDPolicy(PlatformAssignsUIDs, assigned).StatefulSet(1).
		Spec.Template; got.Spec.SecurityContext.RunAsUser != nil {
		t.Errorf("the member has a user of its namespace, and restarts with %d", *got.Spec.SecurityContext.RunAsUser)
	}
}

// AKS Automatic rejects two Services with the same selector and port, and containers without probes.
func TestAKSAutomaticAdmitsEveryObject(t *testing.T) {
	b := builder(t, memory())
	clients, peers := b.ClientService().Spec, b.PeerService().Spec
	if maps.Equal(clients.Selector, peers.Selector) {
		t.Errorf("both Services select %v at port %d", peers.Selector, ClientPort)
	}
	for name, pod := range allPodSpecs(t, memory(), OperatorAssignsUIDs, nil) {
		for _, c := range pod.Containers {
			if c.LivenessProbe == nil || c.ReadinessProbe == nil {
				t.Errorf("%s has no probes", name)
			}
		}
	}
}

// The first operator release gave its pods these labels, which stay until a pod restarts. Webhooks may
// overwrite the last two labels, because many tools use them.
func TestServicesSelectMembersOfOlderOperators(t *testing.T) {
	old := labels.Set{
		"app.kubernetes.io/name": "metastore", "app.kubernetes.io/instance": "memory", "app.kubernetes.io/component": "member",
		"app.kubernetes.io/managed-by": "platform", "app.kubernetes.io/part-of": "shop",
	}
	b := builder(t, memory())
	for _, s := range []*corev1.Service{b.ClientService(), b.PeerService()} {
		if !labels.SelectorFromSet(s.Spec.Selector).Matches(old) {
			t.Errorf("the Service %s selects %v, and loses its members", s.Name, s.Spec.Selector)
		}
		old["app.kubernetes.io/component"] = ComponentBackup
		if labels.SelectorFromSet(s.Spec.Selector).Matches(old) {
			t.Errorf("the Service %s sends clients to the pod of a backup", s.Name)
		}
		old["app.kubernetes.io/component"] = ComponentMember
	}
}

// On EKS, a service account can have an IAM role. Its pods then get temporary credentials, which a key from a
// Secret would override.
func TestBucketAccessWithIAMRole(t *testing.T) {
	to := toBucket()
	to.ObjectStore.CredentialsSecretRef, to.ObjectStore.ServiceAccountName = nil, "backups"
	c := full() // this cluster's members have their own service account
	backup := backupOf(c.Name, "b", v1alpha1.BackupSettings{Destination: to})
	jobs := RestoreJobBuilder{Builder: builder(t, c), Restore: &v1alpha1.MetaStoreRestore{}}
	for _, j := range []*batchv1.Job{
		NewBackupJob(backup, c, "image", OperatorAssignsUIDs, nil, MemberConnection{}, 60),
		NewBackupDeletionJob(backup, c, "image", OperatorAssignsUIDs, nil, false),
		jobs.VerifySourceJob("verify", RestoreSource{Destination: to}),
		jobs.RestoreVolumeJob("fill", RestoreSource{Destination: to}, RestoreVolumeOptions{}),
	} {
		pod := j.Spec.Template.Spec
		if pod.ServiceAccountName != "backups" {
			t.Errorf("%s runs as %s", j.Name, pod.ServiceAccountName)
		}
		if slices.ContainsFunc(pod.Containers[0].Env, func(v corev1.EnvVar) bool { return strings.HasPrefix(v.Name, "AWS_") }) {
			t.Errorf("%s has other keys: %v", j.Name, pod.Containers[0].Env)
		}
	}
}

// With SELinux, each starting pod relabels its volumes, so Jobs that use a PVC concurrently need the same
// label. Read-only volumes are not relabeled, and would stay unreadable.
func TestJobsShareAPVCWithSELinux(t *testing.T) {
	for name, pod := range allPodSpecs(t, one(), OperatorAssignsUIDs, nil) {
		for _, v := range pod.Volumes {
			if v.Name != backupVolumeName {
				continue
			}
			if label := pod.SecurityContext.SELinuxOptions; label == nil || *label != *sharedSELinuxLabel() {
				t.Errorf("%s has the label %+v, and others lose the claim", name, label)
			}
			if v.PersistentVolumeClaim.ReadOnly {
				t.Errorf("%s may not be able to read the claim", name)
			}
		}
	}
	if own := allPodSpecs(t, full(), OperatorAssignsUIDs, nil)["take to volume"].SecurityContext.SELinuxOptions; own.Level != "s0:c1,c2" {
		t.Errorf("the spec's label is replaced by %+v", own)
	}
	from := RestoreSource{Destination: toVolume(), IsVolumeReadOnly: true}
	for _, v := range (RestoreJobBuilder{Builder: builder(t, one()), Restore: &v1alpha1.MetaStoreRestore{}}).VerifySourceJob("verify",
		from).Spec.Template.Spec.Volumes {
		if v.Name == backupVolumeName && !v.PersistentVolumeClaim.ReadOnly {
			t.Error("a volume that can only be read is mounted to be written to")
		}
	}
}
