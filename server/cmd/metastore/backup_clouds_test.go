package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/backup"
	"metastore.io/metastore/server/backup/failure"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/test/objectstore"
	"metastore.io/metastore/server/test/system/member"
)

// cloudAccess is one way to authenticate to an emulated cloud.
type cloudAccess struct {
	env   map[string]string
	flags []string
}

// use sets the environment of the test's commands, and returns their flags.
func (a cloudAccess) use(t *testing.T, common []string) []string {
	for name, value := range a.env {
		t.Setenv(name, value)
	}
	return append(append([]string(nil), common...), a.flags...)
}

// emulatedCloud describes an object store for the tests that all clouds share.
type emulatedCloud struct {
	server *objectstore.Server
	scheme string
	// flags select the emulator.
	flags []string
	// accepted must have the key "workload identity".
	accepted, rejected map[string]cloudAccess
}

func TestEmulatedAzureBackups(t *testing.T) {
	a := objectstore.StartAzure(t)
	t.Setenv("AZURE_STORAGE_ACCOUNT", objectstore.AzureAccount)
	t.Setenv("AZURE_AUTHORITY_HOST", a.URL)
	t.Setenv("AZURE_TENANT_ID", objectstore.AzureTenantID)
	t.Setenv("AZURE_CLIENT_ID", objectstore.AzureClientID)
	t.Setenv("AZURE_FEDERATED_TOKEN_FILE", a.FederatedTokenFile)
	with := func(name, value string) cloudAccess { return cloudAccess{env: map[string]string{name: value}} }
	identity := []string{"--azure-workload-identity"}
	tomorrow := time.Now().Add(24 * time.Hour)
	emulatedCloud{
		server: a.Server,
		scheme: "azblob",
		flags:  []string{"--azure-endpoint", a.Endpoint, "--azure-ca-file", a.CAFile},
		accepted: map[string]cloudAccess{
			"workload identity": {flags: identity},
			"account key":       with("AZURE_STORAGE_KEY", a.AccountKey+"\n"),
			"SAS token":         with("AZURE_STORAGE_SAS_TOKEN", "?"+a.SASToken("rwdl", tomorrow)),
			"client secret":     with("AZURE_CLIENT_SECRET", objectstore.AzureClientSecret),
		},
		rejected: map[string]cloudAccess{
			"workload identity": {flags: identity, env: map[string]string{"AZURE_CLIENT_ID": "another"}},
			"account key":       with("AZURE_STORAGE_KEY", strings.Repeat("QUJD", 8)),
			"expired SAS token": with("AZURE_STORAGE_SAS_TOKEN", a.SASToken("rwdl", time.Now().Add(-time.Hour))),
			"SAS token to read": with("AZURE_STORAGE_SAS_TOKEN", a.SASToken("r", tomorrow)),
			"client secret":     with("AZURE_CLIENT_SECRET", "not-the-client-secret"),
		},
	}.run(t)
}

func TestEmulatedGCSBackups(t *testing.T) {
	g := objectstore.StartGCS(t)
	t.Setenv("GCE_METADATA_HOST", g.MetadataHost)
	unbound := httptest.NewServer(http.NotFoundHandler())
	defer unbound.Close()
	identity := []string{"--gcs-workload-identity"}
	emulatedCloud{
		server: g.Server,
		scheme: "gs",
		flags:  []string{"--gcs-endpoint", g.URL, "--gcs-ca-file", g.CAFile},
		accepted: map[string]cloudAccess{
			"workload identity": {flags: identity},
			"key in a flag":     {flags: []string{"--gcs-credentials-file", g.KeyFile}},
			"key in a variable": {env: map[string]string{"GOOGLE_APPLICATION_CREDENTIALS": g.KeyFile}},
		},
		rejected: map[string]cloudAccess{
			"workload identity": {
				flags: identity, env: map[string]string{"GCE_METADATA_HOST": unbound.Listener.Addr().String()},
			},
			"key": {flags: []string{"--gcs-credentials-file", g.UnknownKeyFile}},
		},
	}.run(t)
}

