package resources

import (
	"cmp"
	"path"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// backupMountPath is where a Job mounts the volume of a PVCDestination.
	backupMountPath        = "/backup"
	backupVolumeName       = "backup"
	objectStoreCAMountPath = "/etc/metastore/store"
	ageKeysMountPath       = "/etc/metastore/age"
	ageKeysVolumeName      = "age"
)

// PodFragment holds the arguments, environment and volumes that one feature adds to a Job's pod. Fragments
// are combined with Merge.
type PodFragment struct {
	Args         []string
	Env          []corev1.EnvVar
	Volumes      []corev1.Volume
	VolumeMounts []corev1.VolumeMount
	// Labels are added to the pod.
	Labels map[string]string
	// ServiceAccountName is the service account that the pod needs. If it is empty, the pod uses the same
	// service account as the cluster's members.
	ServiceAccountName string
	// UsesSharedPVC is true if other Jobs may mount one of the volumes concurrently.
	UsesSharedPVC bool
}

// Merge returns a fragment with the arguments, environment variables and volumes of p and all others.
func (p PodFragment) Merge(others ...PodFragment) PodFragment {
	for _, o := range others {
		p.Args = append(p.Args, o.Args...)
		p.Env = append(p.Env, o.Env...)
		p.Volumes = append(p.Volumes, o.Volumes...)
		p.VolumeMounts = append(p.VolumeMounts, o.VolumeMounts...)
		if len(o.Labels) > 0 {
			p.Labels = mergeMaps(p.Labels, o.Labels)
		}
		p.ServiceAccountName = cmp.Or(p.ServiceAccountName, o.ServiceAccountName)
		p.UsesSharedPVC = p.UsesSharedPVC || o.UsesSharedPVC
	}
	return p
}

// DestinationAccess says whether a Job reads or writes a backup destination, which determines how a PVC is
// mounted.
type DestinationAccess int

const (
	// AccessWrite is for Jobs that write or delete backups.
	AccessWrite DestinationAccess = iota
	// AccessRead is for Jobs that only read. The pod's volume is writable, and only the container's mount is
	// read-only. Otherwise Kubernetes would not adjust the files' ownership and SELinux labels, and the Job
	// might be unable to read them.
	AccessRead
	// AccessReadOnlyVolume is for Jobs that read from a volume that can only be attached read-only.
	AccessReadOnlyVolume
)

// DestinationFragment returns the arguments, environment and volumes with which a Job accesses a backup
// destination (a PVC or a bucket). flag is the command-line flag that names the destination: --to or --from.
func DestinationFragment(d v1alpha1.BackupDestination, flag string, access DestinationAccess) PodFragment {
	if d.PVC != nil {
		return PodFragment{
			UsesSharedPVC: true,
			Args:          []string{flag + "=" + backupMountPath},
			Volumes: []corev1.Volume{{Name: backupVolumeName, VolumeSource: corev1.VolumeSource{
				PersistentVolumeClaim: &corev1.PersistentVolumeClaimVolumeSource{
					ClaimName: d.PVC.ClaimName, ReadOnly: access == AccessReadOnlyVolume,
				},
			}}},
			VolumeMounts: []corev1.VolumeMount{{Name: backupVolumeName, MountPath: backupMountPath, ReadOnly: access != AccessWrite}},
		}
	}
	switch {
	case d.ObjectStore != nil:
		return s3Fragment(d.ObjectStore, flag, access)
	case d.AzureBlob != nil:
		return azureBlobFragment(d.AzureBlob, flag)
	case d.GCS != nil:
		return gcsFragment(d.GCS, flag)
	}
	return PodFragment{}
}

func s3Fragment(s *v1alpha1.ObjectStoreDestination, flag string, access DestinationAccess) PodFragment {
	parts := PodFragment{
		Args:               []string{flag + "=" + bucketURL(s), "--s3-endpoint=" + s.Endpoint},
		ServiceAccountName: s.ServiceAccountName,
	}
	if keys := s.CredentialsSecretRef; keys != nil {
		parts.Env = []corev1.EnvVar{
			envVarFromSecret("AWS_ACCESS_KEY_ID", keys.Name, v1alpha1.StoreKeyAccessKeyID, false),
			envVarFromSecret("AWS_SECRET_ACCESS_KEY", keys.Name, v1alpha1.StoreKeySecretAccessKey, false),
			envVarFromSecret("AWS_SESSION_TOKEN", keys.Name, v1alpha1.StoreKeySessionToken, true),
		}
	}
	if s.Region != "" {
		parts.Args = append(parts.Args, "--s3-region="+s.Region)
	}
	// Older server images reject the following flags, so they are passed only if the spec needs them.
	if s.AddressingStyle != "" && s.AddressingStyle != "Auto" {
		parts.Args = append(parts.Args, "--s3-addressing-style="+strings.ToLower(s.AddressingStyle))
	}
	if s.ServerSideEncryption != "" && access == AccessWrite {
		parts.Args = append(parts.Args, "--s3-sse="+s.ServerSideEncryption)
		if s.KMSKeyID != "" {
			parts.Args = append(parts.Args, "--s3-sse-kms-key-id="+s.KMSKeyID)
		}
	}
	parts.Env = append(parts.Env, proxyEnv(s.Proxy)...)
	return parts.Merge(storeCAFragment(s.CASecretRef, "--s3-ca-file"))
}

