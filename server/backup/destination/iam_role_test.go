package destination

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/server/backup/failure"
)

// startFakeAWS starts a server that issues an IAM role's credentials to a pod with the right token, and
// serves a bucket that only this role can access.
func startFakeAWS(t *testing.T) string {
	t.Helper()
	expires := time.Now().Add(time.Hour).UTC().Format(time.RFC3339)
	mux := http.NewServeMux()
	mux.HandleFunc("POST /sts/", func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("WebIdentityToken") != "token" || r.FormValue("RoleArn") != "arn:backups" {
			w.WriteHeader(http.StatusForbidden)
			fmt.Fprint(
				w,
				`<ErrorResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><Error><Code>AccessDenied</Code><Message>no such role</Message></Error></ErrorResponse>`,
			)
			return
		}
		fmt.Fprintf(
			w,
			`<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>
			<AccessKeyId>role</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>session</SessionToken><Expiration>%s</Expiration>
			</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
			expires,
		)
	})
	mux.HandleFunc("GET /v1/credentials", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "token" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprintf(w, `{"AccessKeyId":"role","SecretAccessKey":"secret","Token":"session","Expiration":%q}`, expires)
	})
	mux.HandleFunc("GET /backups/", func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.Header.Get("Authorization"), "Credential=role/") || r.Header.Get("X-Amz-Security-Token") != "session" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fmt.Fprint(w, `<ListBucketResult><Name>backups</Name></ListBucketResult>`)
	})
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

func TestIAMRoleCredentials(t *testing.T) {
	url := startFakeAWS(t)
	file := func(token string) string {
		name := filepath.Join(t.TempDir(), "token")
		if err := os.WriteFile(name, []byte(token), 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	web := func(token string) map[string]string {
		return map[string]string{
			"AWS_WEB_IDENTITY_TOKEN_FILE": file(token), "AWS_ROLE_ARN": "arn:backups", "AWS_ENDPOINT_URL_STS": url + "/sts/",
		}
	}
	pod := func(token string) map[string]string {
		return map[string]string{
			"AWS_CONTAINER_CREDENTIALS_FULL_URI": url + "/v1/credentials", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": file(token),
		}
	}
	for _, tc := range []struct {
		name        string
		environment map[string]string
		want        failure.Reason
		says        string
	}{
		{"web identity", web("token"), "", ""},
		{"pod identity", pod("token"), "", ""},
		{"another web identity", web("x"), failure.AccessDenied, "role of the service account"},
		{"another pod identity", pod("x"), failure.AccessDenied, "role of the service account"},
		{"no role", nil, failure.AccessDenied, ""},
	} {
		t.Run(tc.name, func(t *testing.T) {
			for _, name := range append(iamRoleEnvVars, "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE") {
				t.Setenv(name, "")
			}
			for name, value := range tc.environment {
				t.Setenv(name, value)
			}
			b, err := newBucketStore("backups", "", S3Options{Endpoint: url, Region: "eu-central-1"})
			if err != nil {
				t.Fatal(err)
			}
			err = b.CheckAccess(t.Context(), false)
			if (err == nil) != (tc.want == "") ||
				err != nil && (failure.ReasonOf(err) != tc.want || !strings.Contains(err.Error(), tc.says)) {
				t.Errorf("got %v (%s), want %q", err, failure.ReasonOf(err), tc.want)
			}
		})
	}
}
