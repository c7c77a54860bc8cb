package destination

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/cloud"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/azidentity"

	"metastore.io/metastore/server/backup/failure"
)

// azureStorageScope is the OAuth scope of Azure Storage in all of Azure's clouds.
const azureStorageScope = "https://storage.azure.com/.default"

// newAuthorizer returns the function that adds the common headers and the credentials to a request. It uses only
// the credentials that the options name. DefaultAzureCredential would also try the node's identity, which may have
// more permissions than the pod, and run Azure's command-line tools.
func (o AzureOptions) newAuthorizer(endpoint *url.URL, client *http.Client) (func(*http.Request) error, error) {
	secrets := slices.DeleteFunc([]string{o.AccountKey, o.SASToken, o.ClientSecret},
		func(s string) bool { return s == "" })
	const variables = "AZURE_STORAGE_KEY, AZURE_STORAGE_SAS_TOKEN and AZURE_CLIENT_SECRET"
	var authorize func(*http.Request) error
	var err error
	switch {
	case o.WorkloadIdentity:
		authorize, err = o.newEntraAuthorizer(endpoint, client)
	case len(secrets) == 0:
		err = errors.New("no credentials for Azure: specify --azure-workload-identity, or set one of " + variables)
	case len(secrets) > 1:
		err = errors.New("ambiguous credentials for Azure: set only one of " + variables)
	case o.AccountKey != "":
		authorize, err = newSharedKeyAuthorizer(o.Account, o.AccountKey)
	case o.SASToken != "":
		authorize, err = newSASAuthorizer(o.SASToken)
	default:
		authorize, err = o.newEntraAuthorizer(endpoint, client)
	}
	if err != nil {
		return nil, failure.WithReason(failure.InvalidArgument, err)
	}
	return func(r *http.Request) error {
		r.Header.Set("X-Ms-Version", azureAPIVersion)
		r.Header.Set("X-Ms-Date", time.Now().UTC().Format(http.TimeFormat))
		return authorize(r)
	}, nil
}

func (o AzureOptions) newEntraAuthorizer(endpoint *url.URL, client *http.Client) (func(*http.Request) error, error) {
	credential, err := o.newTokenCredential(azcore.ClientOptions{
		Cloud:     cloud.Configuration{ActiveDirectoryAuthorityHost: cmp.Or(o.AuthorityHost, azureAuthority(endpoint))},
		Transport: client,
		Retry:     policy.RetryOptions{MaxRetries: -1}, // restClient retries the token along with its request
	})
	if err != nil {
		return nil, err
	}
	return func(r *http.Request) error {
		// The credential caches the token, and renews it before it expires.
		token, err := credential.GetToken(r.Context(), policy.TokenRequestOptions{Scopes: []string{azureStorageScope}})
		if err != nil {
			return fmt.Errorf("get a token from Microsoft Entra ID: %w", convertEntraError(err))
		}
		r.Header.Set("Authorization", "Bearer "+token.Token)
		return nil
	}, nil
}

// newTokenCredential disables instance discovery, which asks the public cloud whether an authority can be trusted.
// The authority is a known one or an administrator's choice, and the public cloud may be unreachable.
func (o AzureOptions) newTokenCredential(options azcore.ClientOptions) (azcore.TokenCredential, error) {
	identified := o.TenantID != "" && o.ClientID != ""
	if !o.WorkloadIdentity {
		if !identified {
			return nil, errors.New("AZURE_CLIENT_SECRET requires AZURE_TENANT_ID and AZURE_CLIENT_ID")
		}
		return azidentity.NewClientSecretCredential(o.TenantID, o.ClientID, o.ClientSecret,
			&azidentity.ClientSecretCredentialOptions{ClientOptions: options, DisableInstanceDiscovery: true})
	}
	if !identified || o.FederatedTokenFile == "" {
		return nil, errors.New("--azure-workload-identity requires AZURE_TENANT_ID, AZURE_CLIENT_ID and " +
			"AZURE_FEDERATED_TOKEN_FILE: enable workload identity in the Kubernetes cluster, and annotate " +
			"the service account with azure.workload.identity/client-id")
	}
	if _, err := os.Stat(o.FederatedTokenFile); err != nil {
		return nil, fmt.Errorf("AZURE_FEDERATED_TOKEN_FILE: %w", err)
	}
	return azidentity.NewWorkloadIdentityCredential(&azidentity.WorkloadIdentityCredentialOptions{
		ClientOptions:            options,
		DisableInstanceDiscovery: true,
		TenantID:                 o.TenantID,
		ClientID:                 o.ClientID,
		TokenFilePath:            o.FederatedTokenFile,
	})
}

