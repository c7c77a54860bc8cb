package destination

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/xml"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"strconv"

	"metastore.io/metastore/server/backup/failure"
)

const (
	// azureAPIVersion is old enough for all clouds and for Azurite, and allows blocks of up to 4000 MiB.
	azureAPIVersion = "2021-12-02"
	// azureMaxBlocks is the limit of a block blob; see
	// https://learn.microsoft.com/rest/api/storageservices/put-block-list.
	azureMaxBlocks = 50_000
)

// AzureOptions configures access to Azure Blob Storage. Requests honor HTTP_PROXY, HTTPS_PROXY and NO_PROXY.
type AzureOptions struct {
	// Account is the name of the storage account.
	Account string
	// Endpoint is the URL of the account's Blob service. It defaults to the one in Azure's public cloud.
	Endpoint string
	// CAFile is a CA bundle that is used in addition to the system's CAs.
	CAFile string
	// WorkloadIdentity selects Microsoft Entra Workload ID, which exchanges the token in FederatedTokenFile.
	// Otherwise exactly one of AccountKey, SASToken and ClientSecret must be set.
	WorkloadIdentity                   bool
	FederatedTokenFile                 string
	AccountKey, SASToken, ClientSecret string
	// TenantID and ClientID identify the application that ClientSecret or the workload identity belongs to.
	TenantID, ClientID string
	// AuthorityHost is the URL of Microsoft Entra ID. It defaults to the one in the endpoint's cloud.
	AuthorityHost string
}

// azureAPI implements restAPI for a container, with block blobs.
type azureAPI struct {
	client       *restClient
	containerURL *url.URL
}

func newAzureStore(container, prefix string, o AzureOptions) (Store, error) {
	if o.Account == "" {
		return nil, failure.Errorf(failure.InvalidArgument,
			"azblob:// requires --azure-account or AZURE_STORAGE_ACCOUNT")
	}
	// The name becomes part of the host name. The error omits it, because it may be a connection string.
	if !regexp.MustCompile(`^[a-z0-9]{3,24}$`).MatchString(o.Account) {
		return nil, failure.Errorf(failure.InvalidArgument,
			"--azure-account is not valid: expected 3 to 24 lower-case letters and digits")
	}
	endpoint, err := parseEndpoint("--azure-endpoint",
		cmp.Or(o.Endpoint, "https://"+o.Account+".blob.core.windows.net"), o.WorkloadIdentity)
	if err != nil {
		return nil, err
	}
	httpClient, err := newHTTPClient("--azure-ca-file", o.CAFile)
	if err != nil {
		return nil, err
	}
	authorize, err := o.newAuthorizer(endpoint, httpClient)
	if err != nil {
		return nil, err
	}
	client := &restClient{http: httpClient, authorize: authorize, parseError: parseAzureError}
	endpoint.Path += "/" + container
	return newRESTStore("azblob://"+container, prefix, client, &azureAPI{client: client, containerURL: endpoint}), nil
}

func (a *azureAPI) blobURL(key string, query url.Values) string {
	u := *a.containerURL
	u.Path += "/" + key
	u.RawQuery = encodeQuery(query)
	return u.String()
}

// listRequest ignores q.startAfter, for which this version of the API has no parameter.
func (a *azureAPI) listRequest(q listQuery) restRequest {
	query := url.Values{"restype": {"container"}, "comp": {"list"}, "maxresults": {strconv.Itoa(q.maxKeys)}}
	if q.prefix != "" {
		query.Set("prefix", q.prefix)
	}
	if q.pageToken != "" {
		query.Set("marker", q.pageToken)
	}
	if !q.recursive {
		query.Set("delimiter", "/")
	}
	return restRequest{method: http.MethodGet, url: a.containerURL.String() + "?" + encodeQuery(query)}
}

func (*azureAPI) parsePage(body []byte) (keys []string, nextPageToken string, err error) {
	var page struct {
		XMLName    xml.Name `xml:"EnumerationResults"`
		Blobs      []string `xml:"Blobs>Blob>Name"`
		Prefixes   []string `xml:"Blobs>BlobPrefix>Name"`
		NextMarker string
	}
	err = xml.Unmarshal(body, &page)
	return append(page.Blobs, page.Prefixes...), page.NextMarker, err
}

func (a *azureAPI) getRequest(key string) restRequest {
	return restRequest{method: http.MethodGet, url: a.blobURL(key, nil)}
}

