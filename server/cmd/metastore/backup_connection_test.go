package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"metastore.io/metastore/server/backup/destination"
	"metastore.io/metastore/server/test/system/member"
)

func TestBackupCredentials(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", "id\n")
	t.Setenv("AWS_SECRET_ACCESS_KEY", " secret\r\n")
	t.Setenv("AWS_SESSION_TOKEN", "\n")
	var f backupFlags
	if err := f.readEnvironment(); err != nil {
		t.Fatal(err)
	}
	if want := (destination.S3Options{AccessKeyID: "id", SecretAccessKey: "secret"}); f.location.S3 != want {
		t.Errorf("the S3 settings are %+v", f.location.S3)
	}
}

// In a pod, the proxy carries requests to the object store and STS, but not to members or to the container
// credentials endpoint. The commands run as processes, because Go reads the proxy variables only once.
func TestBackupProxyInPod(t *testing.T) {
	// Go never uses a proxy for a loopback address. 0.0.0.0 does not count as one, but still reaches the
	// test's servers.
	proxiable := func(url string) string { return strings.Replace(url, "127.0.0.1", "0.0.0.0", 1) }
	const keys = "<AccessKeyId>role</AccessKeyId><SecretAccessKey>secret</SecretAccessKey>"
	var listings atomic.Int32
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.URL.Path == "/sts":
			fmt.Fprint(
				w,
				`<AssumeRoleWithWebIdentityResponse xmlns="https://sts.amazonaws.com/doc/2011-06-15/"><AssumeRoleWithWebIdentityResult><Credentials>`+
					keys+`</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>`,
			)
		case r.URL.Path == "/backups/" && strings.Contains(r.Header.Get("Authorization"), "Credential=role/"):
			listings.Add(1)
			fmt.Fprint(w, "<ListBucketResult/>")
		default:
			t.Errorf("the proxy received %s %s", r.Method, r.RequestURI)
			w.WriteHeader(http.StatusForbidden)
		}
	}))
	defer proxy.Close()
	direct := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/container" {
			t.Errorf("%s %s bypassed the proxy", r.Method, r.URL)
		}
		fmt.Fprint(w, `{"AccessKeyId":"role","SecretAccessKey":"secret"}`)
	}))
	defer direct.Close()
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("token"), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(environment []string, args ...string) {
		t.Helper()
		cmd := member.Command(append([]string{"backup"}, args...)...)
		cmd.Env = append(cmd.Environ(), "KUBERNETES_SERVICE_HOST=127.0.0.1", "HTTP_PROXY="+proxy.URL, "HTTPS_PROXY="+proxy.URL,
			"NO_PROXY=", "no_proxy=", "AWS_ACCESS_KEY_ID=", "AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=")
		cmd.Env = append(cmd.Env, environment...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("backup %q: %v\n%s", args, err, out)
		}
	}
	url := proxiable(direct.URL)
	for _, role := range [][]string{
		{"AWS_WEB_IDENTITY_TOKEN_FILE=" + token, "AWS_ROLE_ARN=arn:backups", "AWS_ENDPOINT_URL_STS=" + url + "/sts"},
		{"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE=" + token, "AWS_CONTAINER_CREDENTIALS_FULL_URI=" + url + "/container"},
	} {
		run(role, "list", "--from=s3://backups", "--s3-region=us-east-1", "--s3-endpoint="+url,
			"--s3-addressing-style=path", "--s3-sse=aws:kms", "--s3-sse-kms-key-id=k")
		if listings.Swap(0) == 0 {
			t.Errorf("with %s, no listing went through the proxy", role[0])
		}
	}
	run(nil, "take", "b", "--to", t.TempDir(), "--endpoints", proxiable(endpointsOf(startSingleMember(t))))
}
