package v1alpha1

import "k8s.io/apimachinery/pkg/api/resource"

// BackupDestination is where backups are stored: in a volume or in a bucket of an
// S3-compatible store. Each backup gets its own folder there,
// NAMESPACE/CLUSTER/BACKUP/ID, so that several clusters can use one destination. For the
// backup of a keyspace alone, the name of the MetaStoreKeyspace takes the place of CLUSTER.
//
// +kubebuilder:validation:XValidation:rule="has(self.pvc) != has(self.objectStore)",messageExpression="'a destination has %s; allowed is exactly one of pvc and objectStore'.format([has(self.pvc) ? 'pvc and objectStore' : 'neither'])"
type BackupDestination struct {
	// PVC stores backups in a volume of the backup's own namespace.
	//
	// +optional
	PVC *PVCDestination `json:"pvc,omitempty"`

	// ObjectStore stores backups in a bucket of an S3-compatible store.
	//
	// +optional
	ObjectStore *ObjectStoreDestination `json:"objectStore,omitempty"`
}

// PVCDestination is a folder of a volume.
type PVCDestination struct {
	// ClaimName is the name of the PersistentVolumeClaim.
	//
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ClaimName string `json:"claimName"`

	// SubPath is the folder in the volume that backups go into; the top of the volume
	// when left out.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')",messageExpression="'subPath is %s; allowed is a relative path of letters, digits, dots, dashes and underscores, such as backups/store'.format([self])"
	SubPath string `json:"subPath,omitempty"`

	// Create makes the claim if it does not exist. The operator never deletes it.
	//
	// +optional
	Create *CreatedClaim `json:"create,omitempty"`
}

// CreatedClaim is the claim that the operator makes.
type CreatedClaim struct {
	// Size of the volume.
	//
	// +kubebuilder:validation:XValidation:rule="quantity(string(self)).compareTo(quantity('1Mi')) >= 0",messageExpression="'create.size is %s; allowed is 1Mi or more'.format([self])"
	Size resource.Quantity `json:"size"`

	// StorageClassName of the volume; left out, Kubernetes' default class.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	StorageClassName *string `json:"storageClassName,omitempty"`
}

// ObjectStoreDestination is a bucket of an S3-compatible store.
//
// +kubebuilder:validation:XValidation:rule="has(self.credentialsSecretRef) || has(self.serviceAccountName)",message="an object store has neither credentialsSecretRef nor serviceAccountName; one of them is needed"
// +kubebuilder:validation:XValidation:rule="!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption == 'aws:kms'",message="kmsKeyID is set; it is allowed with serverSideEncryption aws:kms only",fieldPath=".kmsKeyID"
type ObjectStoreDestination struct {
	// Endpoint is the URL of the store.
	//
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^https?://[A-Za-z0-9.-]+(:[0-9]+)?/?$')",messageExpression="'endpoint is %s; allowed is a URL such as https://s3.example.org or http://minio.storage.svc:9000'.format([self])"
	Endpoint string `json:"endpoint"`

	// Bucket is the name of the bucket. It has to exist.
	//
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[a-z0-9][a-z0-9.-]+[a-z0-9]$')",messageExpression="'bucket is %s; allowed are 3 to 63 lower-case letters, digits, dots and dashes'.format([self])"
	Bucket string `json:"bucket"`

	// Prefix is the folder in the bucket that backups go into; the top of the bucket
	// when left out.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=256
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9._-]+(/[A-Za-z0-9._-]+)*$') && !self.matches('(^|/)[.][.]?(/|$)')",messageExpression="'prefix is %s; allowed is a relative path of letters, digits, dots, dashes and underscores, such as backups/store'.format([self])"
	Prefix string `json:"prefix,omitempty"`

	// Region of the bucket; left out, the store is asked for it.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=63
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9-]*$')",messageExpression="'region is %s; allowed are letters, digits and dashes, such as eu-central-1'.format([self])"
	Region string `json:"region,omitempty"`

	// CredentialsSecretRef is a Secret with the keys access-key-id and secret-access-key.
	// Temporary credentials have a session-token, too. Left out, the role of the service
	// account is used.
	//
	// +optional
	CredentialsSecretRef *SecretRef `json:"credentialsSecretRef,omitempty"`

	// ServiceAccountName is the service account of the pods that use the bucket. On
	// Amazon's EKS, it can have a role with access to the bucket. Left out, it is the
	// service account of the cluster's podTemplate, or the namespace's default one for the
	// backup of a keyspace alone.
	//
	// +optional
	// +kubebuilder:validation:MinLength=1
	// +kubebuilder:validation:MaxLength=253
	ServiceAccountName string `json:"serviceAccountName,omitempty"`

	// CASecretRef is a Secret whose ca.crt has the authority that signed the store's
	// certificate; left out, the public authorities are trusted.
	//
	// +optional
	CASecretRef *SecretRef `json:"caSecretRef,omitempty"`

	// AddressingStyle is where requests name the bucket: Path in the URL's path, Virtual in the
	// host name. Auto, the default, chooses by the endpoint.
	//
	// +optional
	// +kubebuilder:validation:Enum=Auto;Path;Virtual
	AddressingStyle string `json:"addressingStyle,omitempty"`

	// ServerSideEncryption asks the store to encrypt uploaded objects: AES256 is SSE-S3, and
	// aws:kms is SSE-KMS. Left out, the bucket's default applies.
	//
	// +optional
	// +kubebuilder:validation:Enum=AES256;"aws:kms"
	ServerSideEncryption string `json:"serverSideEncryption,omitempty"`

	// KMSKeyID is the ID, alias or ARN of the key for aws:kms. Left out, the store chooses the key.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=2048
	// +kubebuilder:validation:XValidation:rule="self.matches('^[A-Za-z0-9:/_.@+=-]+$')",messageExpression="'kmsKeyID is %s; allowed is the ID, alias or ARN of a key, such as alias/backups'.format([self])"
	KMSKeyID string `json:"kmsKeyID,omitempty"`

	// Proxy is the proxy through which Jobs and the archiver reach the store and STS. Connections
	// to members never use it.
	//
	// +optional
	Proxy *ObjectStoreProxy `json:"proxy,omitempty"`
}

