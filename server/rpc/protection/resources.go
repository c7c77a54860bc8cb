package protection

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"strings"

	"metastore.io/metastore/server/store/usage"
)

const (
	// A prefix with more than maxSiblings prefixes below it is crowded. Those are then IDs, such as /jobs/ID/, rather
	// than kinds of objects, of which Kubernetes can have many more.
	maxSiblings           = 16
	maxKubernetesSiblings = 1000
	// Below a crowded prefix, it takes 1/ownResourceDivisor of the live data to count separately.
	ownResourceDivisor = 20
	// maxKubernetesRoots limits the control planes that are recognized under one quota.
	maxKubernetesRoots = 4096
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

// kubernetesRoots holds the values of kube-apiserver's --etcd-prefix other than the default.
type kubernetesRoots map[Scope]bool

// observe recognizes a root by a key that every control plane has.
func (k kubernetesRoots) observe(keyspace string, key []byte) {
	root, found := bytes.CutSuffix(key, []byte("namespaces/kube-system"))
	if found && len(root) <= usage.MaxPrefixBytes && len(k) < maxKubernetesRoots {
		k[Scope{keyspace, string(root)}] = true
	}
}

func (k kubernetesRoots) has(s Scope) bool { return s.Prefix == "/registry/" || k[s] }

// findResources divides the live data into resources.
func findResources(m *measurement) resources {
	all := resources{}
	for _, keyspace := range m.root.Children {
		all.add(m, Scope{Keyspace: keyspace.Prefix}, keyspace, maxSiblings)
	}
	return all
}

func (all resources) add(m *measurement, p Scope, n *usage.Node, siblingLimit int) {
	r := &resource{Scope: p, liveBytes: n.LiveBytes}
	all[p] = r
	if _, isComplete := resourcePrefix(p.Prefix); isComplete {
		r.tree = n
		return
	}
	if m.kubernetesRoots.has(p) {
		siblingLimit = maxKubernetesSiblings
	}
	r.isCrowded = n.ChildCount > siblingLimit
	for _, child := range n.Children {
		scope := Scope{p.Keyspace, child.Prefix}
		isLarge := child.LiveBytes >= m.root.LiveBytes/ownResourceDivisor
		isRoot := child.Prefix == "/" || m.kubernetesRoots.has(scope)
		if !r.isCrowded || isLarge || isRoot {
			r.liveBytes -= child.LiveBytes
			all.add(m, scope, child, siblingLimit)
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
