package install

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
)

var (
	restoreSeveral         = section{"backup/command-line.md", "Restore several members"}
	restoreAsTenant        = section{"backup/restore.md", "Restore a keyspace from the command line"}
	archiveFromCommandLine = section{"backup/point-in-time-recovery.md", "PITR from the command line"}
	copyKeyspaceBack       = section{"backup/disaster-recovery.md", "Clusters with keyspaces"}
	recoverKey             = section{"backup/recover-keys.md", "Recover a key"}
	takeOverDataDir        = section{"operate/migrate-from-etcd.md", "Take over an etcd data directory"}
)

// asTenant is the beginning of a command for the keyspace tenant-a, after serveTenant.
const asTenant = "etcdctl --endpoints=https://tenant-a.stores.example.org:2379 "

// serveTenant returns the settings with which a member that listens at address also serves tenant-a's
// documented https address.
func (r *terminal) serveTenant(address string) []string {
	r.t.Helper()
	secure := freeport.On("127.0.0.1")
	_, port, _ := strings.Cut(secure, ":")
	r.issueCertificates("ca", "server")
	r.environment = append(r.environment, "SSL_CERT_FILE="+r.folder+"/ca.crt")
	r.replacements = append(r.replacements, ".stores.example.org:2379", ".stores.test:"+port)
	r.resolve("127.0.0.1 tenant-a.stores.test")
	return []string{
		"ETCD_LISTEN_CLIENT_URLS=http://" + address + ",https://" + secure, "ETCD_KEYSPACE_DOMAIN=stores.test",
		"ETCD_CERT_FILE=server.crt", "ETCD_KEY_FILE=server.key",
	}
}

func TestKeyspaceRestoreDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	r := openTerminal(t)
	address, settings := r.singleMember()
	r.serve("metastore --data-dir=data", address, append(settings, r.serveTenant(address)...)...)
	r.runAll(restoreAsTenant.text(t))

	// The soft-deleted keyspace has the newer data.
	r.run(asTenant + "put greeting newer")
	r.run("rm tenant-a.db && metastore keyspace delete tenant-a && metastore keyspace create tenant-a")
	r.runAll(copyKeyspaceBack.text(t))
	r.wantOutput(asTenant+"get greeting", "newer")
}

func TestKeyRecoveryDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	r := openTerminal(t)
	address, settings := r.singleMember()
	r.serve("metastore --data-dir=data", address, settings...)
	r.environment = append(r.environment, "METASTORE_ENDPOINTS="+address)
	r.runAll(recoverKey.text(t))
	r.wantOutput("etcdctl get /config/app", "v1")
}

func TestChangeArchiveDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	m := newThree(t)
	tenantSettings := m.serveTenant(m.clients[0])
	m.boot(0, tenantSettings...)
	m.boot(1)
	m.boot(2)
	m.waitFor(m.clients[0])
	m.runUntilDone("metastore keyspace create tenant-a")

	commands := archiveFromCommandLine.commands(t, 7)
	m.run(commands[0])
	archiver := m.serve(commands[1]+" --every=1s", "")
	m.runUntilDone("metastore backup verify store --from=backups")
	m.run("etcdctl put greeting before && " + asTenant + "put greeting before")
	revision := m.revision(m.clients[0])
	// The first wait ensures that the writes have a recovery point before until, and the second that until is archived.
	m.runUntilDone("metastore backup verify store --from=backups --until=" + time.Now().Format(time.RFC3339Nano))
	until := time.Now()
	m.runUntilDone("metastore backup verify store --from=backups --until=" + until.Format(time.RFC3339Nano))
	m.run("etcdctl put greeting after && " + asTenant + "put greeting after")

	m.replacements = append(m.replacements, "=4711", "="+revision,
		"2026-03-01T14:02:00+01:00", until.In(time.FixedZone("", 3600)).Format(time.RFC3339Nano),
		"2026-03-01T13:02:00Z", until.UTC().Format(time.RFC3339Nano))
	m.run(commands[2])
	for _, restore := range commands[3:5] {
		m.wantOutput(restore, "recovery point: revision "+revision+" ")
	}
	m.run(commands[5])
	m.wantOutput(asTenant+"get greeting", "before")
	stop(archiver)
	m.run(commands[6])
	m.run("! metastore backup verify store --from=backups")
}

// revision returns the current revision of the member at address.
func (r *terminal) revision(address string) string {
	r.t.Helper()
	return strings.TrimSpace(r.run("etcdctl --endpoints=" + address +
		` endpoint status --write-out=fields | awk '/"Revision"/ {print $3}'`))
}

func TestClusterRestoreDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	m := newThree(t)
	m.bootAll()
	m.run("etcdctl put greeting hello && mkdir backups")
	m.run("metastore backup take nightly --to=backups --endpoints=http://127.0.0.1:2379")
	for _, server := range m.servers {
		stop(server)
	}
	restore := restoreSeveral.commands(t, 1)[0]
	for i := range m.servers {
		dir := fmt.Sprint("restored-on-", i)
		m.run(strings.NewReplacer("--data-dir=restored", "--data-dir="+dir, "--name=node-1", fmt.Sprint("--name=node-", i+1),
			"urls=http://10.0.0.1:", fmt.Sprintf("urls=http://10.0.0.%d:", i+1)).Replace(restore))
		m.boot(i, "ETCD_DATA_DIR="+dir)
	}
	for _, address := range m.clients {
		m.waitFor(address)
		m.wantOutput("etcdctl --endpoints="+address+" get greeting", "hello")
	}
}

func TestDataDirectoryTakeoverDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	r := openTerminal(t)
	address, settings := r.singleMember()
	etcd := r.serve(cachePath(t, "kubernetes", "bin", "etcd")+" --name=old --data-dir=default.etcd", address, settings...)
	r.run("etcdctl put greeting hello")
	stop(etcd)
	r.runAll(takeOverDataDir.text(t))
	r.serve("metastore --data-dir=data", address, settings...)
	r.wantOutput("etcdctl get greeting", "hello")
}
