package service

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"
)

// watchAuthorizer rechecks the permissions of a stream's watchers after users or roles change. Only the
// goroutine that sends the stream's responses may use it.
type watchAuthorizer struct {
	server *watchServer
	ctx    context.Context
	// callerIdentity caches the caller's identity.
	callerIdentity auth.Identity
	// authVersionOfIdentity is the version of the users and roles for which callerIdentity is valid.
	authVersionOfIdentity authVersion
}

// authVersion identifies one version of a keyspace's users and roles.
type authVersion struct {
	keyspaceID   state.KeyspaceID
	authRevision uint64
}

// errWatchNeedsReauth ends a stream whose caller can no longer be identified, for example after authentication
// was enabled or a password changed. Clients reconnect with their current credentials and resume their
// watches.
var errWatchNeedsReauth = status.Error(codes.Unavailable, "etcdserver: users have changed since the watch was created; authenticate again")

// authorizeResponse returns an error if the client may no longer receive the response. errWatchNeedsReauth ends the
// whole stream; any other error cancels only that watcher.
func (w *watchAuthorizer) authorizeResponse(r watch.Response) error {
	if r.Watcher == nil {
		return nil
	}
	for {
		k := w.server.backend.Keyspace()
		users := k.Auth()
		now := authVersion{k.ID(), users.Revision()}
		if !users.Enabled() || r.Watcher.UserData == now {
			return nil
		}
		if w.authVersionOfIdentity != now {
			identity, err := w.server.authorizer.IdentifyCaller(w.ctx)
			if err != nil || identity.User == "" {
				return errWatchNeedsReauth
			}
			w.callerIdentity = identity
			w.authVersionOfIdentity = now
		}
		key, end := r.Watcher.Range()
		err := users.CheckRead(w.callerIdentity, watchStartKey(key), end)
		if errors.Is(err, auth.ErrOldAuthRevision) {
			w.authVersionOfIdentity = authVersion{}
			if w.server.backend.Keyspace().Auth() == users {
				return errWatchNeedsReauth
			}
			continue // users or roles changed during the check, so check again
		}
		if err != nil && r.Watcher.UserData == nil && !r.Created {
			// The watcher was created while authentication was disabled, and the client's certificate alone
			// grants no access. Make the client reconnect, so that it can log in with a password if it has
			// one.
			return errWatchNeedsReauth
		}
		if err != nil {
			return rpctypes.ErrGRPCPermissionDenied
		}
		r.Watcher.UserData = now
		return nil
	}
}

// watchStartKey returns the first key of a watched range. An empty key stands for the lowest key.
func watchStartKey(key []byte) []byte {
	if len(key) == 0 {
		return []byte{0}
	}
	return key
}
