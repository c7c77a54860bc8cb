// Package top samples a cluster's load by prefix, client and keyspace, for `metastore top`.
//
// Package recorder reports requests to each member's Collector, which counts only while a sample is being taken, and in
// bounded tables. The member that a client asks samples itself and its peers concurrently, and merges the tables.
package top

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"metastore.io/metastore/server/store/usage"
)

const (
	// maxSamplesPerScope limits the concurrent samples of one tenant, and those of the whole cluster.
	// maxTenantSamples limits those of all tenants together.
	maxSamplesPerScope = 4
	maxTenantSamples   = 32
	// maxKeyDepth and usage.MaxPrefixBytes limit the key that names a row, and maxNameBytes its other names.
	maxKeyDepth  = 10
	maxNameBytes = 128
)

// Client says who causes a load.
type Client struct {
	Keyspace, User, Address string
	// IsOutsider hides User and Address from the tenant, because the client is not one of its own. Cluster
	// administrators are outsiders.
	IsOutsider bool
}

// Collector counts a member's requests. The zero value is ready, and it is safe for concurrent use.
type Collector struct {
	// mu serializes the changes to running, which is nil while no sample is being taken. Its slice is immutable.
	mu      sync.Mutex
	running atomic.Pointer[[]*sample]
}

type sample struct {
	// keyspace is the only keyspace that is counted, or empty for all.
	keyspace string
	// mu guards tables, which is nil once the sample has ended.
	mu     sync.Mutex
	tables *tables
}

type tables struct{ Prefixes, Clients, Keyspaces table }

func newTables() *tables { return &tables{table{}, table{}, table{}} }

// IsSampling reports whether a sample is being taken. It costs one atomic load.
func (c *Collector) IsSampling() bool { return c.running.Load() != nil }

// Record counts a load in the running samples. key is nil if there is none, and is not retained.
func (c *Collector) Record(client Client, key []byte, l Load) {
	running := c.running.Load()
	if running == nil {
		return
	}
	keyspace := truncate(client.Keyspace)
	for _, s := range *running {
		if s.keyspace != "" && s.keyspace != client.Keyspace {
			continue
		}
		who := name{Keyspace: keyspace, User: truncate(client.User), Address: truncate(client.Address)}
		if s.keyspace != "" && client.IsOutsider {
			who = name{Keyspace: keyspace}
		}
		s.mu.Lock()
		if t := s.tables; t != nil {
			t.Keyspaces.add(name{Keyspace: keyspace}, l)
			t.Clients.add(who, l)
			if key != nil {
				t.Prefixes.add(name{Keyspace: keyspace, Prefix: string(limitKey(key))}, l)
			}
		}
		s.mu.Unlock()
	}
}

// sample counts for a duration.
func (c *Collector) sample(ctx context.Context, keyspace string, duration time.Duration) (*tables, error) {
	t := newTables()
	s := &sample{keyspace: keyspace, tables: t}
	if err := c.start(s); err != nil {
		return nil, err
	}
	defer c.stop(s)
	select {
	case <-time.After(duration):
		return t, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (c *Collector) start(s *sample) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	running := []*sample{s}
	sameScope := 0
	if others := c.running.Load(); others != nil {
		running = append(running, *others...)
	}
	for _, other := range running {
		if other.keyspace == s.keyspace {
			sameScope++
		}
	}
	exceedsTenantLimit := s.keyspace != "" && len(running) > maxTenantSamples
	if sameScope > maxSamplesPerScope || exceedsTenantLimit {
		return fmt.Errorf("too many samples are being taken; the limit is %d for a keyspace and %d for all tenants",
			maxSamplesPerScope, maxTenantSamples)
	}
	c.running.Store(&running)
	return nil
}

func (c *Collector) stop(s *sample) {
	s.mu.Lock()
	s.tables = nil
	s.mu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	rest := slices.DeleteFunc(slices.Clone(*c.running.Load()), func(o *sample) bool { return o == s })
	if len(rest) > 0 {
		c.running.Store(&rest)
	} else {
		c.running.Store(nil)
	}
}

// RangePrefix returns the longest prefix of all keys in a range, so that all pages of a list count toward one row.
// The result is never nil.
func RangePrefix(key, end []byte) []byte {
	if len(key) == 0 || string(end) == "\x00" {
		return []byte{}
	}
	if len(end) == 0 {
		return key
	}
	n := 0
	for n < min(len(key), len(end)) && key[n] == end[n] {
		n++
	}
	if n < len(key) && n == len(end)-1 && key[n]+1 == end[n] {
		n++
	}
	return key[:n]
}

// truncate copies a long name, so that a row does not retain all of it.
func truncate(text string) string {
	if len(text) > maxNameBytes {
		return strings.Clone(text[:maxNameBytes])
	}
	return text
}

// limitKey returns the key if it is within the limits, and otherwise its longest prefix that is.
func limitKey(key []byte) []byte {
	end := 0
	for range maxKeyDepth {
		i := bytes.IndexByte(key[end:min(len(key), usage.MaxPrefixBytes)], '/')
		if i < 0 && len(key) <= usage.MaxPrefixBytes {
			return key
		}
		end += i + 1
	}
	return key[:end]
}
