// Package keyrecovery writes old values of selected keys back into a live store, with ordinary transactions.
//
// NewPlan reads the source and the live keys, and decides what to do with each key. Kubernetes objects get further
// checks, because its controllers delete an object, or a volume, that returns at the wrong time. Plan.Apply then
// writes the keys, each only if it is unchanged since it was planned. A plan follows from the present state alone, so
// an interrupted recovery continues when it is repeated.
package keyrecovery

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/kubeobject"
)

// Options says what to recover, and from where.
type Options struct {
	// Query selects the keys, unless Namespace is set. With Until, they get their values at that point.
	history.Query
	Source history.Source
	Live   history.Live
	// Overwrite also replaces keys that exist.
	Overwrite bool

	Root kubeobject.Root
	// Namespace selects a Kubernetes namespace and its objects.
	Namespace string
	// ControllerManagerStopped is the user's word, which counts only if the controller manager has no Lease.
	ControllerManagerStopped  bool
	AllowUnknownEncryptionKey bool
	// StagePause lets Kubernetes' caches see the objects of one stage before the next is written.
	StagePause time.Duration
}

// Action is what a plan does with a key.
type Action string

// These are the actions. Skip leaves out a key that should not return, and Refuse one that cannot return safely.
const (
	Create    Action = "create"
	Overwrite Action = "overwrite"
	Unchanged Action = "unchanged"
	Keep      Action = "keep"
	Skip      Action = "skip"
	Refuse    Action = "refuse"
)

// Item is one key of a plan.
type Item struct {
	// Version is the value to write.
	history.Version
	Action Action
	Reason string
	// DeletedAt is the key's last deletion in the source, or zero.
	DeletedAt history.Point
	// Outcome is set by Apply.
	Outcome Outcome

	// live is the key when it was planned, or nil.
	live *mvccpb.KeyValue
	// isFromBeforeDeletion is true if the key exists again, and the value is that before its last deletion.
	isFromBeforeDeletion bool
	// stage orders the writes.
	stage int
	// object is nil unless the value is a Kubernetes object.
	object *kubeobject.Object
	path   kubeobject.Path
	// controllerManager is the identity of the controller manager that saw the deletion, or empty if it is unknown.
	controllerManager string
}

// Writes reports whether Apply writes the key.
func (i *Item) Writes() bool { return i.Action == Create || i.Action == Overwrite }

func (i *Item) objectName() string { return i.path.Namespace + "/" + i.path.Name }

func (i *Item) set(action Action, format string, args ...any) {
	i.Action = action
	i.Reason = fmt.Sprintf(format, args...)
}

// Plan is the result of NewPlan.
type Plan struct {
	Coverage history.Coverage
	// Items are in the order of the writes.
	Items    []*Item
	Warnings []string
	// Blockers say what the user has to do before anything can be written.
	Blockers []string

	options Options
	byKey   map[string]*Item
}

// NewPlan plans a recovery without changing the store.
func NewPlan(ctx context.Context, o Options) (*Plan, error) {
	c := newCollector(o)
	p := &Plan{options: o, byKey: map[string]*Item{}}
	if err := p.scan(ctx, c); err != nil {
		return nil, err
	}
	moment, err := p.chooseMoment(c)
	if err != nil {
		return nil, err
	}
	keys := slices.Sorted(maps.Keys(c.byKey))
	for n, key := range keys {
		o.Report("compared %d of %d keys with the live store", n, len(keys))
		if _, existed := moment[key]; moment != nil && !existed {
			continue
		}
		live, err := o.Live.Current(ctx, key)
		if err != nil {
			return nil, err
		}
		p.add(c.byKey[key], moment, live)
	}
	for _, key := range slices.Sorted(maps.Keys(o.Keys)) {
		if p.byKey[key] == nil {
			p.Items = append(p.Items, &Item{Version: history.Version{Key: key}, Action: Refuse, Reason: "the source has no such value"})
		}
	}
	if err := p.warnAboutSource(ctx); err != nil {
		return nil, err
	}
	if err := p.checkKubernetes(ctx); err != nil {
		return nil, err
	}
	sawNoDeletion := o.Namespace != "" && !c.namespaceDeletedAt.IsSet() && c.atUntil == nil && !p.Coverage.IsBackup
	if sawNoDeletion && p.Count(Create, Overwrite, Refuse) == 0 {
		return nil, fmt.Errorf("%s shows no deletion of namespace %s after %s, and none of its objects is missing; if it was "+
			"deleted and recreated earlier, read an older source with --from and --name; for objects that were deleted from it, "+
			"specify --until or --until-revision", p.Coverage.Source, o.Namespace, p.Coverage.Start)
	}
	slices.SortStableFunc(p.Items, func(a, b *Item) int { return cmp.Compare(a.stage, b.stage) })
	return p, nil
}

