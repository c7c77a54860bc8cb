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
	errSizeNotFound = errors.New("discovery: size key not found")
	errBadSize      = errors.New("discovery: size key is bad")
	errFullCluster  = errors.New("discovery: cluster is full")
)

const (
	registryPrefix = "/_etcd/registry"
	// registryInitialBackoff is the delay after the first failure. It doubles with each further failure, up
	// to registryMaxBackoff.
	registryInitialBackoff = time.Second
	registryMaxBackoff     = 16 * time.Second
)

// registry is a client of the discovery cluster, in which the initial members of a new cluster find each
// other. It uses the same keys as etcd:
//
//	/_etcd/registry/TOKEN/_config/size      the expected number of members
//	/_etcd/registry/TOKEN/members/ID        name=URL,name=URL of one member
type registry struct {
	client  *clientv3.Client
	prefix  string
	selfKey string // this member's key
	timeout time.Duration
	log     *slog.Logger
}

func openRegistry(d config.Discovery, id string, l *slog.Logger) (*registry, error) {
	cfg, err := clientv3.NewClientConfig(&d.Spec, zap.NewNop())
	if err != nil {
		return nil, err
	}
	c, err := clientv3.New(*cfg)
	if err != nil {
		return nil, err
	}
	prefix := path.Join(registryPrefix, d.Token)
	return &registry{client: c, prefix: prefix, selfKey: path.Join(prefix, "members", id), timeout: d.Spec.RequestTimeout, log: l}, nil
}

func (r *registry) close() {
	if err := r.client.Close(); err != nil {
		r.log.Debug("failed to close the connection to the discovery cluster", "error", err)
	}
}

// join registers this member, waits until all members have registered, and returns the member list.
func (r *registry) join(ctx context.Context, self string) (string, error) {
	if _, err := r.read(ctx); err != nil { // fails before the Put if the cluster is full
		return "", err
	}
	err := r.retry(ctx, func(ctx context.Context) error {
		_, err := r.client.Put(ctx, r.selfKey, self)
		return err
	})
	if err != nil {
		return "", err
	}
	view, err := r.read(ctx)
	for err == nil && len(view.members) < view.size {
		r.log.Info("waiting for peers from discovery service", "cluster-size", view.size, "found-peers", len(view.members))
		if err = r.wait(ctx, view.rev); err == nil {
			view, err = r.read(ctx)
		}
	}
	if err != nil {
		return "", err
	}
	return strings.Join(view.members[:view.size], ","), nil
}

// registryState is the registry's content at one revision. Members are in registration order.
type registryState struct {
	members []string
	size    int
	rev     int64
}

// read reads the registry. It fails if the cluster is already full without this member.
func (r *registry) read(ctx context.Context) (view registryState, err error) {
	err = r.retry(ctx, func(ctx context.Context) error {
		if view.size, err = r.size(ctx); err != nil {
			return err
		}
		resp, err := r.client.Get(ctx, path.Join(r.prefix, "members"), clientv3.WithPrefix())
		if err != nil {
			return err
		}
		kvs := resp.Kvs
		slices.SortFunc(kvs, func(a, b *mvccpb.KeyValue) int { return cmp.Compare(a.CreateRevision, b.CreateRevision) })
		view.members, view.rev = nil, resp.Header.Revision
		for i, kv := range kvs {
			if i >= view.size {
				break
			}
			view.members = append(view.members, strings.TrimSpace(string(kv.Value)))
		}
		own := slices.IndexFunc(kvs, func(kv *mvccpb.KeyValue) bool { return string(kv.Key) == r.selfKey })
		if own >= view.size || own < 0 && len(kvs) >= view.size {
			return errFullCluster
		}
		return nil
	})
	return view, err
}

func (r *registry) size(ctx context.Context) (int, error) {
	resp, err := r.client.Get(ctx, path.Join(r.prefix, "_config/size"))
	if err != nil {
		return 0, err
	}
	if len(resp.Kvs) == 0 {
		return 0, errSizeNotFound
	}
	n, err := strconv.Atoi(string(resp.Kvs[0].Value))
	if err != nil || n <= 0 {
		return 0, errBadSize
	}
	return n, nil
}

// wait returns when the registry has changed, or may have changed, after rev.
func (r *registry) wait(ctx context.Context, rev int64) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for resp := range r.client.Watch(ctx, path.Join(r.prefix, "members"), clientv3.WithPrefix(), clientv3.WithRev(rev+1)) {
		if resp.CompactRevision != 0 {
			return nil
		}
		if err := resp.Err(); err != nil {
			return fmt.Errorf("watch the registry: %w", err)
		}
		if len(resp.Events) > 0 {
			return nil
		}
	}
	return ctx.Err()
}

// retry repeats a request until it succeeds or fails permanently.
func (r *registry) retry(ctx context.Context, request func(context.Context) error) error {
	for wait := registryInitialBackoff; ; wait = min(2*wait, registryMaxBackoff) {
		attempt, cancel := context.WithTimeout(ctx, r.timeout)
		err := request(attempt)
		cancel()
		if err == nil || errors.Is(err, errSizeNotFound) || errors.Is(err, errBadSize) || errors.Is(err, errFullCluster) {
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
