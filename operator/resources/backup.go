package resources

import (
	"cmp"
	"fmt"
	"strings"

	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	clientTLSVolumeName = "members"
	clientTLSMountPath  = "/etc/metastore/members"

	// Defaults for backups whose spec does not set these fields.
	defaultBackupDeadlineSeconds = int64(3600)
	defaultBackupBackoffLimit    = int32(3)
	// The deadline and retry limit of the Job that deletes an artifact.
	deleteJobDeadlineSeconds = int64(600)
	deleteJobBackoffLimit    = int32(6)
)

// MemberConnection describes how a Job connects to a cluster's members as a client.
type MemberConnection struct {
	// Endpoints are the client URLs of all members.
	Endpoints []string
	// CASecretName names the Secret with the CA of the members' serving certificates, and is empty if client
	// TLS is disabled. ClientCertSecretName names the Secret with the client certificate to present, and is
	// empty if there is none.
	CASecretName, ClientCertSecretName string
	// UseAdminCert is true if the Job authenticates with the admin client certificate from the Secret
	// CASecretName. Members that require this certificate let the Job read all keyspaces only with it. If a
	// member does not trust the certificate yet, the Job tries another member.
	UseAdminCert bool
	// CACertDataKey is the key under which the Secret CASecretName holds the CA certificate. It defaults to
	// "client-ca.crt", the key in a cluster's TLS Secret.
	CACertDataKey string
	// AuthEnabled is true if authentication is enabled, so that the Job logs in as root.
	AuthEnabled bool
	// ClusterID is the cluster ID in hexadecimal, or empty if unknown.
	ClusterID string
}

// PodFragment returns the arguments, environment and volumes with which a Job's container connects to the
// members of the named cluster.
func (m MemberConnection) PodFragment(cluster string) PodFragment {
	parts := PodFragment{Args: []string{"--endpoints=" + strings.Join(m.Endpoints, ",")}}
	if m.ClusterID != "" {
		parts.Args = append(parts.Args, "--cluster-id="+m.ClusterID)
	}
	if m.AuthEnabled {
		parts.Args = append(parts.Args, "--user=root")
		parts.Env = append(parts.Env,
			envVarFromSecret("METASTORE_PASSWORD", RootPasswordSecretName(cluster), corev1.BasicAuthPasswordKey, false))
	}
	if m.CASecretName != "" {
		parts = parts.Merge(m.tlsFragment())
	}
	return parts
}

func (m MemberConnection) tlsFragment() PodFragment {
	mode := int32(0o440)
	caKey := cmp.Or(m.CACertDataKey, RoleClient.CACertDataKey())
	sources := []corev1.VolumeProjection{secretProjection(m.CASecretName, caKey)}
	args := []string{"--cacert=" + clientTLSMountPath + "/" + caKey}
	switch {
	case m.UseAdminCert:
		cert := RoleAdmin.CertDataKey()
		key := RoleAdmin.PrivateKeyDataKey()
		sources = append(sources, secretProjection(m.CASecretName, cert, key))
		args = append(args, "--cert="+clientTLSMountPath+"/"+cert, "--key="+clientTLSMountPath+"/"+key)
	case m.ClientCertSecretName != "":
		sources = append(sources, secretProjection(m.ClientCertSecretName, corev1.TLSCertKey, corev1.TLSPrivateKeyKey))
		args = append(args, "--cert="+clientTLSMountPath+"/"+corev1.TLSCertKey, "--key="+clientTLSMountPath+"/"+corev1.TLSPrivateKeyKey)
	}
	return PodFragment{
		Args: args,
		Volumes: []corev1.Volume{{Name: clientTLSVolumeName, VolumeSource: corev1.VolumeSource{
			Projected: &corev1.ProjectedVolumeSource{Sources: sources, DefaultMode: &mode},
		}}},
		VolumeMounts: []corev1.VolumeMount{{Name: clientTLSVolumeName, MountPath: clientTLSMountPath, ReadOnly: true}},
	}
}

func secretProjection(secret string, keys ...string) corev1.VolumeProjection {
	p := &corev1.SecretProjection{LocalObjectReference: corev1.LocalObjectReference{Name: secret}}
	for _, key := range keys {
		p.Items = append(p.Items, corev1.KeyToPath{Key: key, Path: key})
	}
	return corev1.VolumeProjection{Secret: p}
}

