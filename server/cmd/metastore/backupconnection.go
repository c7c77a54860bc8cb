package main

import (
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"
)

func (f *backupFlags) storeFlags(fs *pflag.FlagSet, flag, what string) {
	fs.StringVar(&f.location.URL, flag, "", what+": a folder or s3://BUCKET/PREFIX.")
	fs.StringVar(&f.location.S3.Endpoint, "s3-endpoint", "", "URL of the S3-compatible object store (default $AWS_ENDPOINT_URL_S3, $AWS_ENDPOINT_URL, or Amazon S3).")
	fs.StringVar(&f.location.S3.Region, "s3-region", "", "Region of the bucket (default: the endpoint's, $AWS_REGION or $AWS_DEFAULT_REGION if the bucket accepts it, or detected).")
	fs.StringVar(&f.location.S3.CAFile, "s3-ca-file", "", "CA bundle that verifies the object store's certificate.")
	fs.StringVar(&f.location.S3.AddressingStyle, "s3-addressing-style", "auto", "path (HOST/BUCKET), virtual (BUCKET.HOST), or auto: virtual for Amazon, Google and Alibaba, otherwise path.")
	fs.StringVar(&f.location.S3.SSE, "s3-sse", "", "Server-side encryption of uploaded objects: AES256 or aws:kms (default: the bucket's setting).")
	fs.StringVar(&f.location.S3.SSEKMSKeyID, "s3-sse-kms-key-id", "", "KMS key for --s3-sse=aws:kms (default: the object store's key).")
}

func (f *backupFlags) memberFlags(fs *pflag.FlagSet) {
	fs.StringSliceVar(&f.members.Endpoints, "endpoints", nil, "Client URLs of all members, with commas between.")
	fs.StringVar(&f.members.TLS.TrustedCAFile, "cacert", "", "CA that the members' certificates are checked against.")
	fs.StringVar(&f.members.TLS.CertFile, "cert", "", "Certificate to show to members.")
	fs.StringVar(&f.members.TLS.KeyFile, "key", "", "Its key.")
	fs.StringVar(&f.members.User, "user", "", "NAME:PASSWORD, or NAME with the password in METASTORE_PASSWORD.")
}

// readEnvironment completes the flags with the credentials and settings from the environment.
func (f *backupFlags) readEnvironment() error {
	// A Secret that was created from a file often ends with a newline, which no S3 key contains.
	s3 := &f.location.S3
	s3.AccessKeyID = strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID"))
	s3.SecretAccessKey = strings.TrimSpace(os.Getenv("AWS_SECRET_ACCESS_KEY"))
	s3.SessionToken = strings.TrimSpace(os.Getenv("AWS_SESSION_TOKEN"))

	// A password is not trimmed: it may contain whitespace, and the operator sets root's password to
	// the exact bytes of its Secret. As in etcdctl, a separate password makes a colon part of the name.
	m := &f.members
	if m.Password = os.Getenv("METASTORE_PASSWORD"); m.Password == "" {
		m.User, m.Password, _ = strings.Cut(m.User, ":")
	}

	// In a pod, a proxy is the way out of the cluster, to the object store, and the members are inside.
	// Elsewhere, it may be the only way to the members.
	m.NoProxy = os.Getenv("KUBERNETES_SERVICE_HOST") != ""
	if !strings.Contains(f.location.URL, "://") {
		return nil
	}
	return checkProxyEnvironment()
}

// checkProxyEnvironment trims the proxy variables, and refuses one that is not a URL. net/http ignores
// such a value and connects directly.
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
		if u, err := url.Parse(withScheme); err != nil || u.Host == "" || u.Fragment != "" { // the value may have a password
			return fmt.Errorf("%s is not valid: a URL such as http://proxy.example.org:3128 is allowed, with special characters in the password percent-encoded", name)
		}
		if err := os.Setenv(name, value); err != nil {
			return err
		}
	}
	return nil
}
