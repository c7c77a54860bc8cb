package node

import (
	"io"
	"net/http"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// putJSON writes a key through the JSON gateway under a host name, and returns the status code.
func putJSON(t *testing.T, n *Node, host string) int {
	t.Helper()
	url, body := n.cfg.ListenClientURLs[0].String()+"/v3/kv/put", strings.NewReader(`{"key":"YQ=="}`)
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url, body)
	if err != nil {
		t.Fatal(err)
	}
	r.Host, r.Close = host, true
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

func TestUnknownHostsAreServedAndLoggedOnce(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	var read func() string
	c.Logger, read = logToFile(t)
	c.KeyspaceDomain = keyspaceDomain
	n := startReady(t, c)[0]
	putJSON(t, n, "before-the-first-keyspace")
	createKeyspaces(t, n, "a")
	for _, host := range []string{"localhost", "a." + keyspaceDomain, "upstream", "upstream"} {
		if _, err := clientFor(t, n, host).Put(t.Context(), "k", "v"); err != nil {
			t.Fatal(err)
		}
		if code := putJSON(t, n, strings.Replace(host, "upstream", "10.0.0.1:2379", 1)); code != http.StatusOK {
			t.Fatalf("the gateway returned %d", code)
		}
	}
	log := read()
	if strings.Count(log, "unknown host") != 2 || strings.Count(log, `hosts" remote-addr=127.0.0.1:`) != 2 ||
		!strings.Contains(log, "host=upstream") || !strings.Contains(log, "host=10.0.0.1") {
		t.Errorf("want one warning with the client's address for each unknown host:\n%s", log)
	}
}

func TestRejectingUnknownHostsSparesAdministration(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	c.KeyspaceDomain, c.DefaultKeyspaceHosts, c.RejectUnknownHosts = keyspaceDomain, "Store, *.peers.test,10.0.0.2", true
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "a")
	for host, allowed := range map[string]bool{
		"a." + keyspaceDomain: true, "localhost": true, "store": true, "m0.peers.test.": true, "10.0.0.2": true,
		"127.0.0.1": false, "[::1]": false, "upstream": false, "peers.test": false, keyspaceDomain: false,
	} {
		conn := clientFor(t, n, host).ActiveConnection()
		_, putErr := pb.NewKVClient(conn).Put(t.Context(), &pb.PutRequest{Key: []byte("k")})
		list := &pb.RangeRequest{Key: []byte("health"), RangeEnd: []byte{0}}
		_, getErr := pb.NewKVClient(conn).Range(t.Context(), list)
		_, leaseErr := pb.NewLeaseClient(conn).LeaseGrant(t.Context(), &pb.LeaseGrantRequest{TTL: 60})
		watch, watchErr := pb.NewWatchClient(conn).Watch(t.Context())
		if watchErr == nil {
			create := &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{}}
			_ = watch.Send(&pb.WatchRequest{RequestUnion: create}) // Recv returns the error
			_, watchErr = watch.Recv()
		}
		want, wantHTTP := codes.OK, http.StatusOK
		if !allowed {
			want, wantHTTP = codes.PermissionDenied, http.StatusForbidden
		}
		for i, err := range []error{putErr, getErr, leaseErr, watchErr} {
			if status.Code(err) != want {
				t.Errorf("%s: request %d returned %v", host, i, err)
			}
		}
		if code := putJSON(t, n, host); code != wantHTTP {
			t.Errorf("%s: the gateway returned %d", host, code)
		}
	}
	admin := clientFor(t, n, "127.0.0.1")
	_, healthErr := admin.Get(t.Context(), "health")
	_, membersErr := admin.MemberList(t.Context())
	_, compactErr := admin.Compact(t.Context(), 2)
	_, usersErr := admin.UserList(t.Context())
	_, alarmsErr := admin.AlarmList(t.Context())
	for i, err := range []error{healthErr, membersErr, compactErr, usersErr, alarmsErr} {
		if err != nil {
			t.Errorf("administration request %d returned %v", i, err)
		}
	}
}
