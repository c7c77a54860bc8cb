package replication

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/sync/singleflight"

	"metastore.io/metastore/server/rpc/admin"
	"metastore.io/metastore/server/rpc/rpcerr"
	"metastore.io/metastore/server/store/auth"
)

// A replica forwards requests with its own root credentials, so only its copy of the users and roles protects the
// source. Each member compares that copy with the source itself, because the session that updates it may be failing.

const (
	// authStatusRefreshAge is the age at which a request refreshes the source's auth status in the background, and
	// maxAuthStatusAge the age at which it waits for that. etcd serves AuthStatus through Raft, so it is cached.
	authStatusRefreshAge, maxAuthStatusAge = time.Second, 2 * time.Second
	// outdatedUsersGrace is how long outdated users and roles still authorize lease renewals. Copying them takes a
	// snapshot, which can outlast any lease, and a renewal changes no key.
	outdatedUsersGrace = 10 * time.Minute
)

var errUsersOutdated = errors.New(
	"it cannot authorize writes or lease requests until it has copied the changed users and roles; see metastore replica status")

// AwaitCurrentUsers blocks until this member has the users and roles that the source had a moment ago. It returns
// nil at once for a keyspace that is not a replica.
func (m *Manager) AwaitCurrentUsers(ctx context.Context, b admin.Backend) error {
	k := keyspace{Backend: b}
	err := m.withSource(ctx, k, readRequest, func(ctx context.Context, c *connection) error {
		theirs, err := c.recentAuthStatus(ctx)
		if err == nil && !theirs.isEnforcedBy(k.Keyspace().Auth()) {
			return errUsersOutdated
		}
		return err
	})
	if errors.Is(err, ErrNotReplica) {
		return nil
	}
	return err
}

// authStatus is the source's response to an AuthStatus request that was sent at readAt.
type authStatus struct {
	enabled  bool
	revision uint64
	readAt   time.Time
}

// isEnforcedBy reports whether users allow nothing that the source would deny.
func (a *authStatus) isEnforcedBy(users *auth.State) bool {
	if !a.enabled {
		return true
	}
	return users.Enabled() && users.Revision() == a.revision
}

// recentAuthStatus returns the cached auth status, or waits for a new one if that is too old.
func (c *connection) recentAuthStatus(ctx context.Context) (*authStatus, error) {
	last, refreshed := c.cachedAuthStatus()
	if refreshed == nil {
		return last, nil
	}
	if last != nil && time.Since(last.readAt) < maxAuthStatusAge {
		return last, nil
	}
	select {
	case r := <-refreshed:
		return c.lastAuthStatus.Load(), r.Err
	case <-ctx.Done():
		return nil, rpcerr.ToGRPC(ctx.Err())
	}
}

// cachedAuthStatus returns the last auth status, or nil. If a refresh is due, it starts or joins one, and also
// returns the channel for its result.
func (c *connection) cachedAuthStatus() (last *authStatus, refreshed <-chan singleflight.Result) {
	if last = c.lastAuthStatus.Load(); last != nil && time.Since(last.readAt) < authStatusRefreshAge {
		return last, nil
	}
	return last, c.authStatusReads.DoChan("", func() (any, error) {
		readAt := time.Now()
		r, err := pb.NewAuthClient(c).AuthStatus(context.Background(), &pb.AuthStatusRequest{})
		if err == nil {
			c.lastAuthStatus.Store(&authStatus{enabled: r.Enabled, revision: max(r.AuthRevision, 1), readAt: readAt})
		}
		return nil, err
	})
}

// outdatedUsers records since when a member has been unable to confirm one auth revision of its replica.
type outdatedUsers struct {
	revision uint64
	since    time.Time
}

// checkUsersForRenewal fails if users have been outdated for outdatedUsersGrace. It never blocks.
func (f *forwarder) checkUsersForRenewal(c *connection, users *auth.State) error {
	theirs, _ := c.cachedAuthStatus()
	switch outdated := f.outdatedUsers.Load(); {
	case theirs != nil && theirs.isEnforcedBy(users):
		f.outdatedUsers.Store(nil)
	case outdated == nil || outdated.revision != users.Revision():
		f.outdatedUsers.Store(&outdatedUsers{revision: users.Revision(), since: time.Now()})
	case theirs != nil && time.Since(outdated.since) > outdatedUsersGrace:
		return errUsersOutdated
	}
	return nil
}
