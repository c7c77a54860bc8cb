package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/exit"
	"metastore.io/metastore/server/test/system/member"
)

// dnsServerEnv is the environment variable with the address of the DNS server that a test member uses.
const dnsServerEnv = "METASTORE_TEST_DNS"

func useTestDNS() {
	addr := os.Getenv(dnsServerEnv)
	if addr == "" {
		return
	}
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "udp", addr)
	}}
}

// startDNS starts a DNS server that lists the members in SRV responses for a service, and resolves their host
// names. Each response is delayed by the given time. Processes with the returned environment variable use
// this server.
func startDNS(t *testing.T, service string, members []*member.Member, after time.Duration) (variable string) {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var done sync.WaitGroup
	done.Go(func() {
		b := make([]byte, 4096)
		for {
			n, from, err := conn.ReadFrom(b)
			if err != nil {
				return // the connection was closed
			}
			if answer := answerDNS(b[:n], service, members); answer != nil {
				time.AfterFunc(after, func() { _, _ = conn.WriteTo(answer, from) }) // the DNS client retries if the response is lost
			}
		}
	})
	t.Cleanup(func() { _ = conn.Close(); done.Wait() })
	return dnsServerEnv + "=" + conn.LocalAddr().String()
}

func answerDNS(question []byte, service string, members []*member.Member) []byte {
	var m dnsmessage.Message
	if m.Unpack(question) != nil || len(m.Questions) != 1 {
		return nil
	}
	q := m.Questions[0]
	m.Header.Response, m.Header.Authoritative, m.Additionals = true, true, nil
	head := dnsmessage.ResourceHeader{Name: q.Name, Type: q.Type, Class: q.Class, TTL: 1}
	for i, each := range members {
		host := fmt.Sprintf("host%d.test.", i)
		switch {
		case q.Type == dnsmessage.TypeSRV && q.Name.String() == service:
			_, port, _ := net.SplitHostPort(each.PeerAddr)
			n, _ := strconv.ParseUint(port, 10, 16)
			m.Answers = append(m.Answers, dnsmessage.Resource{
				Header: head, Body: &dnsmessage.SRVResource{Port: uint16(n), Target: dnsmessage.MustNewName(host)},
			})
		case q.Type == dnsmessage.TypeA && q.Name.String() == host:
			m.Answers = append(m.Answers, dnsmessage.Resource{Header: head, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}}})
		}
	}
	if len(m.Answers) == 0 && q.Type == dnsmessage.TypeSRV {
		m.Header.RCode = dnsmessage.RCodeNameError
	}
	b, _ := m.Pack()
	return b
}

// startWithoutInitialCluster starts a member without --initial-cluster.
func startWithoutInitialCluster(m *member.Member, extra ...string) {
	var args []string
	for _, a := range m.Args() {
		if !strings.HasPrefix(a, "--initial-cluster=") {
			args = append(args, a)
		}
	}
	m.StartWithArgs(append(args, extra...))
}

// wantMembers waits until all members respond and list n members.
func wantMembers(t *testing.T, members []*member.Member, n int) {
	t.Helper()
	for _, m := range members {
		m.WaitServing()
		member.Eventually(t, 20*time.Second, func() error {
			list, err := member.Connect(t, m).MemberList(member.ContextWithTimeout(t, 5*time.Second))
			if err == nil && len(list.Members) != n {
				err = fmt.Errorf("%s knows %v", m.Name, list.Members)
			}
			return err
		})
	}
}

// Members discover each other through DNS SRV records. A member that is not listed is rejected.
func TestDiscoverBySRV(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3)
	stranger, lost := member.New(t, "stranger", member.StorageEngines()[0]), member.New(t, "lost", member.StorageEngines()[0])
	dns := startDNS(t, "_etcd-server-blue._tcp.test.", members, 0)
	for _, m := range append([]*member.Member{stranger, lost}, members...) {
		m.Env = append(m.Env, dns)
	}
	for _, m := range members {
		startWithoutInitialCluster(m, "--discovery-srv=test", "--discovery-srv-name=blue")
	}
	wantMembers(t, members, 3)
	// After bootstrapping, a member no longer needs DNS.
	members[2].Kill()
	startWithoutInitialCluster(members[2], "--discovery-srv=nowhere")
	members[2].WaitServing()

	startWithoutInitialCluster(stranger, "--discovery-srv=test", "--discovery-srv-name=blue")
	if code := stranger.WaitForExitCode(20 * time.Second); code == 0 ||
		!strings.Contains(stranger.Output.String(), `cannot find local etcd member \"stranger\" in SRV records`) &&
			!strings.Contains(stranger.Output.String(), `cannot find local etcd member "stranger" in SRV records`) {
		t.Errorf("a stranger ends with %d:\n%s", code, stranger.Output)
	}
	startWithoutInitialCluster(lost, "--discovery-srv=elsewhere")
	if code := lost.WaitForExitCode(20 * time.Second); code == 0 ||
		!strings.Contains(lost.Output.String(), "error querying DNS SRV records for _etcd-server") {
		t.Errorf("without records a member ends with %d:\n%s", code, lost.Output)
	}
}