// BackupArtifactPath returns the path of a backup's artifact, relative to its destination. The path ends with
// the first 8 characters of the backup's UID, because another Kubernetes cluster may use the same names and
// the same destination. Older operators omitted the UID, so a path that is already recorded in the status
// takes precedence. A copy of a backup has the path of its original, or "" if that is unknown.
func BackupArtifactPath(b *v1alpha1.MetaStoreBackup) string {
	if b.Status.Artifact != "" {
		return b.Status.Artifact
	}
	if origin := OriginOfBackupCopy(b); origin != nil {
		return origin.Artifact
	}
	return backupDirectory(b, b.Namespace) + artifactID(b.UID)
}

func backupDirectory(b *v1alpha1.MetaStoreBackup, namespace string) string {
	return PathInDestination(b.Spec.Destination, fmt.Sprintf("%s/%s/%s", namespace, backupSourceName(&b.Spec), b.Name))
}

func artifactID(uid types.UID) string { return fmt.Sprintf("/%.8s", uid) }

// backupSourceName returns the name of the cluster or keyspace that is backed up.
func backupSourceName(s *v1alpha1.MetaStoreBackupSpec) string {
	if s.KeyspaceRef != nil {
		return s.KeyspaceRef.Name
	}
	return s.ClusterRef.Name
}

// SameBackupSource reports whether two backups are of the same cluster, or of the same keyspace. A cluster
// and a keyspace may have the same name.
func SameBackupSource(a, b *v1alpha1.MetaStoreBackupSpec) bool {
	return (a.KeyspaceRef == nil) == (b.KeyspaceRef == nil) && backupSourceName(a) == backupSourceName(b)
}

// HasUniqueArtifactPath reports whether the artifact path contains the UID of the backup or of its original,
// so that no other backup can use the same path.
func HasUniqueArtifactPath(b *v1alpha1.MetaStoreBackup) bool {
	uid := b.UID
	if origin := OriginOfBackupCopy(b); origin != nil {
		uid = origin.UID
	}
	return strings.HasSuffix(BackupArtifactPath(b), artifactID(uid))
}

// ArtifactPathFromJob returns the artifact path that a backup Job writes to, which is the NAME in its
// arguments "backup take NAME". It returns "" if there is no Job.
func ArtifactPathFromJob(job *batchv1.Job) string {
	if job == nil || len(job.Spec.Template.Spec.Containers) == 0 || len(job.Spec.Template.Spec.Containers[0].Args) < 3 {
		return ""
	}
	return job.Spec.Template.Spec.Containers[0].Args[2]
}

// BackupJobName returns the name of the Job that writes a backup's artifact. BackupDeletionJobName returns
// the name of the Job that deletes the artifact.
func BackupJobName(backup string) string         { return JobName(backup, "take") }
func BackupDeletionJobName(backup string) string { return JobName(backup, "delete") }

// NewBackupJob builds the Job that takes a backup. cluster is nil for a keyspace, whose cluster may be in
// another namespace. deadlineSeconds is the time remaining until the backup's deadline.
func NewBackupJob(
	b *v1alpha1.MetaStoreBackup, cluster *v1alpha1.MetaStoreCluster, image string, uidPolicy UIDPolicy,
	architectures []string, m MemberConnection, deadlineSeconds int64,
) *batchv1.Job {
	s := b.Spec.BackupSettings
	test := s.Verify == v1alpha1.VerifyRestoreTest
	options := PodFragment{Args: []string{compressionArg(s.Compression), "--verify=checksum", "--scratch=" + scratchMountPath}}
	if test {
		options.Args[1] = "--verify=restore-test"
	}
	j := newBackupJobBuilder(b, cluster, image, uidPolicy, architectures)
	j.Name = BackupJobName(b.Name)
	j.Command = []string{"backup", "take", BackupArtifactPath(b)}
	j.PodFragment = DestinationFragment(s.Destination, "--to", AccessWrite).
		Merge(m.PodFragment(b.Spec.ClusterRef.Name), options, EncryptionFragment(s.Encryption, true, test))
	j.Resources = s.Resources
	j.DeadlineSeconds = deadlineSeconds
	j.BackoffLimit = defaultBackupBackoffLimit
	if s.BackoffLimit != nil {
		j.BackoffLimit = *s.BackoffLimit
	}
	return j.Build()
}

