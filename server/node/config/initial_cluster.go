package config

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/pkg/v3/netutil"
	"go.uber.org/zap"
)

// InitialMembers parses --initial-cluster and returns each member's sorted peer URLs by name. It resolves
// host names if this member's URLs in the list do not literally match the advertised ones.
func (c *Config) InitialMembers(ctx context.Context) (map[string][]string, error) {
	members, err := c.parseInitialCluster()
	if err != nil {
		return nil, err
	}
	return members, c.checkAdvertisedURLs(ctx, members[c.Name])
}

func (c *Config) parseInitialCluster() (map[string][]string, error) {
	list := c.InitialCluster
	if list == "" {
		var parts []string
		for _, u := range c.AdvertisePeerURLs {
			parts = append(parts, c.Name+"="+u.String())
		}
		list = strings.Join(parts, ",")
	}
	members := map[string][]string{}
	for _, part := range strings.Split(list, ",") {
		if part = strings.TrimSpace(part); part == "" {
			continue
		}
		name, u, ok := strings.Cut(part, "=")
		if !ok || name == "" {
			return nil, invalidFlagError("initial-cluster", part, "a comma-separated list of name=URL pairs")
		}
		urls, err := ParseURLs("initial-cluster", u)
		if err != nil {
			return nil, err
		}
		if len(urls) != 1 {
			return nil, invalidFlagError("initial-cluster", part, "a comma-separated list of name=URL pairs")
		}
		if err := checkURL("initial-cluster", urls[0], false); err != nil {
			return nil, err
		}
		members[name] = append(members[name], urls[0].String())
	}
	for name := range members {
		slices.Sort(members[name])
	}
	return members, c.checkSelfInInitialCluster(members)
}

// checkSelfInInitialCluster verifies that --initial-cluster lists this member, with as many peer URLs as the
// member advertises.
func (c *Config) checkSelfInInitialCluster(members map[string][]string) error {
	listedURLs, ok := members[c.Name]
	if !ok {
		return invalidFlagError("initial-cluster", c.InitialCluster, fmt.Sprintf("a list that contains this member's name, %q", c.Name))
	}
	if len(listedURLs) != len(c.AdvertisePeerURLs) {
		return c.peerURLMismatchError(listedURLs)
	}
	return nil
}

func (c *Config) peerURLMismatchError(listedURLs []string) error {
	return fmt.Errorf("--initial-cluster says that %q is at %s, but --initial-advertise-peer-urls says %s: they must match",
		c.Name, strings.Join(listedURLs, ","), strings.Join(URLStrings(c.AdvertisePeerURLs), ","))
}

// dnsResolveTimeout limits the DNS lookups of checkAdvertisedURLs.
const dnsResolveTimeout = 30 * time.Second

// checkAdvertisedURLs verifies that this member's URLs in --initial-cluster equal its advertised peer URLs or
// resolve to the same addresses.
func (c *Config) checkAdvertisedURLs(ctx context.Context, listedURLs []string) error {
	advertised := URLStrings(c.AdvertisePeerURLs)
	slices.Sort(advertised)
	if slices.Equal(listedURLs, advertised) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dnsResolveTimeout)
	defer cancel()
	if same, err := netutil.URLStringsEqual(ctx, zap.NewNop(), listedURLs, advertised); !same || err != nil {
		return errors.Join(c.peerURLMismatchError(listedURLs), err)
	}
	return nil
}