// A joining member needs DNS until it has received its initial state.
func TestJoinerDiscoversAgain(t *testing.T) {
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 1)
	joiner := member.NewJoiningMember(t, "joiner", member.StorageEngines()[0], nil)
	dns := startDNS(t, "_etcd-server._tcp.test.", []*member.Member{members[0], joiner}, 0)
	joiner.Env = append(joiner.Env, dns)
	members[0].Start()
	members[0].WaitServing()
	member.AddLearner(t, member.Connect(t, members[0]), joiner)
	// The wrong peer address keeps it from receiving state.
	startWithoutInitialCluster(joiner, "--discovery-srv=test", "--listen-peer-urls=http://"+freeport.On("127.0.0.1"))
	member.Eventually(t, 20*time.Second, func() error {
		marker, err := os.ReadFile(filepath.Join(joiner.Dir, "MARKER"))
		if err == nil && !strings.Contains(string(marker), `"starts":1`) {
			err = errors.New("the joiner does not know its place yet")
		}
		return err
	})
	joiner.Kill()
	startWithoutInitialCluster(joiner, "--discovery-srv=test")
	member.Eventually(t, 30*time.Second, func() error {
		if !strings.Contains(joiner.Output.String(), "ready to serve client requests") {
			return errors.New("the joiner is not ready")
		}
		return nil
	})
}

// Discovery succeeds even if every DNS response is slow, as when the first name server is down.
func TestSoakSlowDNS(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	members := member.NewCluster(t, member.StorageEngines()[0], 3)
	dns := startDNS(t, "", members, 3500*time.Millisecond)
	for i, m := range members {
		_, port, _ := net.SplitHostPort(m.PeerAddr)
		m.AdvertisedAddr, m.Env = fmt.Sprintf("host%d.test:%s", i, port), append(m.Env, dns)
	}
	member.SetInitialCluster(members)
	member.StartAll(members)
}

// Members discover each other through a discovery cluster, up to the number in its size key.
func TestDiscoverByToken(t *testing.T) {
	t.Parallel()
	registry := member.StartCluster(t, member.StorageEngines()[0], 1)
	c := member.Connect(t, registry...)
	ctx := member.ContextWithTimeout(t, time.Minute)
	discovery := []string{"--discovery-token=tok", "--discovery-endpoints=http://" + registry[0].ClientAddr}
	early := member.New(t, "early", member.StorageEngines()[0])
	startWithoutInitialCluster(early, discovery...)
	if code := early.WaitForExitCode(20 * time.Second); code != exit.Failure ||
		!strings.Contains(early.Output.String(), "discovery: size key not found") {
		t.Errorf("without a size a member ends with %d:\n%s", code, early.Output)
	}
	if _, err := c.Put(ctx, "/_etcd/registry/tok/_config/size", "3"); err != nil {
		t.Fatal(err)
	}
	members := member.NewCluster(t, member.StorageEngines()[0], 3)
	for _, m := range members {
		startWithoutInitialCluster(m, discovery...)
	}
	wantMembers(t, members, 3)
	late := member.New(t, "late", member.StorageEngines()[0])
	startWithoutInitialCluster(late, discovery...)
	if code := late.WaitForExitCode(20 * time.Second); code != exit.Failure ||
		!strings.Contains(late.Output.String(), "discovery: cluster is full") {
		t.Errorf("a fourth member ends with %d:\n%s", code, late.Output)
	}
	// After bootstrapping, a member no longer needs the discovery cluster.
	registry[0].Kill()
	members[1].Kill()
	startWithoutInitialCluster(members[1], discovery...)
	members[1].WaitServing()
}

// A signal terminates a member that is waiting for its peers.
func TestDiscoveryEndsWithASignal(t *testing.T) {
	t.Parallel()
	registry := member.StartCluster(t, member.StorageEngines()[0], 1)
	if _, err := member.Connect(t, registry...).
		Put(member.ContextWithTimeout(t, time.Minute), "/_etcd/registry/tok/_config/size", "2"); err != nil {
		t.Fatal(err)
	}
	m := member.New(t, "alone", member.StorageEngines()[0])
	startWithoutInitialCluster(m, "--discovery-token=tok", "--discovery-endpoints="+registry[0].ClientAddr)
	member.Eventually(t, 20*time.Second, func() error {
		if !strings.Contains(m.Output.String(), "waiting for peers") {
			return errors.New("it does not wait yet")
		}
		return nil
	})
	m.Signal(os.Interrupt)
	m.WaitForExitCode(15 * time.Second)
}