// ObjectStoreProxy becomes HTTP_PROXY, HTTPS_PROXY and NO_PROXY in the pods that use a bucket.
//
// +kubebuilder:validation:XValidation:rule="has(self.url) != has(self.urlSecretRef)",messageExpression="'proxy has %s; allowed is exactly one of url and urlSecretRef'.format([has(self.url) ? 'url and urlSecretRef' : 'neither'])"
type ObjectStoreProxy struct {
	// URL of the proxy, such as http://proxy.example.org:3128.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=512
	// +kubebuilder:validation:XValidation:rule="self.matches('^(https?|socks5h?)://([A-Za-z0-9.-]+|[[][0-9A-Fa-f:.]+[]])(:[0-9]+)?/?$')",message="proxy.url is not valid; allowed is a URL such as http://proxy.example.org:3128, and one with credentials belongs in urlSecretRef"
	URL string `json:"url,omitempty"`

	// URLSecretRef is a Secret whose key proxy-url has the URL, for a proxy that requires
	// credentials: http://USER:PASSWORD@HOST:PORT.
	//
	// +optional
	URLSecretRef *SecretRef `json:"urlSecretRef,omitempty"`

	// NoProxy is a comma-separated list of hosts, domains and CIDRs that are reached directly.
	// Names that end in .svc always are.
	//
	// +optional
	// +kubebuilder:validation:MaxLength=4096
	// +kubebuilder:validation:XValidation:rule="self.matches('^[][A-Za-z0-9.:/*_, -]*$')",messageExpression="'proxy.noProxy is %s; allowed is a list such as .example.org,10.0.0.0/8'.format([self])"
	NoProxy string `json:"noProxy,omitempty"`
}

// The keys of a Secret with a store's credentials.
const (
	StoreKeyAccessKeyID     = "access-key-id"
	StoreKeySecretAccessKey = "secret-access-key"
	StoreKeySessionToken    = "session-token"
	StoreKeyCA              = "ca.crt"
	StoreKeyProxyURL        = "proxy-url"
)

// BackupEncryption encrypts backups with age.
type BackupEncryption struct {
	// SecretRef is a Secret with age keys. Making a backup needs the key recipients,
	// with one age recipient a line. Reading it needs the key identity: for restores,
	// and for backups with verify RestoreTest.
	SecretRef SecretRef `json:"secretRef"`
}

// The keys of a Secret of BackupEncryption.
const (
	EncryptionKeyRecipients = "recipients"
	EncryptionKeyIdentity   = "identity"
)