// azureAuthority returns the URL of Microsoft Entra ID in the cloud of a storage endpoint.
func azureAuthority(endpoint *url.URL) string {
	switch host := endpoint.Hostname(); {
	case strings.HasSuffix(host, ".core.usgovcloudapi.net"):
		return cloud.AzureGovernment.ActiveDirectoryAuthorityHost
	case strings.HasSuffix(host, ".core.chinacloudapi.cn"):
		return cloud.AzureChina.ActiveDirectoryAuthorityHost
	}
	return cloud.AzurePublic.ActiveDirectoryAuthorityHost
}

func convertEntraError(err error) error {
	var failed *azidentity.AuthenticationFailedError
	if !errors.As(err, &failed) || failed.RawResponse == nil {
		return failure.WithReason(failure.Unreachable, err)
	}
	body, _ := runtime.Payload(failed.RawResponse) // the status suffices without a body
	return newTokenError(failed.RawResponse.StatusCode, body)
}

// newSASAuthorizer appends a shared access signature to the query.
func newSASAuthorizer(token string) (func(*http.Request) error, error) {
	query, err := url.ParseQuery(strings.TrimPrefix(token, "?"))
	if err != nil || !query.Has("sig") || strings.Contains(token, "://") {
		return nil, errors.New("AZURE_STORAGE_SAS_TOKEN is not valid: expected only the query of a SAS URL")
	}
	encoded := encodeQuery(query)
	return func(r *http.Request) error {
		r.URL.RawQuery = strings.TrimPrefix(r.URL.RawQuery+"&"+encoded, "&")
		return nil
	}, nil
}

// newSharedKeyAuthorizer signs requests with an account key. Microsoft's signer is internal to its storage client.
func newSharedKeyAuthorizer(account, encodedKey string) (func(*http.Request) error, error) {
	key, err := base64.StdEncoding.DecodeString(encodedKey)
	// FIPS 140-only mode panics on a shorter HMAC key. Azure's keys have 64 bytes.
	const minKeyBytes = 14
	if err != nil || len(key) < minKeyBytes {
		return nil, errors.New("AZURE_STORAGE_KEY is not valid: expected an account key in base64")
	}
	return func(r *http.Request) error {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(sharedKeyStringToSign(account, r)))
		r.Header.Set("Authorization", "SharedKey "+account+":"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
		return nil
	}, nil
}

// sharedKeyStringToSign follows https://learn.microsoft.com/rest/api/storageservices/authorize-with-shared-key, for
// the requests of this package, in which no header or parameter is repeated.
func sharedKeyStringToSign(account string, r *http.Request) string {
	length := ""
	if r.ContentLength > 0 {
		length = strconv.FormatInt(r.ContentLength, 10)
	}
	h := r.Header.Get
	lines := []string{
		r.Method, h("Content-Encoding"), h("Content-Language"), length, h("Content-MD5"), h("Content-Type"), h("Date"),
		h("If-Modified-Since"), h("If-Match"), h("If-None-Match"), h("If-Unmodified-Since"), h("Range"),
	}
	for _, name := range slices.Sorted(maps.Keys(r.Header)) {
		if strings.HasPrefix(name, "X-Ms-") {
			lines = append(lines, strings.ToLower(name)+":"+h(name))
		}
	}
	lines = append(lines, "/"+account+r.URL.EscapedPath())
	query := r.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(query)) {
		lines = append(lines, name+":"+query.Get(name))
	}
	return strings.Join(lines, "\n")
}
