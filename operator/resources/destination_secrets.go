package resources

import (
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"

	"metastore.io/metastore/api/v1alpha1"
)

// RequiredSecret is a Secret that a spec references, with the keys that a pod needs from it.
type RequiredSecret struct {
	// FieldPath is the path of the reference, for use in messages.
	FieldPath string
	Name      string
	// KeySets lists the alternatives. The Secret must have all keys of one of them.
	KeySets [][]string
}

// NewRequiredSecret returns a RequiredSecret that must have all of the keys.
func NewRequiredSecret(fieldPath, name string, keys ...string) RequiredSecret {
	return RequiredSecret{FieldPath: fieldPath, Name: name, KeySets: [][]string{keys}}
}

// MissingKey returns "" if the Secret has the required keys. Otherwise it returns the first missing key of each
// alternative, joined by "or". A nil Secret has no keys.
func (r RequiredSecret) MissingKey(s *corev1.Secret) string {
	var missing []string
	for _, keys := range r.KeySets {
		i := slices.IndexFunc(keys, func(key string) bool { return s == nil || len(s.Data[key]) == 0 })
		if i < 0 {
			return ""
		}
		missing = append(missing, keys[i])
	}
	return strings.Join(missing, " or ")
}

// DestinationSecrets returns the Secrets that a pod needs to access a destination. fieldPath is the path of the
// destination in its object.
func DestinationSecrets(d v1alpha1.BackupDestination, fieldPath string) (required []RequiredSecret) {
	var credentials, ca *v1alpha1.SecretRef
	var proxy *v1alpha1.ObjectStoreProxy
	var keySets [][]string
	switch {
	case d.ObjectStore != nil:
		fieldPath += ".objectStore"
		credentials, ca, proxy = d.ObjectStore.CredentialsSecretRef, d.ObjectStore.CASecretRef, d.ObjectStore.Proxy
		keySets = [][]string{{v1alpha1.StoreKeyAccessKeyID, v1alpha1.StoreKeySecretAccessKey}}
	case d.AzureBlob != nil:
		fieldPath += ".azureBlob"
		credentials, ca, proxy = d.AzureBlob.CredentialsSecretRef, d.AzureBlob.CASecretRef, d.AzureBlob.Proxy
		keySets = [][]string{
			{v1alpha1.AzureKeyAccountKey},
			{v1alpha1.AzureKeySASToken},
			{v1alpha1.AzureKeyClientSecret, v1alpha1.AzureKeyClientID, v1alpha1.AzureKeyTenantID},
		}
	case d.GCS != nil:
		fieldPath += ".gcs"
		credentials, ca, proxy = d.GCS.CredentialsSecretRef, d.GCS.CASecretRef, d.GCS.Proxy
		keySets = [][]string{{v1alpha1.GCSKeyServiceAccount}}
	}
	if credentials != nil {
		required = append(required, RequiredSecret{fieldPath + ".credentialsSecretRef", credentials.Name, keySets})
	}
	if ca != nil {
		required = append(required, NewRequiredSecret(fieldPath+".caSecretRef", ca.Name, v1alpha1.StoreKeyCA))
	}
	if proxy != nil && proxy.URLSecretRef != nil {
		required = append(required,
			NewRequiredSecret(fieldPath+".proxy.urlSecretRef", proxy.URLSecretRef.Name, v1alpha1.StoreKeyProxyURL))
	}
	return required
}
