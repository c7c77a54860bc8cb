package v1alpha1

import "k8s.io/apimachinery/pkg/api/resource"

// BackupDestination is where backups are stored: a PVC or an object store. Each backup has its own
// directory, NAMESPACE/CLUSTER/BACKUP/ID, so clusters can share a destination. For a keyspace backup, the
// name of the MetaStoreKeyspace replaces CLUSTER.
//
// +kubebuilder:validation:XValidation:rule="(has(self.pvc) ? 1 : 0) + (has(self.objectStore) ? 1 : 0) + (has(self.azureBlob) ? 1 : 0) + (has(self.gcs) ? 1 : 0) == 1",message="a destination must have exactly one of pvc, objectStore, azureBlob and gcs"
type BackupDestination struct {
	// PVC stores backups on a volume in the backup's namespace.
	//
	// +optional
	PVC *PVCDestination `json:"pvc,omitempty"`

	// ObjectStore stores backups in an S3-compatible bucket.
	//
	// +optional
	ObjectStore *ObjectStoreDestination `json:"objectStore,omitempty"`

	// AzureBlob stores backups in Azure Blob Storage.
	//
	// +optional
	AzureBlob *AzureBlobDestination `json:"azureBlob,omitempty"`

	// GCS stores backups in Google Cloud Storage.
	//
	// +optional
	GCS *GCSDestination `json:"gcs,omitempty"`
}

// PVCDestination is a directory on a PVC.
type PVCDestination struct {
	// ClaimName is the name of the PersistentVolumeClaim.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ClaimName string `json:"claimName"`

	// SubPath is the directory for backups within the volume. Defaults to the root.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')",messageExpression="'subPath is %s; must be a relative path of letters, digits, dots, dashes and underscores, such as backups/store'.format([self])"
	SubPath string `json:"subPath,omitempty"`

	// Create creates the PVC if it does not exist. The operator never deletes it.
	//
	// +optional
	Create *CreatedClaim `json:"create,omitempty"`
}

// CreatedClaim describes the PVC that the operator creates.
type CreatedClaim struct {
	// Size of the volume.
	//
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('1Mi')) >= 0",messageExpression="'create.size is %s; must be at least 1Mi'.format([self])"
	Size resource.Quantity `json:"size"`

	// StorageClassName of the volume. Defaults to the default StorageClass.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	StorageClassName *string `json:"storageClassName,omitempty"`
}

