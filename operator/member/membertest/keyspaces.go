package membertest

import (
	"context"
	"crypto/tls"

	clientv3 "go.etcd.io/etcd/client/v3"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// PurgeDeletedKeyspaces permanently removes all soft-deleted keyspaces.
func PurgeDeletedKeyspaces(ctx context.Context, endpoints []string, config *tls.Config) error {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, TLS: config})
	if err != nil {
		return err
	}
	defer c.Close()
	keyspaces := metastorepb.NewKeyspacesClient(c.ActiveConnection())
	list, err := keyspaces.List(ctx, &metastorepb.KeyspaceListRequest{Deleted: true})
	if err != nil {
		return err
	}
	for _, k := range list.Deleted {
		if _, err := keyspaces.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: k.Name, Id: k.Id, Now: true}); err != nil {
			return err
		}
	}
	return nil
}
