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
func measureMoveAndDelete(ctx context.Context, c *cluster) ([]figure, error) {
	if !c.server.hasKeyspaces {
		return nil, nil
	}
	conn, baseline, err := c.quietTenant(ctx)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	keyspaces := metastorepb.NewKeyspacesClient(conn)
	unlimited := int64(-1)
	settings := &metastorepb.KeyspaceSettings{QuotaBytes: &unlimited, RequestsPerSecond: &unlimited}
	if _, err := keyspaces.Create(ctx, &metastorepb.KeyspaceCreateRequest{Name: "large", Settings: settings}); err != nil {
		return nil, err
	}
	keys := strconv.Itoa(deletedKeys)
	fill := []string{c.MetaStore, "bench", "put", "--sequential", "--value-size=256", "--key-space=" + keys,
		"--count=" + keys, "--duration=10m",
		"--in-flight=256", "--connections=8", "--quiet", "--endpoints=" + c.members[0].clientAddr, "--host-name=large." + keyspaceDomain}
	if out, err := command(ctx, c.Pin, loaderCore, fill).CombinedOutput(); err != nil {
		return nil, fmt.Errorf("fill the keyspace: %w\n%s", err, out)
	}
	group, err := metastorepb.NewGroupsClient(conn).Add(ctx, &metastorepb.GroupAddRequest{})
	if err != nil {
		return nil, err
	}
	figures := []figure{maxLatencyFigure("nothing", baseline)}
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
		loaded, err := probeDuring(ctx, conn, c.inKeyspace("quiet"), func() error {
			defer time.Sleep(probeDuration) // keep measuring while the rows are purged in the background
			return work.do()
		})
		if err != nil {
			return nil, fmt.Errorf("measure put latency during %s: %w", work.operation, err)
		}
		figures = append(append(figures, p99Figures(work.operation, baseline, loaded)...), maxLatencyFigure(work.operation, loaded))
	}
	return figures, nil
}
