package destination

import (
	"errors"
	"net"
	"net/http"
	"os"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"metastore.io/metastore/server/backup/failure"
)

// iamRoleEnvVars are the environment variables that indicate an AWS IAM role. They are set by IAM roles for
// service accounts (IRSA), EKS Pod Identity and ECS, respectively.
var iamRoleEnvVars = []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"}

// newCredentials returns the static credentials if they are set, and otherwise those of the IAM role named in
// the environment. It never falls back to the instance role, which may have more permissions than the pod.
func (o S3Options) newCredentials() *credentials.Credentials {
	if o.AccessKeyID == "" {
		for _, name := range iamRoleEnvVars {
			if os.Getenv(name) != "" {
				return credentials.New(newIAMRoleProvider(name))
			}
		}
	}
	return credentials.NewStaticV4(o.AccessKeyID, o.SecretAccessKey, o.SessionToken)
}

// iamRoleProvider retrieves temporary credentials for an IAM role, and refreshes them before they expire.
type iamRoleProvider struct{ credentials.IAM }

func newIAMRoleProvider(variable string) *iamRoleProvider {
	// The provider needs its own HTTP client, because the S3 client may trust only the object store's CA.
	r := &iamRoleProvider{credentials.IAM{Client: &http.Client{Timeout: stallTimeout}}}
	if variable == iamRoleEnvVars[0] {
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
func (r *iamRoleProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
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
func (r *iamRoleProvider) Retrieve() (credentials.Value, error) {
	return r.RetrieveWithCredContext(nil)
}
