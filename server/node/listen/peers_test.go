package listen_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
)

// peerMember is one of several members that speak TLS to each other.
type peerMember struct {
	config config.Config
	log    *logBuffer
}

// peerMembers makes the configs of n members whose peer URLs have TLS.
func peerMembers(t *testing.T, n int, tls func(i int) transport.TLSInfo) []*peerMember {
	t.Helper()
	var members []*peerMember
	var initial []string
	for i := range n {
		c, log := memberConfig(t)
		c.Name = fmt.Sprintf("m%d", i)
		c.ListenPeerURLs[0].Scheme = "https"
		c.AdvertisePeerURLs = c.ListenPeerURLs
		u := url.URL{Scheme: "http", Host: freeport.On("127.0.0.1")}
		c.ListenClientURLs, c.AdvertiseClientURLs = []url.URL{u}, []url.URL{u}
		c.PeerTLS = tls(i)
		initial = append(initial, c.Name+"="+c.ListenPeerURLs[0].String())
		members = append(members, &peerMember{config: c, log: log})
	}
	for _, m := range members {
		m.config.InitialCluster = strings.Join(initial, ",")
	}
	return members
}

func (m *peerMember) start(t *testing.T) *node.Node {
	t.Helper()
	n, err := node.Start(t.Context(), m.config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Stop(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return n
}

func waitReady(t *testing.T, n *node.Node, log *logBuffer) {
	t.Helper()
	select {
	case <-n.Ready():
	case <-time.After(30 * time.Second):
		t.Fatalf("not ready: %s", log)
	}
}

// Two members connect to each other. A third has a certificate that they reject, so it cannot join, and the
// log says why.
func TestPeerCertificates(t *testing.T) {
	t.Parallel()
	a, stranger := newTestCA(t, "ca"), newTestCA(t, "ca")
	good, revoked := a.issue("good", "member", nil), a.issue("revoked", "member", nil)
	crl := a.revoke("crl", revoked)
	for _, c := range []struct {
		name string
		bad  certFiles                     // bad is the certificate that the third member presents.
		all  func(info *transport.TLSInfo) // all, if not nil, changes the TLS settings of all members.
		says string                        // says is the text that a member with a valid certificate must log.
	}{
		{"expired", a.issue("expired", "member", expired), nil, "certificate has expired or is not yet valid"},
		{"of another authority", stranger.issue("foreign", "member", nil), nil, "certificate signed by unknown authority"},
		{"from elsewhere", a.issue("elsewhere", "member", forOtherHost), nil, "certificate is valid for 192.0.2.7, not 127.0.0.1"},
		{
			"another name", a.issue("named", "other", nil),
			func(i *transport.TLSInfo) { i.AllowedCNs = []string{"first", "member"} },
			"client certificate authentication failed",
		},
		{
			"no allowed host name", a.issue("nohost", "member", forOtherHost),
			func(i *transport.TLSInfo) { i.AllowedHostnames, i.SkipClientSANVerify = []string{"localhost"}, true },
			"client certificate authentication failed",
		},
		{"revoked", revoked, func(i *transport.TLSInfo) { i.CRLFile = crl }, "revoked"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			members := peerMembers(t, 3, func(i int) transport.TLSInfo {
				info := transport.TLSInfo{TrustedCAFile: a.file, ClientCertAuth: true}
				use(&info, good)
				if c.all != nil {
					c.all(&info)
				}
				if i == 2 {
					use(&info, c.bad)
				}
				return info
			})
			var nodes []*node.Node
			for _, m := range members[:2] {
				nodes = append(nodes, m.start(t))
			}
			for i, n := range nodes {
				waitReady(t, n, members[i].log)
			}
			bad := members[2].start(t)
			members[0].log.wait(t, 0, "rejected connection on peer endpoint", c.says)
			select {
			case <-bad.Ready():
				t.Error("it got in")
			default:
			}
		})
	}
}

func use(info *transport.TLSInfo, c certFiles) { info.CertFile, info.KeyFile = c.cert, c.key }

// Members may use a peer client certificate that differs from their server certificate. It may even be for
// another address, if the SAN check is disabled.
func TestPeerClientCertificates(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	server := a.issue("server", "server", nil)
	client := a.issue("client", "client", forOtherHost)
	members := peerMembers(t, 2, func(int) transport.TLSInfo {
		info := transport.TLSInfo{
			TrustedCAFile: a.file, ClientCertAuth: true, SkipClientSANVerify: true,
			ClientCertFile: client.cert, ClientKeyFile: client.key,
		}
		use(&info, server)
		return info
	})
	first, second := members[0].start(t), members[1].start(t)
	waitReady(t, first, members[0].log)
	waitReady(t, second, members[1].log)
}

// Peer certificates are reloaded too. A member with an expired certificate joins on its next connection after
// the certificate is replaced.
func TestPeerCertificateIsRotated(t *testing.T) {
	t.Parallel()
	a := newTestCA(t, "ca")
	good, turning := a.issue("good", "member", nil), a.issue("turning", "member", expired)
	members := peerMembers(t, 2, func(i int) transport.TLSInfo {
		info := transport.TLSInfo{TrustedCAFile: a.file, ClientCertAuth: true}
		use(&info, []certFiles{good, turning}[i])
		return info
	})
	first, second := members[0].start(t), members[1].start(t)
	members[0].log.wait(t, 0, "certificate has expired or is not yet valid")
	a.issue("turning", "member", nil)
	waitReady(t, first, members[0].log)
	waitReady(t, second, members[1].log)
}