func (c emulatedCloud) run(t *testing.T) {
	// Go uses no proxy for loopback addresses, so this one receives exactly the requests that would leave the machine.
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		t.Errorf("a command sent a request to %s", r.Host)
		w.WriteHeader(http.StatusForbidden)
	}))
	defer proxy.Close()
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("HTTPS_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "localhost")

	dest := c.scheme + "://" + objectstore.Bucket + "/some/prefix"
	m := startSingleMember(t)
	fillHistory(t, member.Connect(t, m), 100)
	mustKeyspace(t, m, "create", "tenant")
	for name, access := range c.accepted {
		t.Run("backup with "+name, func(t *testing.T) { backUpAndRestore(t, m, dest, access.use(t, c.flags)) })
	}
	for name, access := range c.rejected {
		t.Run("wrong "+name, func(t *testing.T) {
			list := append([]string{"list", "--from", dest}, access.use(t, c.flags)...)
			t.Log(wantRefused(t, failure.AccessDenied, dest, list...).Message)
		})
	}
	flags := c.accepted["workload identity"].use(t, c.flags)
	t.Run("archive", func(t *testing.T) {
		archiveAndRestore(t, dest, flags...)
		mustBackup(t, append([]string{"delete", "c", "--from", dest}, flags...)...)
		wantRefused(t, failure.NotFound, "", append([]string{"verify", "c", "--from", dest}, flags...)...)
	})
	t.Run("pruning", func(t *testing.T) { c.pruneArchive(t, m, dest, flags) })
	t.Run("misconfigured", func(t *testing.T) {
		wantRefused(t, failure.InvalidArgument, "no credentials",
			append([]string{"list", "--from", dest}, c.flags...)...)
		missing := append([]string{"list", "--from", c.scheme + "://no-such-bucket"}, flags...)
		t.Log(wantRefused(t, failure.DestinationMissing, "does not exist", missing...).Message)
	})
	// The conditional write of the manifest is among those that are repeated after they took effect.
	t.Run("lost responses", func(t *testing.T) {
		var writes atomic.Int32
		c.server.Intercept(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
			if r.Method != http.MethodGet && writes.Add(1)%2 == 1 {
				objectstore.DropResponse(r, next)
			}
			next.ServeHTTP(w, r)
		})
		backUpAndRestore(t, m, dest, flags)
	})
	t.Run("FIPS-only mode", func(t *testing.T) {
		t.Setenv("GODEBUG", "fips140=only")
		mustBackup(t, append([]string{"take", "fips", "--to", dest, "--endpoints", endpointsOf(m)}, flags...)...)
	})
}

// pruneArchive runs an archiver until it has deleted its first generation.
func (c emulatedCloud) pruneArchive(t *testing.T, m *member.Member, dest string, flags []string) {
	var deletions atomic.Int32
	c.server.Intercept(t, func(w http.ResponseWriter, r *http.Request, next http.Handler) {
		next.ServeHTTP(w, r)
		if r.Method == http.MethodDelete {
			deletions.Add(1)
		}
	})
	with := func(args ...string) []string { return append(args, flags...) }
	status := freeport.On("127.0.0.1")
	p := startBackup(t, with("follow", "short", "--to", dest, "--endpoints", endpointsOf(m), "--listen", status,
		"--every=1s", "--full-every=2s", "--keep=2s")...)
	first := awaitArchived(t, status).NewestRecoveryPointTime
	member.Eventually(t, time.Minute, func() error {
		if s := awaitArchived(t, status); !s.OldestRecoveryPointTime.After(first) || deletions.Load() == 0 {
			return fmt.Errorf("after %d deletions, the status is %+v", deletions.Load(), s)
		}
		return nil
	})
	p.terminate(t)
	if r, code := p.result(t); code != 0 {
		t.Fatalf("the archiver ends with %d, %+v", code, r)
	}
	mustBackup(t, with("verify", "short", "--from", dest, "--until=latest")...)
	wantRefused(t, failure.NoRecoveryPoint, "",
		with("verify", "short", "--from", dest, "--until", first.Format(time.RFC3339Nano))...)
	mustBackup(t, with("delete", "short", "--from", dest)...)
}

// backUpAndRestore takes, lists, restores and deletes a backup in an empty destination.
func backUpAndRestore(t *testing.T, m *member.Member, dest string, flags []string) {
	t.Helper()
	with := func(args ...string) []string { return append(args, flags...) }
	list := func() []backup.Manifest {
		out, errs, code := command(t, with("backup", "list", "--from", dest, "-w", "json")...)
		var result struct{ Backups []backup.Manifest }
		if err := json.Unmarshal([]byte(out), &result); err != nil || code != 0 {
			t.Fatalf("list ends with %d and prints %s %s: %v", code, out, errs, err)
		}
		return result.Backups
	}
	take := with("take", "ns/c/b", "--to", dest, "--endpoints", endpointsOf(m))
	taken := mustBackup(t, take...).Manifest
	if got := list(); len(got) != 1 || got[0] != *taken {
		t.Errorf("the backups are %+v", got)
	}
	wantRefused(t, failure.AlreadyExists, "ns/c/b", take...)
	r := member.NewCluster(t, config.EngineMemory, 1)[0]
	mustBackup(t, restoreArgs(r, "ns/c/b", dest, flags...)...)
	r.Start()
	r.WaitServing()
	wantMatchesManifest(t, r, taken)
	mustBackup(t, with("delete", "ns/c/b", "--from", dest)...)
	if got := list(); len(got) > 0 {
		t.Errorf("after the deletion, the backups are %+v", got)
	}
}
