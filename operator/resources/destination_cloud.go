package resources

import (
	"path"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

const (
	// labelAzureWorkloadIdentity makes Azure's admission webhook give a pod the token of its service account.
	labelAzureWorkloadIdentity = "azure.workload.identity/use"
	gcsKeyMountPath            = "/etc/metastore/gcs"
)

func azureBlobFragment(s *v1alpha1.AzureBlobDestination, flag string) PodFragment {
	parts := PodFragment{
		Args: []string{flag + "=" + azureBlobURL(s), "--azure-account=" + s.Account},
		Env:  proxyEnv(s.Proxy),
	}
	if s.Endpoint != "" {
		parts.Args = append(parts.Args, "--azure-endpoint="+s.Endpoint)
	}
	if identity := s.WorkloadIdentity; identity != nil {
		parts.Args = append(parts.Args, "--azure-workload-identity")
		parts.ServiceAccountName = identity.ServiceAccountName
		parts.Labels = map[string]string{labelAzureWorkloadIdentity: "true"}
	}
	if keys := s.CredentialsSecretRef; keys != nil {
		// Each key is optional, because the Secret has only one kind of credentials.
		parts = parts.Merge(PodFragment{Env: []corev1.EnvVar{
			envVarFromSecret("AZURE_STORAGE_KEY", keys.Name, v1alpha1.AzureKeyAccountKey, true),
			envVarFromSecret("AZURE_STORAGE_SAS_TOKEN", keys.Name, v1alpha1.AzureKeySASToken, true),
			envVarFromSecret("AZURE_TENANT_ID", keys.Name, v1alpha1.AzureKeyTenantID, true),
			envVarFromSecret("AZURE_CLIENT_ID", keys.Name, v1alpha1.AzureKeyClientID, true),
			envVarFromSecret("AZURE_CLIENT_SECRET", keys.Name, v1alpha1.AzureKeyClientSecret, true),
		}})
	}
	return parts.Merge(storeCAFragment(s.CASecretRef, "--azure-ca-file"))
}

func gcsFragment(s *v1alpha1.GCSDestination, flag string) PodFragment {
	parts := PodFragment{Args: []string{flag + "=" + gcsURL(s)}, Env: proxyEnv(s.Proxy)}
	if s.Endpoint != "" {
		parts.Args = append(parts.Args, "--gcs-endpoint="+s.Endpoint)
	}
	if identity := s.WorkloadIdentity; identity != nil {
		parts.Args = append(parts.Args, "--gcs-workload-identity")
		parts.ServiceAccountName = identity.ServiceAccountName
	}
	if s.CredentialsSecretRef != nil {
		key := secretMountFragment("gcs-key", s.CredentialsSecretRef.Name, gcsKeyMountPath)
		key.Args = []string{"--gcs-credentials-file=" + gcsKeyMountPath + "/" + v1alpha1.GCSKeyServiceAccount}
		parts = parts.Merge(key)
	}
	return parts.Merge(storeCAFragment(s.CASecretRef, "--gcs-ca-file"))
}

func azureBlobURL(s *v1alpha1.AzureBlobDestination) string {
	return "azblob://" + path.Join(s.Container, s.Prefix)
}

func gcsURL(s *v1alpha1.GCSDestination) string { return "gs://" + path.Join(s.Bucket, s.Prefix) }
