package node

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/rpc/metastorepb"
	"metastore.io/metastore/server/store/state"
)

// The member-wide compaction setting applies to all keyspaces.
func TestKeyspacesAreCompacted(t *testing.T) {
	t.Parallel()
	c := defaultConfig(t)
	c.KeyspaceDomain, c.AutoCompactionRetention = keyspaceDomain, "100ms"
	n := startReady(t, c)[0]
	createKeyspaces(t, n, "a")
	for _, host := range []string{"127.0.0.1", "a." + keyspaceDomain} {
		for i := range 5 {
			if _, err := clientFor(t, n, host).Put(t.Context(), "k", fmt.Sprint(i)); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, k := range n.readyKeyspaces() {
		until(t, "a keyspace is compacted", func() bool { return k.Keyspace().KV().CompactRev() == 6 })
	}
}

// Every member can report the hash of any keyspace to its peers.
func TestMembersCompareKeyspaces(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	for i := range configs {
		configs[i].KeyspaceDomain = keyspaceDomain
	}
	nodes := startReady(t, configs...)
	createKeyspaces(t, nodes[0], "a")
	// A member that does not know the keyspace yet catches up before it rejects a request.
	if _, err := clientFor(t, nodes[1], "a."+keyspaceDomain).Put(t.Context(), "k", "v"); err != nil {
		t.Fatal(err)
	}
	if r, err := clientFor(t, nodes[2], "a."+keyspaceDomain).Get(t.Context(), "k"); err != nil || r.Count != 1 {
		t.Fatalf("read %v, %v", r, err)
	}
	k := nodes[2].readyKeyspaces()[1]
	own, err := k.KeysHash(t.Context(), 2)
	if err != nil {
		t.Fatal(err)
	}
	until(t, "all members have the same hash", func() bool {
		for _, p := range k.PeerHashes(t.Context(), nodes[2].peerTransport, 2, nil) {
			if p.Err != nil || p.Hash != own.Hash {
				return false
			}
		}
		return true
	})
	if checks := nodes[2].newCorruptionCheck(k, nil); checks.RunInitialCheck(t.Context()) != nil {
		t.Error("the members differ")
	}
	s := metastorepb.NewKeyspacesClient(clientFor(t, nodes[2], "127.0.0.1").ActiveConnection())
	if _, err := s.Delete(t.Context(), &metastorepb.KeyspaceDeleteRequest{Name: "a"}); err != nil {
		t.Fatal(err)
	}
	until(t, "a deleted keyspace has no hash", func() bool {
		_, err := k.KeysHash(t.Context(), 2)
		return errors.Is(err, state.ErrKeyspaceNotFound)
	})
}

// The initial corruption check waits only once for an unresponsive peer, not once per keyspace.
func TestSoakUnresponsivePeerDelaysStartOnce(t *testing.T) {
	prereq.Soak(t)
	t.Parallel()
	configs := threeConfigs(t)
	nodes := startReady(t, configs...)
	addGroups(t, nodes[0], 2)
	for _, n := range nodes[1:] {
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	l, err := net.Listen("tcp", configs[2].ListenPeerURLs[0].Host)
	if err != nil {
		t.Fatal(err)
	}
	var asked atomic.Int32
	unresponsive := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "hash") {
			asked.Add(1)
		}
		_, _ = io.Copy(io.Discard, r.Body) // The server detects a disconnect only after the body has been read.
		<-r.Context().Done()
	})}
	go func() { _ = unresponsive.Serve(l) }() // Serve returns when the cleanup below closes the server.
	t.Cleanup(func() { _ = unresponsive.Close() })
	configs[1].FeatureGates = config.Default().FeatureGates
	if err := configs[1].FeatureGates.Set("InitialCorruptCheck=true"); err != nil {
		t.Fatal(err)
	}
	startReady(t, configs[1])
	if n := asked.Load(); n != 1 {
		t.Errorf("the silent peer was asked %d times", n)
	}
}

// A partly imported keyspace is deleted if no member is importing it any more, for example because the
// importing member stopped, or aborted before the keyspace was created.
func TestUnfinishedImportIsDeleted(t *testing.T) {
	t.Parallel()
	configs := threeConfigs(t)
	for i := range configs {
		configs[i].KeyspaceDomain = keyspaceDomain
	}
	nodes := startReady(t, configs...)
	addGroups(t, nodes[0], 2)
	// The members delete the partly imported keyspace automatically, even if only root may delete keyspaces.
	users := clientFor(t, nodes[0], "127.0.0.1")
	_, err1 := users.UserAdd(t.Context(), "root", "pw")
	_, err2 := users.UserGrantRole(t.Context(), "root", "root")
	create := func(in state.GroupID, name string) {
		t.Helper()
		r, _, err := nodes[0].firstGroupDriver.Propose(t.Context(),
			state.NewCreateKeyspaceInGroupCommand(in, name, state.KeyspaceSettings{}, true))
		if err := errors.Join(err, r.Err); err != nil {
			t.Fatal(err)
		}
	}
	var ends []func()
	for i, n := range nodes {
		name := fmt.Sprint("import-", i)
		ends = append(ends, n.raftGroups.Catalog().BeginImport(name))
		create(0, name)
	}
	create(0, "nobodys")
	create(2, "nobodys-in-2")
	_, err3 := users.AuthEnable(t.Context())
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	left := func() (names []string) {
		for _, k := range nodes[0].raftGroups.Keyspaces() {
			names = append(names, k.Info().Name)
		}
		return names
	}
	until(t, "the keyspaces that nobody imports are deleted", func() bool {
		return slices.Equal(left(), []string{"g1", "g2", "import-0", "import-1", "import-2"})
	})
	for _, end := range ends {
		end()
	}
	until(t, "the others are deleted, too", func() bool { return slices.Equal(left(), []string{"g1", "g2"}) })
	if valueIn(t, nodes[0], "g2", "k") != "v" {
		t.Error("a complete keyspace has lost a key")
	}
}
