package keyrecovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/kubeobject"
)

// keyHistory is what a plan needs of one key's history.
type keyHistory struct {
	// lastIntact is the last value that is not a terminating Kubernetes object, unless there is no other.
	lastIntact history.Version
	exists     bool
	// beforeDeletion is lastIntact at deletedAt, the last deletion.
	beforeDeletion    history.Version
	deletedAt         history.Point
	controllerManager string
}

// collector implements history.Visitor.
type collector struct {
	Options
	byKey map[string]*keyHistory
	// current has the keys that exist. The other maps are earlier copies of it, or nil.
	current, atUntil, beforeGap, beforeNamespaceDeletion map[string]history.Version
	// namespaceDeletedAt is when the Namespace last started to terminate.
	namespaceDeletedAt history.Point
	controllerManager  string
}

func newCollector(o Options) *collector {
	if o.Namespace != "" {
		namespaceKey := o.namespaceKey()
		o.Selector = history.Selector{HasPrefix: true, Prefix: string(o.Root), Filter: func(key string) bool {
			if !strings.Contains(key, o.Namespace) { // this is much faster than parsing
				return false
			}
			path, _ := o.Root.Parse(key)
			return path.Namespace == o.Namespace || key == namespaceKey
		}}
	}
	return &collector{Options: o, byKey: map[string]*keyHistory{}, current: map[string]history.Version{}}
}

func (o Options) namespaceKey() string {
	return o.Root.Key(kubeobject.Path{Resource: kubeobject.Namespaces, Name: o.Namespace})
}

// decode returns nil unless a key holds a Kubernetes object.
func (o Options) decode(key string, value []byte) *kubeobject.Object {
	if _, ok := o.Root.Parse(key); !ok {
		return nil
	}
	return kubeobject.Decode(value)
}

func (o Options) isTerminating(key string, value []byte) bool {
	object := o.decode(key, value)
	return object != nil && object.Terminating
}

// isRecreated reports whether two values of a key are known to be different Kubernetes objects.
func (o Options) isRecreated(key string, old, current []byte) bool {
	a, b := o.decode(key, old), o.decode(key, current)
	return a != nil && b != nil && a.UID != "" && b.UID != "" && a.UID != b.UID
}

// scan reads the selected keys, and the controller manager's Lease if they may be Kubernetes objects.
func (p *Plan) scan(ctx context.Context, c *collector) (err error) {
	q := c.Query
	q.KeepValues = true
	root := string(c.Root)
	isUnderRoot := func(key string) bool { return strings.HasPrefix(key, root) }
	prefixOverlaps := isUnderRoot(q.Prefix) || strings.HasPrefix(root, q.Prefix)
	if q.HasPrefix && prefixOverlaps || slices.ContainsFunc(slices.Collect(maps.Keys(q.Keys)), isUnderRoot) {
		// Another application may use the same prefix, with a user who may not read the Lease.
		switch _, err := c.Live.Current(ctx, c.controllerManagerLeaseKey()); {
		case err == nil:
			q.Keys = map[string]bool{c.controllerManagerLeaseKey(): true}
			maps.Copy(q.Keys, c.Keys)
		case !errors.Is(err, rpctypes.ErrPermissionDenied):
			return err
		}
	}
	p.Coverage, err = c.Source.Scan(ctx, q, c)
	return err
}

func (c *collector) Existing(v history.Version) { c.Changed(v) }
func (c *collector) Gap(history.Gap)            { c.beforeGap = maps.Clone(c.current) }

func (c *collector) ReachedUntil() bool {
	c.atUntil = maps.Clone(c.current)
	return true // the deletions come later
}

