package v1alpha1

// The rules below keep the token of a workload identity from leaving its cloud. Without them, anyone who may create
// a backup could name any service account of the namespace, and receive its token at their own endpoint or proxy.

// AzureBlobDestination is a container in Azure Blob Storage.
//
// +kubebuilder:validation:XValidation:rule="has(self.credentialsSecretRef) != has(self.workloadIdentity)",message="azureBlob must have exactly one of credentialsSecretRef and workloadIdentity"
// +kubebuilder:validation:XValidation:rule="!has(self.workloadIdentity) || !has(self.caSecretRef)",message="caSecretRef is set; it requires credentialsSecretRef",fieldPath=".caSecretRef"
// +kubebuilder:validation:XValidation:rule="!has(self.workloadIdentity) || !has(self.endpoint) || self.endpoint.matches('^https://[a-z0-9.-]+[.]blob[.](core[.](windows[.]net|usgovcloudapi[.]net|chinacloudapi[.]cn)|storage[.]azure[.]net)/?$')",message="endpoint is not an https URL of Azure Blob Storage; any other requires credentialsSecretRef",fieldPath=".endpoint"
type AzureBlobDestination struct {
	// Account is the name of the storage account.
	//
	// +kubebuilder:validation:MaxLength=24
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9]{3,}$')",messageExpression="'account is %s; must be 3 to 24 lower-case letters and digits'.format([self])"
	Account string `json:"account"`

	// Container is the name of an existing container.
	//
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.size() >= 3 && self.matches('^[a-z0-9]+(-[a-z0-9]+)*$')",messageExpression="'container is %s; must be 3 to 63 lower-case letters, digits and single dashes'.format([self])"
	Container string `json:"container"`

	// Prefix is the directory for backups within the container. Defaults to the root.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')",messageExpression="'prefix is %s; must be a relative path of letters, digits, dots, dashes and underscores, such as backups/store'.format([self])"
	Prefix string `json:"prefix,omitempty"`

	// Endpoint is the URL of the account's Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?(/[a-z0-9]*)?$')",message="endpoint is not valid; must be a URL without a query, such as https://ACCOUNT.blob.core.usgovcloudapi.net"
	Endpoint string `json:"endpoint,omitempty"`

	// CredentialsSecretRef references a Secret with one of: account-key; sas-token; or tenant-id, client-id
	// and client-secret.
	//
	// +optional
	CredentialsSecretRef *SecretRef `json:"credentialsSecretRef,omitempty"`

	// WorkloadIdentity authenticates with Microsoft Entra Workload ID.
	//
	// +optional
	WorkloadIdentity *WorkloadIdentity `json:"workloadIdentity,omitempty"`

	// CASecretRef references a Secret whose ca.crt is trusted in addition to the public CAs.
	//
	// +optional
	CASecretRef *SecretRef `json:"caSecretRef,omitempty"`

	// Proxy is the proxy through which Jobs and the archiver reach Azure.
	//
	// +optional
	Proxy *ObjectStoreProxy `json:"proxy,omitempty"`
}

// GCSDestination is a bucket in Google Cloud Storage.
//
// +kubebuilder:validation:XValidation:rule="has(self.credentialsSecretRef) != has(self.workloadIdentity)",message="gcs must have exactly one of credentialsSecretRef and workloadIdentity"
// +kubebuilder:validation:XValidation:rule="!has(self.workloadIdentity) || !has(self.caSecretRef)",message="caSecretRef is set; it requires credentialsSecretRef",fieldPath=".caSecretRef"
// +kubebuilder:validation:XValidation:rule="!has(self.workloadIdentity) || !has(self.endpoint) || self.endpoint.matches('^https://storage([.][a-z0-9-]+[.]rep|-[a-z0-9]+[.]p)?[.]googleapis[.]com/?$')",message="endpoint is not an https URL of Google Cloud Storage; any other requires credentialsSecretRef",fieldPath=".endpoint"
type GCSDestination struct {
	// Bucket is the name of an existing bucket.
	//
	// +kubebuilder:validation:MaxLength=222
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9][a-z0-9._-]+[a-z0-9]$')",messageExpression="'bucket is %s; must be at least 3 lower-case letters, digits, dots, dashes and underscores'.format([self])"
	Bucket string `json:"bucket"`

	// Prefix is the directory for backups within the bucket. Defaults to the root.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')",messageExpression="'prefix is %s; must be a relative path of letters, digits, dots, dashes and underscores, such as backups/store'.format([self])"
	Prefix string `json:"prefix,omitempty"`

	// Endpoint is the URL of the service. Defaults to https://storage.googleapis.com.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')",message="endpoint is not valid; must be a URL without a path, such as https://storage.europe-west3.rep.googleapis.com"
	Endpoint string `json:"endpoint,omitempty"`

	// CredentialsSecretRef references a Secret with a service account key under service-account.json.
	//
	// +optional
	CredentialsSecretRef *SecretRef `json:"credentialsSecretRef,omitempty"`

	// WorkloadIdentity authenticates with Workload Identity Federation for GKE.
	//
	// +optional
	WorkloadIdentity *WorkloadIdentity `json:"workloadIdentity,omitempty"`

	// CASecretRef references a Secret whose ca.crt is trusted in addition to the public CAs.
	//
	// +optional
	CASecretRef *SecretRef `json:"caSecretRef,omitempty"`

	// Proxy is the proxy through which Jobs and the archiver reach Google Cloud.
	//
	// +optional
	Proxy *ObjectStoreProxy `json:"proxy,omitempty"`
}

// WorkloadIdentity selects the cloud identity of the pods that access a destination.
type WorkloadIdentity struct {
	// ServiceAccountName is the Kubernetes service account that is bound to the identity.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ServiceAccountName string `json:"serviceAccountName"`
}

// Keys of the Secrets that the credentialsSecretRef of an AzureBlobDestination or a GCSDestination references.
const (
	AzureKeyAccountKey   = "account-key"
	AzureKeySASToken     = "sas-token"
	AzureKeyTenantID     = "tenant-id"
	AzureKeyClientID     = "client-id"
	AzureKeyClientSecret = "client-secret"
	GCSKeyServiceAccount = "service-account.json"
)
