// Package discovery determines, on a member's first start, the cluster's members and this member's ID. The
// configuration either lists the members or names DNS SRV records or a discovery cluster that provide them. A
// member that joins an existing cluster asks the other members.
package discovery

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/srv"
	"go.etcd.io/etcd/client/pkg/v3/types"

	"metastore.io/metastore/server/node/config"
)

// discoverInitialCluster fills in InitialCluster from DNS or from a discovery cluster, if either is configured.
func discoverInitialCluster(ctx context.Context, c *config.Config) error {
	var initialCluster string
	var err error
	switch {
	case c.InitialCluster != "": // The member list was configured explicitly or has already been discovered.
		return nil
	case c.Discovery.SRVDomain != "":
		initialCluster, err = discoverFromDNSSRV(c)
	case len(c.Discovery.ClientConfig.Endpoints) > 0 && c.InitialClusterState == "new":
		initialCluster, err = discoverFromEtcdCluster(ctx, c)
	default:
		return nil
	}
	if err != nil {
		return err
	}
	c.Logger.Info("discovered the initial members", "initial-cluster", initialCluster)
	c.InitialCluster = initialCluster
	return nil
}

// discoverFromDNSSRV looks up the SRV records of both TLS and plaintext members.
func discoverFromDNSSRV(c *config.Config) (string, error) {
	d := &c.Discovery
	suffix := ""
	if d.SRVServiceSuffix != "" {
		suffix = "-" + d.SRVServiceSuffix
	}
	var members []string
	var errs []error
	for _, s := range []struct{ scheme, service string }{{"https", "etcd-server-ssl"}, {"http", "etcd-server"}} {
		records, err := srv.GetCluster(s.scheme, s.service+suffix, c.Name, d.SRVDomain, types.URLs(c.AdvertisePeerURLs))
		if err != nil {
			errs = append(errs, err)
			continue
		}
		members = append(members, records...)
	}
	if len(members) == 0 {
		return "", fmt.Errorf("error setting up initial cluster: %w", errors.Join(errs...))
	}
	list := strings.Join(members, ",")
	if named, err := types.NewURLsMap(list); err != nil {
		return "", fmt.Errorf("error setting up initial cluster: %w", err)
	} else if _, ok := named[c.Name]; !ok {
		return "", fmt.Errorf("error setting up initial cluster: cannot find local etcd member %q in SRV records", c.Name)
	}
	return list, nil
}

// discoverFromEtcdCluster registers this member in the discovery cluster and waits for the other members to register.
func discoverFromEtcdCluster(ctx context.Context, c *config.Config) (string, error) {
	self := types.URLsMap{c.Name: types.URLs(c.AdvertisePeerURLs)}
	id := computeMemberID(self[c.Name].StringSlice(), c.ClusterToken())
	r, err := newDiscoveryClient(c.Discovery, strconv.FormatUint(id, 16), c.Logger)
	if err != nil {
		return "", fmt.Errorf("discovery: %w", err)
	}
	defer r.close()
	list, err := r.registerAndWaitForMembers(ctx, self.String())
	if err != nil {
		return "", fmt.Errorf("failed to join discovery cluster: %w", err)
	}
	return list, checkDistinctPeerURLs(list)
}

// checkDistinctPeerURLs rejects a list in which two members have the same URL.
func checkDistinctPeerURLs(list string) error {
	members, err := types.NewURLsMap(list)
	if err != nil {
		return fmt.Errorf("discovery: invalid peer URL: %w", err)
	}
	seen := map[string]bool{}
	for _, urls := range members {
		for _, u := range urls.StringSlice() {
			if seen[u] {
				return fmt.Errorf("discovery cluster %s has duplicate url", list)
			}
			seen[u] = true
		}
	}
	return nil
}