// Count returns the number of items with one of the actions.
func (p *Plan) Count(actions ...Action) (n int) {
	for _, i := range p.Items {
		if slices.Contains(actions, i.Action) {
			n++
		}
	}
	return n
}

// HasKubernetesObjects reports whether the plan writes a Kubernetes object.
func (p *Plan) HasKubernetesObjects() bool {
	return slices.ContainsFunc(p.Items, func(i *Item) bool { return i.Writes() && i.object != nil })
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// add plans one key. If moment is not nil, it has the value to write.
func (p *Plan) add(k *keyHistory, moment map[string]history.Version, live *mvccpb.KeyValue) {
	i := &Item{Version: k.lastIntact, DeletedAt: k.deletedAt, live: live, controllerManager: k.controllerManager}
	switch {
	case moment != nil:
		i.Version = moment[k.lastIntact.Key]
	case live == nil, p.Coverage.IsBackup, p.options.isTerminating(i.Key, live.Value):
	case p.options.isRecreated(i.Key, i.Value, live.Value): // after the end of the source
		i.DeletedAt = history.Point{}
	case k.deletedAt.IsSet():
		i.Version = k.beforeDeletion
		i.isFromBeforeDeletion = true
	default:
		i.set(Keep, "the key was not deleted; --until or --until-revision selects an older value")
	}
	if live == nil && k.exists { // the source ends before the latest deletion
		i.DeletedAt = history.Point{}
		i.controllerManager = ""
	}
	switch {
	case i.Action != "":
	case live != nil && bytes.Equal(live.Value, i.Value):
		i.Action = Unchanged
	case i.Lease != 0:
		i.set(Skip, "the key had a lease, and would become permanent")
	case live == nil:
		i.Action = Create
	case p.options.Overwrite && live.Lease != 0:
		i.set(Overwrite, "the key keeps its present lease")
	case p.options.Overwrite:
		i.Action = Overwrite
	default:
		i.set(Keep, "the key exists with another value; --overwrite replaces it")
	}
	p.Items = append(p.Items, i)
	p.byKey[i.Key] = i
}

func (p *Plan) warnAboutSource(ctx context.Context) error {
	unseen, inGap, rolledBack := 0, 0, 0
	for _, i := range p.Items {
		if i.Action == Overwrite && i.isFromBeforeDeletion {
			rolledBack++
		}
		if i.Action == Create && !i.DeletedAt.IsSet() {
			unseen++
		}
		isGapEnd := func(g history.Gap) bool { return g.To.Revision == i.DeletedAt.Revision && i.DeletedAt.Time.IsZero() }
		if i.Action == Create && i.DeletedAt.IsSet() && slices.ContainsFunc(p.Coverage.Gaps, isGapEnd) {
			inGap++
		}
	}
	if unseen > 0 {
		p.warn("%d of the keys were deleted after the end of the source, so they may have had newer values", unseen)
	}
	if inGap > 0 {
		p.warn("%d of the keys were deleted in a gap of the source, so they may have had newer values", inGap)
	}
	if rolledBack > 0 && p.options.HasPrefix && !p.options.Since.IsSet() {
		p.warn("%d of the keys exist again, and go back to before their last deletion, however old; --since limits that", rolledBack)
	}
	first := slices.IndexFunc(p.Items, (*Item).Writes)
	if first < 0 {
		return nil
	}
	id, err := p.options.Live.ClusterID(ctx, p.Items[first].Key)
	if err == nil && id != p.Coverage.ClusterID {
		p.warn("the source is from cluster %x, but the live store is cluster %x", p.Coverage.ClusterID, id)
	}
	return err
}
