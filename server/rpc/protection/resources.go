package protection

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"metastore.io/metastore/server/store/usage"
)

const (
	// A prefix with more than maxSiblings prefixes below it is crowded. Those are then IDs, such as /jobs/ID/, rather
	// than kinds of objects.
	maxSiblings = 200
	// Below a crowded prefix, it takes 1/ownResourceDivisor of the live data to count separately.
	ownResourceDivisor = 100
)

// Scope is a key prefix within a keyspace.
type Scope struct {
	// Keyspace is empty for the default keyspace.
	Keyspace, Prefix string
}

// resource is a set of keys that are refused together, such as those under /registry/pods/.
type resource struct {
	Scope
	liveBytes int64
	// tree is nil for a prefix that is too short to name a resource. It stands for the keys directly under it, and if it
	// is crowded, also for the small prefixes below it.
	tree      *usage.Node
	isCrowded bool
}

// resources holds all resources that are large enough to be in the usage tree, and their parents.
type resources map[Scope]*resource

// findResources divides the live data into resources. root has one child for each keyspace.
func findResources(root *usage.Node) resources {
	all := resources{}
	for _, keyspace := range root.Children {
		all.add(Scope{Keyspace: keyspace.Prefix}, keyspace, root.LiveBytes/ownResourceDivisor)
	}
	return all
}

func (all resources) add(p Scope, n *usage.Node, minSeparateBytes int64) {
	r := &resource{Scope: p, liveBytes: n.LiveBytes}
	all[p] = r
	if _, isComplete := resourcePrefix(p.Prefix); isComplete {
		r.tree = n
		return
	}
	r.isCrowded = n.ChildCount > maxSiblings
	for _, child := range n.Children {
		if !r.isCrowded || child.LiveBytes >= minSeparateBytes {
			r.liveBytes -= child.LiveBytes
			all.add(Scope{p.Keyspace, child.Prefix}, child, minSeparateBytes)
		}
	}
	if !r.isCrowded {
		r.liveBytes = n.DirectLiveBytes
	}
}

// of returns the resource of a key, or nil if that is too small to be listed.
func (all resources) of(keyspace, key string) *resource {
	prefix, _ := resourcePrefix(key)
	if r := all[Scope{keyspace, prefix}]; r != nil {
		return r
	}
	for prefix != "" {
		prefix = prefix[:strings.LastIndexByte(prefix[:len(prefix)-1], '/')+1]
		if parent := all[Scope{keyspace, prefix}]; parent != nil {
			if parent.isCrowded {
				return parent
			}
			break
		}
	}
	return nil
}

// bySize returns the resources that have at least minBytes, largest first.
func (all resources) bySize(minBytes int64) []*resource {
	sorted := slices.SortedFunc(maps.Values(all), func(a, b *resource) int {
		return cmp.Or(cmp.Compare(b.liveBytes, a.liveBytes),
			cmp.Compare(a.Keyspace, b.Keyspace), cmp.Compare(a.Prefix, b.Prefix))
	})
	return slices.DeleteFunc(sorted, func(r *resource) bool { return r.liveBytes < minBytes })
}

// dominantPart returns the longest prefix within r that holds more than half of it, such as a namespace, or nil.
func (r *resource) dominantPart() (part *usage.Node) {
	for n := r.tree; n != nil; n = part {
		i := slices.IndexFunc(n.Children, func(c *usage.Node) bool { return 2*c.LiveBytes > r.liveBytes })
		if i < 0 {
			break
		}
		part = n.Children[i]
	}
	return part
}

// resourcePrefix returns a key's first two segments, or three if the second has a dot, as an API group does. If the key
// has fewer, it returns those, and isComplete is false.
func resourcePrefix(key string) (prefix string, isComplete bool) {
	key = key[:min(len(key), usage.MaxPrefixBytes)]
	rest := strings.TrimPrefix(key, "/")
	for count := 1; !isComplete; count++ {
		segment, after, found := strings.Cut(rest, "/")
		if !found {
			break
		}
		rest = after
		isAPIGroup := count == 2 && strings.Contains(segment, ".")
		isComplete = count >= 2 && !isAPIGroup
	}
	return key[:len(key)-len(rest)], isComplete
}
