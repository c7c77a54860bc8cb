package main

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/cmd/metastore/cliflag"
)

func (f *backupFlags) registerDestinationFlags(fs *pflag.FlagSet, flag, description string) {
	fs.StringVar(&f.location.URL, flag, "", description+": "+destination.URLForms+".")
	cliflag.Group(fs, "S3 flags", f.registerS3Flags)
	cliflag.Group(fs, "Azure Blob Storage flags", f.registerAzureFlags)
	cliflag.Group(fs, "Google Cloud Storage flags", f.registerGCSFlags)
}

func (f *backupFlags) registerS3Flags(fs *pflag.FlagSet) {
	fs.StringVar(&f.location.S3.Endpoint, "s3-endpoint", "",
		"URL of the S3-compatible object store (default $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL, or Amazon S3).")
	fs.StringVar(&f.location.S3.Region, "s3-region", "", "Region of the bucket (default: taken from the endpoint, from "+
		"$AWS_REGION or $AWS_DEFAULT_REGION if the bucket accepts it, or detected).")
	fs.StringVar(&f.location.S3.CAFile, "s3-ca-file", "", "CA bundle that verifies the object store's certificate.")
	fs.StringVar(&f.location.S3.AddressingStyle, "s3-addressing-style", "auto", "Bucket addressing: path (HOST/BUCKET), virtual "+
		"(BUCKET.HOST), or auto (virtual for Amazon, Google and Alibaba, otherwise path).")
	fs.StringVar(&f.location.S3.SSE, "s3-sse", "",
		"Server-side encryption of uploaded objects: AES256 or aws:kms (default: the bucket's setting).")
	fs.StringVar(&f.location.S3.SSEKMSKeyID, "s3-sse-kms-key-id", "", "KMS key for --s3-sse=aws:kms (default: the object store's key).")
}

func (f *backupFlags) registerAzureFlags(fs *pflag.FlagSet) {
	o := &f.location.Azure
	fs.StringVar(&o.Account, "azure-account", "", "Name of the storage account (default $AZURE_STORAGE_ACCOUNT).")
	fs.StringVar(&o.Endpoint, "azure-endpoint", "",
		"URL of the account's Blob service (default https://ACCOUNT.blob.core.windows.net).")
	fs.BoolVar(&o.WorkloadIdentity, "azure-workload-identity", false,
		"Authenticate with the pod's Microsoft Entra Workload ID instead of a secret.")
	fs.StringVar(&o.CAFile, "azure-ca-file", "", "CA bundle to trust in addition to the system's CAs.")
}

func (f *backupFlags) registerGCSFlags(fs *pflag.FlagSet) {
	o := &f.location.GCS
	fs.StringVar(&o.CredentialsFile, "gcs-credentials-file", "",
		"File with a service account key in JSON (default $GOOGLE_APPLICATION_CREDENTIALS).")
	fs.BoolVar(&o.WorkloadIdentity, "gcs-workload-identity", false,
		"Authenticate through the metadata server of GKE or Compute Engine instead of with a key.")
	fs.StringVar(&o.Endpoint, "gcs-endpoint", "", "URL of the service (default https://storage.googleapis.com).")
	fs.StringVar(&o.CAFile, "gcs-ca-file", "", "CA bundle to trust in addition to the system's CAs.")
}

// resolveConnection sets f.connection, if cmd connects to a cluster.
func (f *backupFlags) resolveConnection(cmd *cobra.Command) error {
	if cmd.Flag("endpoints") == nil {
		return nil
	}
	c := &f.connectionFlags
	// A backup accepts a member without a leader if it is the only endpoint, which has to be the user's choice.
	c.requireEndpoints = true
	c.allowColonInUserFlag = true
	if err := c.resolve(cmd); err != nil {
		return err
	}
	f.connection = backup.ClusterConnection{
		Endpoints: c.endpointURLs(),
		TLS:       c.tls,
		User:      c.username,
		Password:  c.password,
		// In a pod, connect to the members directly: they are inside the Kubernetes cluster, and a proxy is meant
		// for outside traffic, such as to the object store. Outside Kubernetes, the proxy may be the only route
		// to the members.
		IgnoreProxy: os.Getenv("KUBERNETES_SERVICE_HOST") != "",
	}
	return nil
}

// readEnvironment reads the object store's credentials and proxy settings from the environment.
func (f *backupFlags) readEnvironment() error {
	// Trim the credentials: a Secret created from a file often ends with a newline, which is never part of them.
	getenv := func(name string) string { return strings.TrimSpace(os.Getenv(name)) }
	s3 := &f.location.S3
	s3.AccessKeyID = getenv("AWS_ACCESS_KEY_ID")
	s3.SecretAccessKey = getenv("AWS_SECRET_ACCESS_KEY")
	s3.SessionToken = getenv("AWS_SESSION_TOKEN")

	azure := &f.location.Azure
	azure.Account = cmp.Or(azure.Account, getenv("AZURE_STORAGE_ACCOUNT"))
	azure.AccountKey = getenv("AZURE_STORAGE_KEY")
	azure.SASToken = getenv("AZURE_STORAGE_SAS_TOKEN")
	azure.TenantID = getenv("AZURE_TENANT_ID")
	azure.ClientID = getenv("AZURE_CLIENT_ID")
	azure.ClientSecret = getenv("AZURE_CLIENT_SECRET")
	azure.FederatedTokenFile = getenv("AZURE_FEDERATED_TOKEN_FILE")
	azure.AuthorityHost = getenv("AZURE_AUTHORITY_HOST")

	gcs := &f.location.GCS
	if gcs.WorkloadIdentity && gcs.CredentialsFile != "" {
		return errors.New("--gcs-workload-identity and --gcs-credentials-file cannot be combined")
	}
	gcs.CredentialsFile = cmp.Or(gcs.CredentialsFile, getenv("GOOGLE_APPLICATION_CREDENTIALS"))

	if !strings.Contains(f.location.URL, "://") {
		return nil
	}
	return checkProxyEnvironment()
}

// checkProxyEnvironment trims the proxy environment variables and rejects values that are not URLs. net/http
// would silently ignore such a value and connect directly.
func checkProxyEnvironment() error {
	for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"} {
		value := strings.TrimSpace(os.Getenv(name))
		if value == "" {
			continue
		}
		withScheme := value
		if !strings.Contains(value, "://") {
			withScheme = "http://" + value
		}
		// Omit the value from the error: it may contain a password.
		if u, err := url.Parse(withScheme); err != nil || u.Host == "" || u.Fragment != "" {
			return fmt.Errorf(
				"%s is not valid: expected a URL such as http://proxy.example.org:3128, "+
					"with special characters in the password percent-encoded", name)
		}
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return nil
}
