package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"metastore.io/metastore/server/rpc/metastorepb"
)

const deletedKeys = 1_000_000

// measureMoveAndDelete measures a quiet tenant's put latency while a large keyspace is moved to another Raft
// group and then deleted. etcd has no equivalent.
func busyDeletion(ctx context.Context, c *cluster) ([]figure, error) {
	if !c.server.keyspaces {
		return nil, nil
	}
	conn, alone, err := c.quietTenant(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	keyspaces, none := metastorepb.NewKeyspacesClient(conn), int64(-1)
	settings := &metastorepb.KeyspaceSettings{QuotaBytes: &none, RequestsPerSecond: &none}
	if _, err := keyspaces.Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: "large", Settings: settings}); err != nil {
		return nil, err
	}
	keys := strconv.Itoa(deletedKeys)
	fill := []string{c.MetaStore, "bench", "put", "--sequential", "--value-size=256", "--key-space=" + keys, "--count=" + keys, "--duration=10m",
		"--in-flight=256", "--connections=8", "--quiet", "--endpoints=" + c.members[0].client, "--host-name=large." + keyspaceDomain}
	if out, err := command(ctx, c.Pin, loaderCore, fill).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("fill the keyspace: %w\n%s", err, out)
	}
	group, err := metastorepb.NewGroupsClient(conn).Add(ctx, &metastorepb.GroupAddRequest{})
	if err != nil {
		return nil, err
	}
	figures := []figure{longest("nothing", alone)}
	for _, work := range []struct {
		operation string
		do        func() error
	}{
		{"a move", func() error {
			_, err := keyspaces.Move(ctx, &metastorepb.KeyspaceMoveRequest{Name: "large", Group: group.Group.Id})
			return err
		}},
		{"a deletion", func() error {
			_, err := keyspaces.Delete(ctx, &metastorepb.KeyspaceDeleteRequest{Name: "large"})
			return err
		}},
	} {
		with, err := probeDuring(ctx, conn, c.inStore("quiet"), func() error {
			defer time.Sleep(probeTime) // keep measuring while the rows are purged in the background
			return work.do()
		})
		if err != nil {
			return nil, fmt.Errorf("measure put latency during %s: %w", work.operation, err)
		}
		figures = append(append(figures, beside(work.operation, alone, with)...), longest(work.operation, with))
	}
	return figures, nil
}
