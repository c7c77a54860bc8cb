package replication

import (
	"errors"
	"testing"
	"time"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
)

func TestForwarderReconnectsWithNewCredentials(t *testing.T) {
	t.Parallel()
	_, c := startStubMembers(t, 1)
	f, m := new(forwarder), New(Options{})
	defer m.Close()
	for _, user := range []string{"old", "new"} {
		config := *c
		config.Username, config.ClusterID = user, 1
		conn, err := f.connection(t.Context(), m, keyspace{}, &state.Replication{Source: &config})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.close()
		if conn.config.Username != user {
			t.Errorf("the connection has user %q, want %q", conn.config.Username, user)
		}
	}
}

func TestCloseAlsoClosesReplacedConnections(t *testing.T) {
	t.Parallel()
	_, c := startStubMembers(t, 1)
	c.ClusterID = 1
	f, m := new(forwarder), New(Options{})
	var conns []*connection
	for range 2 {
		conn, err := f.connection(t.Context(), m, keyspace{}, &state.Replication{Source: c})
		if err != nil {
			t.Fatal(err)
		}
		conn.abandon()
		conns = append(conns, conn)
	}
	m.Close()
	for i, conn := range conns {
		select {
		case <-conn.lifetime.Done():
		case <-time.After(requestTimeout / 2):
			t.Errorf("connection %d is still open", i)
		}
	}
}

func TestOutdatedUsersAuthorizeRenewalsOnlyForGracePeriod(t *testing.T) {
	t.Parallel()
	members, c := startStubMembers(t, 1)
	f, conn, users := new(forwarder), &connection{source: connectToStub(t, c, members[0])}, new(auth.State)
	if _, err := conn.recentAuthStatus(t.Context()); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		if err := f.checkUsersForRenewal(conn, users); err != nil {
			t.Fatalf("during the grace period: %v", err)
		}
	}
	f.outdatedUsers.Load().since = time.Now().Add(-outdatedUsersGrace - time.Second)
	if err := f.checkUsersForRenewal(conn, users); !errors.Is(err, errUsersOutdated) {
		t.Errorf("after the grace period: %v", err)
	}
}
