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

// readyTimeout is how long the server of a restore test may take until it is ready, after
// the data dir was restored.
const readyTimeout = time.Minute

// serveOnce restores verified snapshots into dir, starts a server there, and returns the
// contents of its default keyspace. It reads the other keyspaces, too.
func serveOnce(ctx context.Context, file string, others []keyspace, dir string, revision int64, logger *slog.Logger) (h held, err error) {
	c, err := throwAway(dir, logger)
	if err != nil {
		return h, err
	}
	if err := storage.Restore(ctx, c, storage.RestoreOptions{File: file, Check: etcdsnap.HashVerified, Keyspaces: restored(others)}); err != nil {
		return h, err
	}
	n, err := node.Start(ctx, c)
	if err != nil {
		return h, err
	}
	defer func() { err = errors.Join(err, n.Stop(context.WithoutCancel(ctx))) }()
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	select {
	case <-n.Ready():
	case <-ctx.Done():
		return h, fmt.Errorf("the restored server is not ready: %w", ctx.Err())
	}
	for _, k := range others {
		got, err := n.KeyspaceContent(k.Name, k.Revision)
		if err == nil && max(got.CompactRevision, 0) != k.CompactRevision {
			err = fmt.Errorf("it is compacted to %d, not to %d", got.CompactRevision, k.CompactRevision)
		}
		if err != nil {
			return h, fmt.Errorf("keyspace %q: %w", k.Name, err)
		}
	}
	got, err := n.Content(revision)
	return held{compactRevision: max(got.CompactRevision, 0), keys: got.Keys, hash: got.Hash}, err
}

// throwAway returns the configuration of a temporary member that listens only on this
// machine.
func throwAway(dir string, logger *slog.Logger) (config.Config, error) {
	local, err := config.ParseURLs("listen", "http://127.0.0.1:0")
	if err != nil {
		return config.Config{}, err
	}
	c := config.Default()
	c.Name, c.DataDir, c.Logger = "restore-test", dir, logger
	c.ListenClientURLs, c.ListenPeerURLs = local, local
	c.AdvertisePeerURLs = []url.URL{{Scheme: "http", Host: "127.0.0.1:2380"}}
	c.InitialCluster = c.Name + "=" + c.AdvertisePeerURLs[0].String()
	return c, nil
}
