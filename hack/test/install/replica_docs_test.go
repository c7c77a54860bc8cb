package install

import (
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/freeport"
)

var (
	migrateLiveEtcd = section{"operate/replicas.md", "Migrate from a live etcd"}
	rehearse        = section{"operate/replicas.md", "Rehearse"}
	keepStandby     = section{"operate/replicas.md", "Keep a standby"}
	moveTenant      = section{"operate/replicas.md", "Move a tenant"}
)

// sites is a terminal with one-member clusters, which serve TLS at the addresses of docs/operate/replicas.md.
type sites struct {
	*terminal
	commands map[string]string
	servers  map[string]*exec.Cmd
}

func startSites(t *testing.T, names ...string) *sites {
	t.Helper()
	s := &sites{terminal: openTerminal(t), commands: map[string]string{}, servers: map[string]*exec.Cmd{}}
	s.useEndpoint(freeport.On("127.0.0.1")) // nothing listens there, so a command that names no site fails
	s.issueCertificates("ca", "server")
	s.environment = append(s.environment, "SSL_CERT_FILE="+s.folder+"/ca.crt")
	for _, name := range names {
		s.replacements = append(s.replacements, name+":2379", freeport.On("127.0.0.1"), name+":2380", freeport.On("127.0.0.1"))
		s.commands[name] = strings.ReplaceAll("metastore --name=SITE --data-dir=SITE --cert-file=server.crt --key-file=server.key"+
			" --listen-client-urls=https://SITE:2379 --advertise-client-urls=https://SITE:2379"+
			" --listen-peer-urls=http://SITE:2380 --initial-advertise-peer-urls=http://SITE:2380", "SITE", name)
		s.start(name)
	}
	return s
}

func (s *sites) start(name string) {
	s.t.Helper()
	s.servers[name] = s.serve(s.commands[name], "")
	s.runUntilDone("metastore upgrade status --endpoints=https://" + name + ":2379 | grep 'All features'")
}

// at returns the beginning of an etcdctl command for a site.
func at(name string) string { return "etcdctl --endpoints=https://" + name + ":2379 " }

// TestMigrationDocsWorkAsWritten migrates from three etcd members that require client certificates.
func TestMigrationDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	s := startSites(t, "new")
	s.issueCertificates("etcd-ca", "etcd", "client")
	for i := range 3 {
		name := fmt.Sprint("etcd-", i)
		s.replacements = append(s.replacements, name+":2379", freeport.On("127.0.0.1"), name+":2380", freeport.On("127.0.0.1"))
	}
	for i := range 3 {
		s.serve(cachePath(t, "kubernetes", "bin", "etcd")+strings.ReplaceAll(" --name=NAME"+
			" --cert-file=etcd.crt --key-file=etcd.key --trusted-ca-file=etcd-ca.crt --client-cert-auth"+
			" --listen-client-urls=https://NAME:2379 --advertise-client-urls=https://NAME:2379"+
			" --listen-peer-urls=http://NAME:2380 --initial-advertise-peer-urls=http://NAME:2380"+
			" --initial-cluster=etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380",
			"NAME", fmt.Sprint("etcd-", i)), "")
	}
	etcd := at("etcd-0") + "--cacert=etcd-ca.crt --cert=client.crt --key=client.key "
	s.runUntilDone(etcd + "put greeting hello")

	commands := migrateLiveEtcd.commands(t, 4) // TestStandbyDocsWorkAsWritten runs the last one
	s.run(commands[0])
	s.wantOutput(at("new")+"get greeting", "hello")
	s.run(at("new") + "put greeting forwarded")
	s.wantOutput(etcd+"get greeting", "forwarded")
	s.wantOutput(commands[1], "Following")
	s.run(commands[2])
	s.run(at("new") + "put greeting promoted")
	s.wantOutput(etcd+"alarm list", "CORRUPT")
	s.wantOutput(etcd+"get greeting", "forwarded")
}

// startStandby makes west the standby of east, and returns the remaining commands of keepStandby.
func startStandby(t *testing.T) (s *sites, promote, reverse, force, discard string) {
	t.Helper()
	s = startSites(t, "east", "west")
	s.run(at("east") + "put greeting hello")
	commands := keepStandby.commands(t, 6)
	s.run(commands[0])
	s.wantOutput(commands[1], "Following")
	s.wantOutput(at("west")+"get greeting", "hello")
	return s, commands[2], commands[3], commands[4], commands[5]
}

func TestStandbyDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	t.Run("planned switch", func(t *testing.T) {
		s, promote, reverse, _, _ := startStandby(t)
		s.run(promote)
		s.run(reverse)
		s.run(at("west") + "put greeting switched")
		s.wantOutput(at("east")+"get greeting", "switched")
	})
	t.Run("lost primary", func(t *testing.T) {
		s, _, reverse, force, discard := startStandby(t)
		stop(s.servers["east"])
		s.run(force)
		s.run(at("west") + "put greeting forced")
		s.start("east")
		refusal := s.run("! " + reverse)
		revision := regexp.MustCompile(`discard its data at revision (\d+)`).FindStringSubmatch(refusal)
		if revision == nil {
			t.Fatalf("the error names no revision: %s", refusal)
		}
		s.run(strings.Replace(discard, "revision=22", "revision="+revision[1], 1))
		s.wantOutput(at("east")+"get greeting", "forced")
	})
	t.Run("lost replica", func(t *testing.T) {
		s, promote, _, _, _ := startStandby(t)
		s.run(promote)
		stop(s.servers["west"])
		s.wantOutput("! "+at("east")+"put greeting again", "fenced")
		s.run(migrateLiveEtcd.commands(t, 4)[3])
		s.run(at("east") + "put greeting again")
	})
	t.Run("rehearsal", func(t *testing.T) {
		s, _, _, _, _ := startStandby(t)
		s.runAll(rehearse.text(t))
		s.run(at("west") + "put greeting rehearsed")
		s.wantOutput(at("east")+"get greeting", "hello")
	})
}

func TestTenantMoveDocsWorkAsWritten(t *testing.T) {
	t.Parallel()
	s := startSites(t, "east", "west")
	s.run("metastore keyspace create tenant-a --endpoints=https://east:2379")
	s.runAll(moveTenant.text(t))
	s.wantOutput("metastore replica status tenant-a --endpoints=https://west:2379", "Promoted")
	s.wantOutput("metastore keyspace list --endpoints=https://east:2379", "fenced")
}
