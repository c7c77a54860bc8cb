package replication

import (
	"context"
	"fmt"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// keyspaceLister lists a source's keyspaces, and transfers them only if they have changed. It is not safe for
// concurrent use.
type keyspaceLister struct{ last keyspaceList }

// keyspaceList is a source's keyspaces. It must not be modified.
type keyspaceList struct {
	byName map[string]*metastorepb.Keyspace
	// digest is 0 if the source runs 0.3.0.
	digest uint64
	// deletions is as in metastorepb.KeyspaceListResponse.
	deletions map[string]*metastorepb.KeyspaceDeletion
}

func (l *keyspaceLister) list(ctx context.Context, src *source, deletedNames ...string) (keyspaceList, error) {
	r, err := metastorepb.NewKeyspacesClient(src).List(ctx, &metastorepb.KeyspaceListRequest{
		OmitClientCa: true, UnlessDigest: new(l.last.digest), DeletedNames: deletedNames,
	})
	if err != nil {
		return keyspaceList{}, fmt.Errorf("list the source's keyspaces: %w", err)
	}
	if r.Digest == 0 || r.Digest != l.last.digest {
		l.last = keyspaceList{byName: map[string]*metastorepb.Keyspace{}, digest: r.Digest}
		for _, k := range r.Keyspaces {
			l.last.byName[k.Name] = k
		}
	}
	l.last.deletions = r.Deletions
	return l.last, nil
}

// find returns the source's keyspace with a name, or nil if there is none or an import has only reserved the name.
func (l keyspaceList) find(name string) *metastorepb.Keyspace {
	k := l.byName[name]
	if isOnlyReserved := k != nil && k.Importing && !k.Replica; isOnlyReserved {
		return nil
	}
	return k
}

// lastDeletion returns the source's record of the last deletion under a name, or nil. theirs is the keyspace that has
// the name now.
func (l *keyspaceLister) lastDeletion(
	ctx context.Context, src *source, name string, replicaRev int64,
) (d *metastorepb.KeyspaceDeletion, theirs *metastorepb.Keyspace, err error) {
	list, err := l.list(ctx, src, name)
	if err != nil || list.digest != 0 {
		return list.deletions[name], list.find(name), err
	}
	// 0.3.0 reports only soft deletions, and not their revisions.
	r, err := metastorepb.NewKeyspacesClient(src).List(ctx, &metastorepb.KeyspaceListRequest{Deleted: true})
	if err != nil {
		return nil, nil, fmt.Errorf("list the source's deleted keyspaces: %w", err)
	}
	for _, k := range r.Deleted {
		if k.Name == name {
			d = &metastorepb.KeyspaceDeletion{Id: k.Id, Revision: replicaRev}
		}
	}
	return d, list.find(name), nil
}
