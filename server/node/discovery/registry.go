package discovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"metastore.io/metastore/server/node/config"
)

// These discovery errors are permanent, so requests that return them are not retried. The texts match etcd's.
var (
	errClusterSizeNotFound = errors.New("discovery: size key not found")
	errInvalidClusterSize  = errors.New("discovery: size key is bad")
	errFullCluster         = errors.New("discovery: cluster is full")
)

const (
	discoveryKeyPrefix = "/_etcd/registry"
	// discoveryInitialBackoff is the delay after the first failure. It doubles with each further failure, up
	// to discoveryMaxBackoff.
	discoveryInitialBackoff = time.Second
	discoveryMaxBackoff     = 16 * time.Second
)

// discoveryClient is a client of the discovery cluster, in which the initial members of a new cluster find each
// other. It uses the same keys as etcd:
//
//	/_etcd/registry/TOKEN/_config/size      the expected number of members
//	/_etcd/registry/TOKEN/members/ID        name=URL,name=URL of one member
type discoveryClient struct {
	client         *clientv3.Client
	keyPrefix      string
	localMemberKey string // localMemberKey is the key under which this member registers itself.
	requestTimeout time.Duration
	log            *slog.Logger
}

func newDiscoveryClient(d config.DiscoveryConfig, id string, l *slog.Logger) (*discoveryClient, error) {
	cfg, err := clientv3.NewClientConfig(&d.ClientConfig, zap.NewNop())
	if err != nil {
		return nil, err
	}
	c, err := clientv3.New(*cfg)
	if err != nil {
		return nil, err
	}
	prefix := path.Join(discoveryKeyPrefix, d.Token)
	return &discoveryClient{
		client: c, keyPrefix: prefix, localMemberKey: path.Join(prefix, "members", id),
		requestTimeout: d.ClientConfig.RequestTimeout, log: l,
	}, nil
}

func (r *discoveryClient) close() {
	if err := r.client.Close(); err != nil {
		r.log.Debug("failed to close the connection to the discovery cluster", "error", err)
	}
}

// registerAndWaitForMembers registers this member, waits until all members have registered, and returns the
// member list.
func (r *discoveryClient) registerAndWaitForMembers(ctx context.Context, self string) (string, error) {
	if _, err := r.readState(ctx); err != nil { // If the cluster is already full, fail without registering.
		return "", err
	}
	err := r.retryRequest(ctx, func(ctx context.Context) error {
		_, err := r.client.Put(ctx, r.localMemberKey, self)
		return err
	})
	if err != nil {
		return "", err
	}
	view, err := r.readState(ctx)
	for err == nil && len(view.registeredMembers) < view.expectedClusterSize {
		r.log.Info("waiting for peers from discovery service", "cluster-size", view.expectedClusterSize, "found-peers",
			len(view.registeredMembers))
		if err = r.waitForChange(ctx, view.rev); err == nil {
			view, err = r.readState(ctx)
		}
	}
	if err != nil {
		return "", err
	}
	return strings.Join(view.registeredMembers[:view.expectedClusterSize], ","), nil
}

// discoveryState is what the discovery cluster stores for this cluster's token at one revision.
// registeredMembers is in registration order.
type discoveryState struct {
	registeredMembers   []string
	expectedClusterSize int
	rev                 int64
}

// readState reads the expected cluster size and the registered members from the discovery cluster. It returns
// errFullCluster if other members have already taken all places.
func (r *discoveryClient) readState(ctx context.Context) (view discoveryState, err error) {
	err = r.retryRequest(ctx, func(ctx context.Context) error {
		if view.expectedClusterSize, err = r.expectedClusterSize(ctx); err != nil {
			return err
		}
		resp, err := r.client.Get(ctx, path.Join(r.keyPrefix, "members"), clientv3.WithPrefix())
		if err != nil {
			return err
		}
		kvs := resp.Kvs
		slices.SortFunc(kvs, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
		view.registeredMembers = nil
		view.rev = resp.Header.Revision
		for i, kv := range kvs {
			if i >= view.expectedClusterSize {
				break
			}
			view.registeredMembers = append(view.registeredMembers, strings.TrimSpace(string(kv.Value)))
		}
		own := slices.IndexFunc(kvs, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == r.localMemberKey })
		filledByOthers := own < 0 && len(kvs) >= view.expectedClusterSize
		if own >= view.expectedClusterSize || filledByOthers {
			return errFullCluster
		}
		return nil
	})
	return view, err
}

func (r *discoveryClient) expectedClusterSize(ctx context.Context) (int, error) {
	resp, err := r.client.Get(ctx, path.Join(r.keyPrefix, "_config/size"))
	if err != nil {
		return 0, err
	}
	if len(resp.Kvs) == 0 {
		return 0, errClusterSizeNotFound
	}
	n, err := strconv.Atoi(string(resp.Kvs[0].Value))
	if err != nil || n <= 0 {
		return 0, errInvalidClusterSize
	}
	return n, nil
}

// waitForChange blocks until the list of registered members has changed after rev. It also returns if rev was
// compacted, because the list may then have changed.
func (r *discoveryClient) waitForChange(ctx context.Context, rev int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for resp := range r.client.Watch(ctx, path.Join(r.keyPrefix, "members"), clientv3.WithPrefix(), clientv3.WithRev(rev+1)) {
		if resp.CompactRevision != 0 {
			return nil
		}
		if err := resp.Err(); err != nil {
			return fmt.Errorf("watch the discovery cluster for new members: %w", err)
		}
		if len(resp.Events) > 0 {
			return nil
		}
	}
	return ctx.Err()
}

// retryRequest repeats a request until it succeeds or fails permanently.
func (r *discoveryClient) retryRequest(ctx context.Context, request func(context.Context) error) error {
	for wait := discoveryInitialBackoff; ; wait = min(2*wait, discoveryMaxBackoff) {
		attempt, cancel := context.WithTimeout(ctx, r.requestTimeout)
		err := request(attempt)
		cancel()
		if err == nil || errors.Is(err, errClusterSizeNotFound) || errors.Is(err, errInvalidClusterSize) || errors.Is(err, errFullCluster) {
			return err
		}
		r.log.Warn("retry connecting to discovery service", "error", err, "backoff", wait.String())
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return errors.Join(ctx.Err(), err)
		}
	}
}
