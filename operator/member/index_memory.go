package member

import (
	"context"
	"encoding/json"
	"fmt"

	"google.golang.org/grpc/metadata"

	"metastore.io/metastore/server/rpc/metastorepb"
)

// IndexMemory is a member's report on the memory of its key indexes.
type IndexMemory = metastorepb.IndexMemory

// CompactKeyspace implements Client.
func (e *EtcdClient) CompactKeyspace(ctx context.Context, endpoints []string, id uint32) error {
	err := e.callKeyspacesService(ctx, endpoints, func(ctx context.Context, c metastorepb.KeyspacesClient) error {
		r, err := c.List(ctx, &metastorepb.KeyspaceListRequest{Serializable: true, OmitClientCa: true})
		if err != nil {
			return err
		}
		for _, k := range r.GetKeyspaces() {
			if k.GetId() == id {
				_, err := c.Compact(ctx, &metastorepb.KeyspaceCompactRequest{Name: k.GetName()})
				return err
			}
		}
		return ErrKeyspaceNotFound
	})
	if err != nil {
		return fmt.Errorf("compact the keyspace with ID %d: %w", id, err)
	}
	return nil
}

func parseIndexMemoryHeader(header metadata.MD) IndexMemory {
	for _, text := range header.Get(metastorepb.IndexMemoryHeader) {
		var m IndexMemory
		if json.Unmarshal([]byte(text), &m) == nil {
			return m
		}
	}
	return IndexMemory{}
}
