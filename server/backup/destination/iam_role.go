package destination

import (
	"errors"
	"net"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"metastore.io/metastore/server/backup/failure"
)

// roleVariables are the environment variables that indicate an AWS IAM role. They are set by IAM roles for
// service accounts (IRSA), EKS Pod Identity and ECS, respectively.
var roleVariables = []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"}

// credentials returns the static credentials if they are set, and otherwise those of the IAM role named in
// the environment. It never falls back to the instance role, which may have more permissions than the pod.
func (o S3) credentials() *credentials.Credentials {
	if o.AccessKeyID == "" {
		for _, name := range roleVariables {
			if os.Getenv(name) != "" {
				return credentials.New(newRoleProvider(name))
			}
		}
	}
	return credentials.NewStaticV4(o.AccessKeyID, o.SecretAccessKey, o.SessionToken)
}

// roleProvider retrieves temporary credentials for an IAM role, and refreshes them before they expire.
type roleProvider struct{ credentials.IAM }

func newRoleProvider(variable string) *roleProvider {
	// The provider needs its own HTTP client, because the S3 client may trust only the object store's CA.
	r := &roleProvider{credentials.IAM{Client: &http.Client{Timeout: responseHeaderTimeout}}}
	if variable == roleVariables[0] {
		r.Endpoint = os.Getenv("AWS_ENDPOINT_URL_STS")
		r.Region = regionFromEnvironment()
	} else {
		// The container credentials endpoint is local to the node. A proxy cannot reach it and must not see
		// the pod's token.
		r.Client.Transport = &http.Transport{DisableKeepAlives: true}
	}
	return r
}

// RetrieveWithCredContext implements credentials.Provider.
func (r *roleProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	v, err := r.IAM.RetrieveWithCredContext(cc)
	if err == nil {
		return v, nil
	}
	reason := failure.AccessDenied
	if netErr := net.Error(nil); errors.As(err, &netErr) {
		reason = failure.Unreachable
	}
	return v, failure.Errorf(reason, "get credentials for the IAM role of the service account: %w", err)
}

// Retrieve implements credentials.Provider.
func (r *roleProvider) Retrieve() (credentials.Value, error) { return r.RetrieveWithCredContext(nil) }
