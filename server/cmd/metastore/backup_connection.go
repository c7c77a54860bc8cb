package main

import (
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

func (f *backupFlags) registerDestinationFlags(fs *pflag.FlagSet, flag, description string) {
	fs.StringVar(&f.location.URL, flag, "", description+": a directory or s3://BUCKET/PREFIX.")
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

func (f *backupFlags) registerMemberFlags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&f.connection.Endpoints, "endpoints", nil, "Comma-separated list of the client URLs of all members.")
	fs.StringVar(&f.connection.TLS.TrustedCAFile, "cacert", "", "Path to the CA bundle that verifies the members' certificates.")
	fs.StringVar(&f.connection.TLS.CertFile, "cert", "", "Path to the client certificate to present to the members.")
	fs.StringVar(&f.connection.TLS.KeyFile, "key", "", "Path to the certificate's private key.")
	fs.StringVar(&f.connection.User, "user", "", "User for authentication: NAME:PASSWORD, or NAME with the password in METASTORE_PASSWORD.")
}

// readEnvironment reads credentials and proxy settings from the environment.
func (f *backupFlags) readEnvironment() error {
	// Trim the S3 credentials: a Secret created from a file often ends with a newline, which is never part of
	// them.
	s3 := &f.location.S3
	s3.AccessKeyID = strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID"))
	s3.SecretAccessKey = strings.TrimSpace(os.Getenv("AWS_SECRET_ACCESS_KEY"))
	s3.SessionToken = strings.TrimSpace(os.Getenv("AWS_SESSION_TOKEN"))

	// Do not trim the password: it may contain whitespace, and the operator sets the root password to the
	// exact bytes of a Secret. As in etcdctl, --user is not split at a colon if the password is given
	// separately.
	m := &f.connection
	if m.Password = os.Getenv("METASTORE_PASSWORD"); m.Password == "" {
		m.User, m.Password, _ = strings.Cut(m.User, ":")
	}

	// In a pod, connect to the members directly: they are inside the Kubernetes cluster, and a proxy is meant
	// for outside traffic, such as to the object store. Outside Kubernetes, the proxy may be the only route
	// to the members.
	m.IgnoreProxy = os.Getenv("KUBERNETES_SERVICE_HOST") != ""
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