// NewBackupVerificationJob builds the Job that verifies the artifact of a copy's original. It takes the place of the
// Job that takes a backup.
func NewBackupVerificationJob(
	b *v1alpha1.MetaStoreBackup, cluster *v1alpha1.MetaStoreCluster, image string, uidPolicy UIDPolicy,
	architectures []string, deadlineSeconds int64,
) *batchv1.Job {
	j := newBackupJobBuilder(b, cluster, image, uidPolicy, architectures)
	j.Name = BackupJobName(b.Name)
	j.Command = []string{"backup", "verify", BackupArtifactPath(b)}
	j.PodFragment = DestinationFragment(b.Spec.Destination, "--from", AccessRead).
		Merge(PodFragment{Args: []string{"--scratch=" + scratchMountPath}})
	j.Resources = b.Spec.Resources
	j.DeadlineSeconds = deadlineSeconds
	j.BackoffLimit = defaultBackupBackoffLimit
	return j.Build()
}

// NewBackupDeletionJob builds the Job that deletes a backup's artifact from its destination. cluster is nil
// if the MetaStoreCluster no longer exists. If other backups could use the same path, the Job first checks
// that the artifact came from this cluster. If incompleteOnly is true, the Job deletes only the partial files
// of an unfinished backup.
func NewBackupDeletionJob(
	b *v1alpha1.MetaStoreBackup, cluster *v1alpha1.MetaStoreCluster, image string, uidPolicy UIDPolicy,
	architectures []string, incompleteOnly bool,
) *batchv1.Job {
	j := newBackupJobBuilder(b, cluster, image, uidPolicy, architectures)
	j.Name = BackupDeletionJobName(b.Name)
	j.Command = []string{"backup", "delete", BackupArtifactPath(b)}
	j.PodFragment = DestinationFragment(b.Spec.Destination, "--from", AccessWrite)
	if cluster != nil && !HasUniqueArtifactPath(b) {
		j.PodFragment = j.PodFragment.Merge(PodFragment{Args: []string{"--cluster-id=" + cluster.Status.ClusterID}})
	}
	if incompleteOnly {
		j.PodFragment = j.PodFragment.Merge(PodFragment{Args: []string{"--incomplete"}})
	}
	j.Resources = b.Spec.Resources
	j.DeadlineSeconds = deleteJobDeadlineSeconds
	j.BackoffLimit = deleteJobBackoffLimit
	return j.Build()
}

func compressionArg(c v1alpha1.BackupCompression) string {
	if c == v1alpha1.BackupCompressionNone {
		return "--compression=none"
	}
	return "--compression=zstd"
}

// backupInstanceLabel returns the instance label for the pods that back up a cluster or a keyspace.
func backupInstanceLabel(namespace string, s *v1alpha1.MetaStoreBackupSpec) string {
	if s.KeyspaceRef != nil {
		return KeyspaceName(namespace, s.KeyspaceRef.Name) // use the same instance label as the keyspace's Secret
	}
	return s.ClusterRef.Name
}

// BackupImage returns the container image for a cluster's backup Jobs, which is the image that its members
// run. If cluster is nil, as for a keyspace backup, it returns serverImage.
func BackupImage(cluster *v1alpha1.MetaStoreCluster, serverImage string) string {
	if cluster == nil {
		return serverImage
	}
	return cmp.Or(cluster.Status.Image, MemberImage(&cluster.Spec, serverImage))
}

func newBackupJobBuilder(
	b *v1alpha1.MetaStoreBackup, cluster *v1alpha1.MetaStoreCluster, image string, uidPolicy UIDPolicy, architectures []string,
) JobBuilder {
	yes := true
	j := JobBuilder{
		Namespace: b.Namespace, InstanceLabel: backupInstanceLabel(b.Namespace, &b.Spec),
		ComponentLabel: ComponentBackup, Image: image, UIDPolicy: uidPolicy, NodeArchitectures: architectures,
		Scheduling: b.Spec.Scheduling,
		Owner: metav1.OwnerReference{
			APIVersion: v1alpha1.GroupVersion.String(), Kind: v1alpha1.KindMetaStoreBackup,
			Name: b.Name, UID: b.UID, Controller: &yes, BlockOwnerDeletion: &yes,
		},
	}
	if cluster != nil {
		j.PullPolicy = cluster.Spec.ImagePullPolicy
		j.PodOverlay = cluster.Spec.PodTemplate
	}
	return j
}

// BackupDeadlineSeconds returns how long a backup may take.
func BackupDeadlineSeconds(s *v1alpha1.BackupSettings) int64 {
	if s.ActiveDeadlineSeconds != nil {
		return *s.ActiveDeadlineSeconds
	}
	return defaultBackupDeadlineSeconds
}
