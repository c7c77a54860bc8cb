package rpc

import (
	"context"
	"errors"

	"metastore.io/metastore/server/store/auth"
	"metastore.io/metastore/server/store/state"
	"metastore.io/metastore/server/store/watch"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// watchRights checks the right to a watch again after users or roles have changed. It belongs to the
// goroutine that sends the responses of the stream.
type watchRights struct {
	s   *watchServer
	ctx context.Context
	// by is the caller as identified at the users known.
	by    auth.Identity
	known usersAt
}

// usersAt names the users and roles of a keyspace at one revision.
type usersAt struct {
	keyspace state.KeyspaceID
	revision uint64
}

// errUnknownCaller ends a stream whose caller is not known any more, for example after users were switched on or a
// password was changed. Clients connect again with what they have, and go on where they were.
var errUnknownCaller = status.Error(codes.Unavailable, "etcdserver: users have changed since the watch was created: log in again")

// check returns an error if the client may not get a response any more. It is errUnknownCaller, or the error for the
// single watch.
func (w *watchRights) check(r watch.Response) error {
	if r.Watcher == nil {
		return nil
	}
	for {
		k := w.s.b.Keyspace()
		users := k.Auth()
		now := usersAt{k.ID(), users.Revision()}
		if !users.Enabled() || r.Watcher.Note == now {
			return nil
		}
		if w.known != now {
			by, err := w.s.identify(w.ctx)
			if err != nil || by.User == "" {
				return errUnknownCaller
			}
			w.by, w.known = by, now
		}
		key, end := r.Watcher.Range()
		err := users.CheckRead(w.by, firstKey(key), end)
		if errors.Is(err, auth.ErrOldRevision) {
			w.known = usersAt{}
			if w.s.b.Keyspace().Auth() == users {
				return errUnknownCaller
			}
			continue // they have changed meanwhile
		}
		if err != nil && r.Watcher.Note == nil && !r.Created {
			return errUnknownCaller // users were off: the client may have a login beside its certificate
		}
		if err != nil {
			return rpctypes.ErrGRPCPermissionDenied
		}
		r.Watcher.Note = now
		return nil
	}
}

// firstKey is where a watch begins: one without a key begins with the lowest.
func firstKey(key []byte) []byte {
	if len(key) == 0 {
		return []byte{0}
	}
	return key
}
