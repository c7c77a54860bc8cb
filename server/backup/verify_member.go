package backup

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"time"

	"metastore.io/metastore/server/node"
	"metastore.io/metastore/server/node/config"
	"metastore.io/metastore/server/node/storage"
	"metastore.io/metastore/server/store/etcdsnap"
)

// testMemberReadyTimeout limits how long the temporary member of a restore test may take to become ready, not counting
// the restore itself.
const testMemberReadyTimeout = time.Minute

// runTestMember restores verified snapshots into dir, starts a temporary member on it, and returns a summary
// of the default keyspace. It also reads all other keyspaces.
func runTestMember(
	ctx context.Context, file string, others []keyspaceTarEntry, dir string, revision int64, logger *slog.Logger,
) (h keyspaceSummary, err error) {
	c, err := testMemberConfig(dir, logger)
	if err != nil {
		return h, err
	}
	if err := storage.Restore(ctx, c, storage.RestoreOptions{
		SnapshotPath: file, HashCheck: etcdsnap.HashVerifiedByCaller, AdditionalKeyspaces: toRestoredKeyspaces(others),
	}); err != nil {
		return h, err
	}
	n, err := node.Start(ctx, c)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, n.Stop(context.WithoutCancel(ctx))) }()
	ctx, cancel := context.WithTimeout(ctx, testMemberReadyTimeout)
	defer cancel()
	select {
	case <-n.Ready():
	case <-ctx.Done():
		return h, fmt.Errorf("the restored member did not become ready: %w", ctx.Err())
	}
	for _, k := range others {
		got, err := n.SummarizeKeyspace(k.Name, k.Revision)
		if err == nil && max(got.CompactRevision, 0) != k.CompactRevision {
			err = fmt.Errorf("compact revision is %d, expected %d", got.CompactRevision, k.CompactRevision)
		}
		if err != nil {
			return h, fmt.Errorf("keyspace %q: %w", k.Name, err)
		}
	}
	got, err := n.SummarizeDefaultKeyspace(revision)
	return keyspaceSummary{compactRevision: max(got.CompactRevision, 0), keyCount: got.KeyCount, kvHash: got.KVHash}, err
}

// testMemberConfig returns the configuration of a temporary member that listens only on loopback.
func testMemberConfig(dir string, logger *slog.Logger) (config.Config, error) {
	local, err := config.ParseURLs("listen", "http://127.0.0.1:0")
	if err != nil {
		return config.Config{}, err
	}
	c := config.Default()
	c.Name = "restore-test"
	c.DataDir = dir
	c.Logger = logger
	c.ListenClientURLs = local
	c.ListenPeerURLs = local
	c.AdvertisePeerURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:2380"}}
	c.InitialCluster = c.Name + "=" + c.AdvertisePeerURLs[0].String()
	return c, nil
}