func (c *collector) Changed(v history.Version) {
	if v.Key == c.controllerManagerLeaseKey() {
		if lease := kubeobject.Decode(v.Value); lease != nil {
			c.controllerManager, _ = lease.LeaseHolder()
		}
	}
	if !c.Selects([]byte(v.Key)) {
		return
	}
	previous, existed := c.current[v.Key]
	if existed && v.InGap && c.isRecreated(v.Key, previous.Value, v.Value) {
		c.Changed(history.Version{Key: v.Key, Point: v.Point, Deleted: true, InGap: true})
		existed = false
	}
	isIntact := !v.Deleted && !c.isTerminating(v.Key, v.Value)
	if c.Namespace != "" && v.Key == c.namespaceKey() && !isIntact && existed && !c.isTerminating(v.Key, previous.Value) {
		c.namespaceDeletedAt = v.Point
		c.beforeNamespaceDeletion = maps.Clone(c.current)
		if v.InGap {
			c.beforeNamespaceDeletion = c.beforeGap
		}
	}
	v.ApplyTo(c.current)
	k := c.byKey[v.Key]
	switch {
	case k == nil && v.Deleted:
		return
	case k == nil:
		k = &keyHistory{lastIntact: v}
		c.byKey[v.Key] = k
	case v.Deleted:
		k.beforeDeletion = k.lastIntact
		k.deletedAt = v.Point
		k.controllerManager = c.controllerManager
	case isIntact || !k.exists:
		k.lastIntact = v
	}
	k.exists = !v.Deleted
}

// maxListedKeys limits the keys that a warning names.
const maxListedKeys = 10

// chooseMoment returns the keys at the point to which they return, or nil if each gets its own last value.
func (p *Plan) chooseMoment(c *collector) (map[string]history.Version, error) {
	if c.Namespace == "" {
		return c.atUntil, nil
	}
	moment := c.atUntil
	switch {
	case moment != nil:
	case c.beforeNamespaceDeletion != nil:
		moment = c.beforeNamespaceDeletion
		p.warnAboutEarlierDeletions(c)
	default:
		moment = c.current
	}
	namespace, ok := moment[c.namespaceKey()]
	switch {
	case !ok || c.isTerminating(namespace.Key, namespace.Value):
		return nil, fmt.Errorf("%s has no state of namespace %s before its deletion: it starts at %s; check the name and "+
			"--kubernetes-root, or read an older source with --from and --name", p.Coverage.Source, c.Namespace, p.Coverage.Start)
	case c.atUntil == nil && c.namespaceDeletedAt.IsSet() && isEncrypted(namespace.Value):
		return nil, fmt.Errorf("namespace %s is encrypted, which hides when its deletion started: find that with metastore "+
			"history %s, and specify --until-revision", c.Namespace, namespace.Key)
	}
	return moment, nil
}

func isEncrypted(value []byte) bool {
	object := kubeobject.Decode(value)
	return object != nil && object.EncryptionPrefix != ""
}

// warnAboutEarlierDeletions names the objects that were deleted before their namespace, as kubectl delete -f may do.
func (p *Plan) warnAboutEarlierDeletions(c *collector) {
	var earlier []*keyHistory
	for key, k := range c.byKey {
		path, _ := c.Root.Parse(key)
		_, existed := c.beforeNamespaceDeletion[key]
		isTransient := k.lastIntact.Lease != 0 || path.Resource == kubeobject.Pods || path.Resource == kubeobject.EndpointSlices
		if !existed && !isTransient && k.deletedAt.IsSet() && k.deletedAt.Revision < c.namespaceDeletedAt.Revision {
			earlier = append(earlier, k)
		}
	}
	if len(earlier) == 0 {
		return
	}
	slices.SortFunc(earlier, func(a, b *keyHistory) int { return cmp.Compare(b.deletedAt.Revision, a.deletedAt.Revision) })
	var lines strings.Builder
	for _, k := range earlier[:min(len(earlier), maxListedKeys)] {
		fmt.Fprintf(&lines, "\n  %s at %s", history.FormatKey(k.lastIntact.Key), k.deletedAt)
	}
	p.warn("%d objects were deleted before the namespace, and are not recovered; an earlier --until-revision includes them. "+
		"The latest are:%s", len(earlier), &lines)
}