// storeCAFragment mounts the CA of an object store, if there is one, and passes it in the given flag.
func storeCAFragment(secret *v1alpha1.SecretRef, flag string) PodFragment {
	if secret == nil {
		return PodFragment{}
	}
	ca := secretMountFragment("store-ca", secret.Name, objectStoreCAMountPath)
	ca.Args = []string{flag + "=" + objectStoreCAMountPath + "/" + v1alpha1.StoreKeyCA}
	return ca
}

// proxyEnv returns the standard HTTP proxy environment variables. NO_PROXY covers the members' DNS names,
// because older server images would otherwise send their gRPC requests through the proxy too.
func proxyEnv(p *v1alpha1.ObjectStoreProxy) (env []corev1.EnvVar) {
	if p == nil {
		return nil
	}
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY"} {
		v := corev1.EnvVar{Name: name, Value: p.URL}
		if p.URLSecretRef != nil {
			v = envVarFromSecret(name, p.URLSecretRef.Name, v1alpha1.StoreKeyProxyURL, false)
		}
		env = append(env, v)
	}
	return append(env, corev1.EnvVar{Name: "NO_PROXY", Value: strings.TrimSuffix(".svc,"+p.NoProxy, ",")})
}

// PathInDestination returns the path that a Job uses for the artifact name. For a PVC destination it prepends
// the subPath, because the Job mounts the whole volume.
func PathInDestination(d v1alpha1.BackupDestination, name string) string {
	if d.PVC != nil {
		return path.Join(d.PVC.SubPath, name)
	}
	return name
}

// ArtifactURL returns the URL of an artifact, for display to users.
func ArtifactURL(d v1alpha1.BackupDestination, artifact string) string {
	switch {
	case d.PVC != nil:
		return "pvc://" + d.PVC.ClaimName + "/" + artifact
	case d.ObjectStore != nil:
		return bucketURL(d.ObjectStore) + "/" + artifact
	case d.AzureBlob != nil:
		return azureBlobURL(d.AzureBlob) + "/" + artifact
	case d.GCS != nil:
		return gcsURL(d.GCS) + "/" + artifact
	}
	return artifact
}

func bucketURL(s *v1alpha1.ObjectStoreDestination) string {
	return "s3://" + path.Join(s.Bucket, s.Prefix)
}

// EncryptionFragment returns the arguments and the Secret volume with which a Job encrypts or decrypts a
// backup.
func EncryptionFragment(e *v1alpha1.BackupEncryption, encrypt, decrypt bool) PodFragment {
	needsKeys := encrypt || decrypt
	if e == nil || !needsKeys {
		return PodFragment{}
	}
	parts := secretMountFragment(ageKeysVolumeName, e.SecretRef.Name, ageKeysMountPath)
	if encrypt {
		parts.Args = append(parts.Args, "--age-recipients-file="+ageKeysMountPath+"/"+v1alpha1.EncryptionKeyRecipients)
	}
	if decrypt {
		parts.Args = append(parts.Args, "--age-identity-file="+ageKeysMountPath+"/"+v1alpha1.EncryptionKeyIdentity)
	}
	return parts
}

// NewDestinationPVC builds the PVC that a destination asks the operator to create. The PVC has no owner, because
// backups outlive their cluster.
func NewDestinationPVC(namespace string, d *v1alpha1.PVCDestination) *corev1.PersistentVolumeClaim {
	mode := corev1.PersistentVolumeFilesystem
	return &corev1.PersistentVolumeClaim{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"},
		ObjectMeta: metav1.ObjectMeta{Name: d.ClaimName, Namespace: namespace, Labels: map[string]string{
			labelComponent: "backups", labelManagedBy: FieldManager, labelPartOf: "metastore",
		}},
		Spec: corev1.PersistentVolumeClaimSpec{
			AccessModes:      []corev1.PersistentVolumeAccessMode{corev1.ReadWriteOnce},
			VolumeMode:       &mode,
			StorageClassName: d.Create.StorageClassName,
			Resources: corev1.VolumeResourceRequirements{
				Requests: map[corev1.ResourceName]resource.Quantity{corev1.ResourceStorage: d.Create.Size},
			},
		},
	}
}

func envVarFromSecret(name, secret, key string, optional bool) corev1.EnvVar {
	selector := &corev1.SecretKeySelector{LocalObjectReference: corev1.LocalObjectReference{Name: secret}, Key: key}
	if optional {
		selector.Optional = &optional
	}
	return corev1.EnvVar{Name: name, ValueFrom: &corev1.EnvVarSource{SecretKeyRef: selector}}
}

// secretMountFragment returns a fragment that mounts all keys of a Secret, read-only, in the directory dir.
func secretMountFragment(volume, secret, dir string) PodFragment {
	mode := int32(0o440)
	return PodFragment{
		Volumes: []corev1.Volume{{Name: volume, VolumeSource: corev1.VolumeSource{
			Secret: &corev1.SecretVolumeSource{SecretName: secret, DefaultMode: &mode},
		}}},
		VolumeMounts: []corev1.VolumeMount{{Name: volume, MountPath: dir, ReadOnly: true}},
	}
}