// ObjectStoreDestination is an S3-compatible bucket.
//
// +kubebuilder:validation:XValidation:rule="has(self.credentialsSecretRef) || has(self.serviceAccountName)",message="an object store has neither credentialsSecretRef nor serviceAccountName; one of them is required"
// +kubebuilder:validation:XValidation:rule="!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption == 'aws:kms'",message="kmsKeyID is set; it requires serverSideEncryption aws:kms",fieldPath=".kmsKeyID"
type ObjectStoreDestination struct {
	// Endpoint is the URL of the object store.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')",messageExpression="'endpoint is %s; must be a URL such as https://s3.example.org or http://minio.storage.svc:9000'.format([self])"
	Endpoint string `json:"endpoint"`

	// Bucket is the name of an existing bucket.
	//
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')",messageExpression="'bucket is %s; must be 3 to 63 lower-case letters, digits, dots and dashes'.format([self])"
	Bucket string `json:"bucket"`

	// Prefix is the key prefix for backups within the bucket. Defaults to none.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')",messageExpression="'prefix is %s; must be a relative path of letters, digits, dots, dashes and underscores, such as backups/store'.format([self])"
	Prefix string `json:"prefix,omitempty"`

	// Region of the bucket. Detected automatically if unset.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9-]*$')",messageExpression="'region is %s; must consist of letters, digits and dashes, such as eu-central-1'.format([self])"
	Region string `json:"region,omitempty"`

	// CredentialsSecretRef references a Secret with the keys access-key-id, secret-access-key and, for
	// temporary credentials, session-token. If unset, the service account's role is used.
	//
	// +optional
	CredentialsSecretRef *SecretRef `json:"credentialsSecretRef,omitempty"`

	// ServiceAccountName is the service account of the pods that access the bucket. On Amazon EKS, it can
	// have an IAM role for the bucket. Defaults to the one in the cluster's podTemplate, or for a keyspace
	// backup to the namespace's default.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ServiceAccountName string `json:"serviceAccountName,omitempty"`

	// CASecretRef references a Secret whose ca.crt verifies the object store's certificate. Defaults to the
	// public CAs.
	//
	// +optional
	CASecretRef *SecretRef `json:"caSecretRef,omitempty"`

	// AddressingStyle selects path-style (Path) or virtual-hosted-style (Virtual) requests. Auto (default)
	// chooses based on the endpoint.
	//
	// +optional
	// +kubebuilder:validation:Enum=Auto;Path;Virtual
	AddressingStyle string `json:"addressingStyle,omitempty"`

	// ServerSideEncryption makes the object store encrypt uploads: AES256 for SSE-S3, or aws:kms for SSE-KMS.
	// Defaults to the bucket's setting.
	//
	// +optional
	// +kubebuilder:validation:Enum=AES256;"aws:kms"
	ServerSideEncryption string `json:"serverSideEncryption,omitempty"`

	// KMSKeyID is the ID, alias or ARN of the key for aws:kms. If unset, the object store chooses.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9:/_.@+=-]+$')",messageExpression="'kmsKeyID is %s; must be the ID, alias or ARN of a key, such as alias/backups'.format([self])"
	KMSKeyID string `json:"kmsKeyID,omitempty"`

	// Proxy is the proxy through which Jobs and the archiver reach the object store and STS. It is never used
	// for members.
	//
	// +optional
	Proxy *ObjectStoreProxy `json:"proxy,omitempty"`
}

// ObjectStoreProxy sets HTTP_PROXY, HTTPS_PROXY and NO_PROXY in the pods that access a bucket.
//
// +kubebuilder:validation:XValidation:rule="has(self.url) != has(self.urlSecretRef)",messageExpression="'proxy has %s; must have exactly one of url and urlSecretRef'.format([has(self.url) ? 'url and urlSecretRef' : 'neither'])"
type ObjectStoreProxy struct {
	// URL of the proxy, such as http://proxy.example.org:3128.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')",message="proxy.url is not valid; must be a URL such as http://proxy.example.org:3128; use urlSecretRef for a URL with credentials"
	URL string `json:"url,omitempty"`

	// URLSecretRef references a Secret with the URL under the key proxy-url, for a proxy with credentials:
	// http://USER:PASSWORD@HOST:PORT.
	//
	// +optional
	URLSecretRef *SecretRef `json:"urlSecretRef,omitempty"`

	// NoProxy is a comma-separated list of hosts, domains and CIDRs that bypass the proxy. Names ending in
	// .svc always do.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	// +kubebuilder:validation:XValidation:rule="self.matches('^[][A-Za-z0-9.:/*_, -]*$')",messageExpression="'proxy.noProxy is %s; must be a list such as .example.org,10.0.0.0/8'.format([self])"
	NoProxy string `json:"noProxy,omitempty"`
}

// Keys of the Secrets that an ObjectStoreDestination references.
const (
	StoreKeyAccessKeyID     = "access-key-id"
	StoreKeySecretAccessKey = "secret-access-key"
	StoreKeySessionToken    = "session-token"
	StoreKeyCA              = "ca.crt"
	StoreKeyProxyURL        = "proxy-url"
)

// BackupEncryption encrypts backups with age.
type BackupEncryption struct {
	// SecretRef references a Secret with age keys. Backups need its "recipients" entry, with one public key
	// per line. Restores, and backups with verify RestoreTest, need its "identity" entry.
	SecretRef SecretRef `json:"secretRef"`
}

// Keys of the Secret that BackupEncryption references.
const (
	EncryptionKeyRecipients = "recipients"
	EncryptionKeyIdentity   = "identity"
)
