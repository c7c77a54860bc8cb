package main

import (
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/cmd/metastore/cliflag"
)

func (f *backupFlags) registerDestinationFlags(fs *pflag.FlagSet, flag, description string) {
	fs.StringVar(&f.location.URL, flag, "", description+": a directory or s3://BUCKET/PREFIX.")
	cliflag.Group(fs, "S3 flags", f.registerS3Flags)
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
	// Trim the S3 credentials: a Secret created from a file often ends with a newline, which is never part of
	// them.
	s3 := &f.location.S3
	s3.AccessKeyID = strings.TrimSpace(os.Getenv("AWS_ACCESS_KEY_ID"))
	s3.SecretAccessKey = strings.TrimSpace(os.Getenv("AWS_SECRET_ACCESS_KEY"))
	s3.SessionToken = strings.TrimSpace(os.Getenv("AWS_SESSION_TOKEN"))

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
