package destination

import (
	"cmp"
	"encoding/json"
	"errors"
	"math"
	"net/http"
	"net/url"
	"strconv"

	"metastore.io/metastore/server/backup/failure"
)

const defaultGCSEndpoint = "https://storage.googleapis.com"

// GCSOptions configures access to Google Cloud Storage. Requests honor HTTP_PROXY, HTTPS_PROXY and NO_PROXY, except
// those to the metadata server.
type GCSOptions struct {
	// Endpoint is the URL of the service, without the path of its API.
	Endpoint string
	// CAFile is a CA bundle that is used in addition to the system's CAs.
	CAFile string
	// WorkloadIdentity selects tokens from the metadata server. Otherwise CredentialsFile must be set.
	WorkloadIdentity bool
	// CredentialsFile holds a service account key in JSON.
	CredentialsFile string
}

// gcsAPI implements restAPI for a bucket, with the JSON API.
type gcsAPI struct {
	client *restClient
	// objectsURL is the bucket's collection of objects, and uploadURL is its counterpart for uploads.
	objectsURL, uploadURL string
}

func newGCSStore(bucket, prefix string, o GCSOptions) (Store, error) {
	endpoint, err := parseEndpoint("--gcs-endpoint", cmp.Or(o.Endpoint, defaultGCSEndpoint), o.WorkloadIdentity)
	if err != nil {
		return nil, err
	}
	if endpoint.Path != "" {
		return nil, failure.Errorf(failure.InvalidArgument,
			"--gcs-endpoint=%s is not valid: expected a URL without a path, such as %s", o.Endpoint, defaultGCSEndpoint)
	}
	httpClient, err := newHTTPClient("--gcs-ca-file", o.CAFile)
	if err != nil {
		return nil, err
	}
	tokens, err := o.newTokenCache(httpClient)
	if err != nil {
		return nil, err
	}
	client := &restClient{http: httpClient, authorize: tokens.authorize, parseError: parseGCSError}
	objects := "/storage/v1/b/" + url.PathEscape(bucket) + "/o"
	api := &gcsAPI{
		client:     client,
		objectsURL: endpoint.String() + objects,
		uploadURL:  endpoint.String() + "/upload" + objects,
	}
	return newRESTStore("gs://"+bucket, prefix, client, api), nil
}

func (g *gcsAPI) listRequest(q listQuery) restRequest {
	query := url.Values{
		"maxResults":  {strconv.Itoa(q.maxKeys)},
		"fields":      {"kind,nextPageToken,prefixes,items(name)"},
		"prettyPrint": {"false"},
	}
	optional := map[string]string{"prefix": q.prefix, "startOffset": q.startAfter, "pageToken": q.pageToken}
	for name, value := range optional {
		if value != "" {
			query.Set(name, value)
		}
	}
	if !q.recursive {
		query.Set("delimiter", "/")
	}
	return restRequest{method: http.MethodGet, url: g.objectsURL + "?" + encodeQuery(query)}
}

func (*gcsAPI) parsePage(body []byte) (keys []string, nextPageToken string, err error) {
	var page struct {
		Kind, NextPageToken string
		Prefixes            []string
		Items               []struct{ Name string }
	}
	if err := json.Unmarshal(body, &page); err != nil {
		return nil, "", err
	}
	if page.Kind != "storage#objects" {
		return nil, "", errors.New("its kind is not storage#objects")
	}
	for _, item := range page.Items {
		keys = append(keys, item.Name)
	}
	return append(keys, page.Prefixes...), page.NextPageToken, nil
}

func (g *gcsAPI) getRequest(key string) restRequest {
	return restRequest{method: http.MethodGet, url: g.objectsURL + "/" + url.PathEscape(key) + "?alt=media"}
}

func (*gcsAPI) objectVersion(response http.Header) string { return response.Get("X-Goog-Generation") }

func (g *gcsAPI) deleteRequest(key string) restRequest {
	return restRequest{method: http.MethodDelete, url: g.objectsURL + "/" + url.PathEscape(key)}
}

// maxParts implements restAPI. A resumable upload may have any number of chunks.
func (*gcsAPI) maxParts() int64 { return math.MaxInt64 }

// notFoundIsAmbiguous implements restAPI. Only the message, which is not a stable interface, says what is missing.
func (*gcsAPI) notFoundIsAmbiguous() bool { return true }

func parseGCSError(response *http.Response, body []byte) error {
	var e struct {
		Error struct {
			Message string
			Errors  []struct{ Reason string }
		}
	}
	_ = json.Unmarshal(body, &e) // the errors of downloads and of proxies have other formats
	code := ""
	if len(e.Error.Errors) > 0 {
		code = e.Error.Errors[0].Reason
	}
	reason := reasonByStatus(response.StatusCode)
	switch response.StatusCode {
	case http.StatusNotFound:
		switch response.Request.Method {
		case http.MethodPost: // the start of an upload
			reason = failure.DestinationMissing
		case http.MethodGet, http.MethodDelete:
			reason = failure.NotFound
		}
	case http.StatusPreconditionFailed:
		if code != "orgPolicyConstraintFailed" { // ifGenerationMatch=0 is the only condition that is sent
			reason = failure.AlreadyExists
		}
	}
	return newResponseError(reason, response.StatusCode, code, e.Error.Message)
}