func (*azureAPI) objectVersion(response http.Header) string { return response.Get("ETag") }

func (a *azureAPI) deleteRequest(key string) restRequest {
	return restRequest{method: http.MethodDelete, url: a.blobURL(key, nil)}
}

func (a *azureAPI) putRequest(key string, content []byte, ifAbsent bool) restRequest {
	r := a.writeRequest(key, nil, content, ifAbsent)
	r.header.Set("X-Ms-Blob-Type", "BlockBlob")
	return r
}

// writeRequest returns a PUT request with a checksum, which the service verifies.
func (a *azureAPI) writeRequest(key string, query url.Values, body []byte, ifAbsent bool) restRequest {
	sum := newContentMD5()
	_, _ = sum.Write(body) // a hash never fails
	header := http.Header{}
	header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum.Sum(nil)))
	header.Set("Content-Type", "application/octet-stream")
	if ifAbsent {
		header.Set("If-None-Match", "*")
	}
	return restRequest{method: http.MethodPut, url: a.blobURL(key, query), header: header, body: body}
}

func (a *azureAPI) startUpload(_ context.Context, key string, ifAbsent bool) (partUpload, error) {
	return &azureUpload{api: a, key: key, ifAbsent: ifAbsent, id: rand.Text()}, nil
}

func (*azureAPI) maxParts() int64 { return azureMaxBlocks }

func (*azureAPI) notFoundIsAmbiguous() bool { return false }

// azureUpload stages blocks, and then commits their list.
type azureUpload struct {
	api      *azureAPI
	key      string
	ifAbsent bool
	// id is part of each block's ID. All uploads to a name share its staged blocks, so with mere numbers, a late
	// request of another process could replace a block.
	id       string
	blockIDs []string
}

func (u *azureUpload) sendPart(ctx context.Context, part []byte, last bool) error {
	if len(part) > 0 {
		// All block IDs of a blob must have the same length.
		id := base64.StdEncoding.EncodeToString(fmt.Appendf(nil, "%.24s%06d", u.id, len(u.blockIDs)))
		request := u.api.writeRequest(u.key, url.Values{"comp": {"block"}, "blockid": {id}}, part, false)
		if _, _, err := u.api.client.call(ctx, request); err != nil {
			return err
		}
		u.blockIDs = append(u.blockIDs, id)
	}
	if !last {
		return nil
	}
	// Latest also finds committed blocks, so the request can be repeated after its response was lost.
	list := []byte(xml.Header + "<BlockList>")
	for _, id := range u.blockIDs {
		list = fmt.Appendf(list, "<Latest>%s</Latest>", id)
	}
	list = append(list, "</BlockList>"...)
	request := u.api.writeRequest(u.key, url.Values{"comp": {"blocklist"}}, list, u.ifAbsent)
	request.header.Set("Content-Type", "application/xml")
	_, _, err := u.api.client.call(ctx, request)
	return err
}

// abort does nothing. Staged blocks can be discarded only by deleting or overwriting the blob, which another process
// may have committed.
func (*azureUpload) abort(context.Context) {}

// reasonByAzureCode maps the error codes whose HTTP status does not determine the failure reason.
var reasonByAzureCode = map[string]failure.Reason{
	"BlobNotFound":              failure.NotFound,
	"ContainerNotFound":         failure.DestinationMissing,
	"ContainerBeingDeleted":     failure.DestinationMissing,
	"BlobAlreadyExists":         failure.AlreadyExists,
	"ConditionNotMet":           failure.AlreadyExists, // If-None-Match is the only condition that is sent
	"InvalidAuthenticationInfo": failure.AccessDenied,
	"BlobImmutableDueToPolicy":  failure.AccessDenied,
	"BlockCountExceedsLimit":    failure.DestinationFull,
	"InvalidResourceName":       failure.InvalidArgument,
	"Md5Mismatch":               failure.Unreachable, // the request was damaged in transit
}

// parseAzureError omits the details of an authentication error, because they quote the signature.
func parseAzureError(response *http.Response, body []byte) error {
	var e struct{ Code, Message string }
	_ = xml.Unmarshal(body, &e) // the body of a proxy's error has another format
	code := cmp.Or(response.Header.Get("X-Ms-Error-Code"), e.Code)
	reason := cmp.Or(reasonByAzureCode[code], reasonByStatus(response.StatusCode))
	return newResponseError(reason, response.StatusCode, code, e.Message)
}
