package cluster

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
)

func sorted[V any](m map[int]V) []int { return slices.Sorted(maps.Keys(m)) }

// member returns the member of an ordinal.
func (w *World) member(ordinal int) (Member, bool) {
	for _, m := range w.Members {
		if m.Ordinal == ordinal {
			return m, true
		}
	}
	return Member{}, false
}

// unhealthy explains in a few words why a member is not healthy; empty: it is healthy. A
// healthy member has a ready pod, answers, and is caught up.
func (w *World) unhealthy(m Member) string {
	p, ok := w.Pods[m.Ordinal]
	switch {
	case m.Ordinal < 0:
		return "was not made by the operator"
	case !ok:
		return "has no pod"
	case p.Terminating && p.Kept:
		return "stands still until its volume has grown"
	case p.Terminating:
		return "has a pod that is being deleted"
	case !p.Ready && p.Waiting != "":
		return fmt.Sprintf("is not running: %s", p.Waiting)
	case !p.Ready && !p.Running:
		return "is not running"
	case !p.Ready:
		return "is not ready"
	case !m.Answers:
		return "does not answer"
	case m.Lag > w.Limits.MaxLag:
		return fmt.Sprintf("is %d entries behind", m.Lag)
	}
	return ""
}

// voters counts all voters, and the healthy ones without the member at the ordinal
// except (-1 for none).
func (w *World) voters(except int) (all, healthy int) {
	for _, m := range w.Members {
		if m.Learner {
			continue
		}
		all++
		if m.Ordinal != except && w.unhealthy(m) == "" {
			healthy++
		}
	}
	return all, healthy
}

// firstUnhealthy returns the unhealthy member with the lowest ordinal. It skips the
// ordinal except (-1 for none).
func (w *World) firstUnhealthy(except int) (Member, bool) {
	members := slices.SortedFunc(slices.Values(w.Members), func(a, b Member) int { return cmp.Compare(a.Ordinal, b.Ordinal) })
	for _, m := range members {
		if m.Ordinal != except && w.unhealthy(m) != "" {
			return m, true
		}
	}
	return Member{}, false
}

// rank orders false before true.
func rank(b bool) int {
	if b {
		return 1
	}
	return 0
}

// majority of n voters.
func majority(n int) int { return n/2 + 1 }

// outdated says that a pod has to be made again from the newest template.
func (w *World) outdated(p Pod) bool {
	return p.NeedsRestart != "" || w.StatefulSet.Revision != "" && p.Revision != w.StatefulSet.Revision
}

// podsOnDeletedNodes deletes pods by force if their Node object does not exist any
// more: no kubelet is left to run them or to confirm their end. A node that merely does
// not respond may come back with its member alive, so its pods are never deleted by
// force here.
func podsOnDeletedNodes(w *World) *Decision {
	for _, ordinal := range sorted(w.Pods) {
		if p := w.Pods[ordinal]; p.NodeGone && !p.Ready && !w.mustStay(ordinal) {
			return act(heal, ordinal, step(ForceDeletePod, ordinal), ReasonNodeLost,
				"the node of pod %d does not exist any more; the pod is deleted by force", ordinal)
		}
	}
	return nil
}

// maySuffice says that an outdated pod may work again by itself, and that the newest revision
// has not shown yet that it runs. A new pod that has trouble with its data says nothing about
// the revision. One that no node takes only keeps pods that run, unless it violates a spread
// constraint: the next pod, whose volume may be bound to the same node, could then fare no better.
func (w *World) maySuffice(old Pod) bool {
	if !old.WasReady {
		return false
	}
	for ordinal := range w.StatefulSet.Replicas {
		p, ok := w.Pods[ordinal]
		switch {
		case !ok, p.Terminating && !p.NodeDown && !p.NodeGone:
			return true
		case p.Terminating, w.outdated(p), dataFailure(p, w.Volumes[ordinal]) != "", startObstacle(p) != "":
		case p.Unscheduled:
			if old.Running || p.ViolatesSpread {
				return true
			}
		case !p.Running, w.Now.Before(p.StartedAt.Add(w.Limits.SilentGrace)):
			return true
		}
	}
	return false
}

// brokenPods replaces outdated pods that do not work: first those that
// do not run, then those that run but have been unready and silent for a while. It
// needs no quorum, since a broken revision must never keep its own fix from being rolled
// out. But until the newest revision has shown that it runs, no pod that was ready before
// is replaced: it may only lack a quorum, or its node may be starting.
func brokenPods(w *World) *Decision {
	ordinals := sorted(w.Pods)
	slices.SortStableFunc(ordinals, func(a, b int) int {
		return cmp.Compare(rank(w.Pods[a].Running), rank(w.Pods[b].Running))
	})
	for _, ordinal := range ordinals {
		p := w.Pods[ordinal]
		if p.Ready || p.Terminating || !w.outdated(p) || ordinal >= w.StatefulSet.Replicas || w.mustStay(ordinal) {
			continue
		}
		if m, ok := w.member(ordinal); ok && m.Answers {
			continue
		}
		if p.Running && w.Now.Before(p.ReadyChangedAt.Add(w.Limits.SilentGrace)) || w.maySuffice(p) {
			continue
		}
		return act(rolling, ordinal, w.deletePod(ordinal), "BrokenRevision", "pod %d %s and does not work; it is replaced", ordinal, w.whyRestart(ordinal))
	}
	return nil
}
