package cluster

import (
	"context"
	"fmt"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/resources"
)

// reasonNetworkPolicyMissing is the reason of NetworkPolicyReady when manual intervention is needed.
const reasonPolicyMissing = "NetworkPolicyMissing"

// networkPolicyState is the observed state of the NetworkPolicy that protects the members' peer port. The
// cluster works without the policy, so its problems block nothing else.
type policyState struct {
	// toApply is set if the policy is missing or out of date.
	toApply *networkingv1.NetworkPolicy
	// toDelete is set if the policy exists but the spec no longer requests one.
	toDelete *networkingv1.NetworkPolicy
	firstProblem
}

// diffNetworkPolicy determines whether the NetworkPolicy must be applied or deleted.
func (r *Reconciler) diffPolicy(ctx context.Context, o *observation) {
	name := resources.PeerPolicyName(o.cluster.Name)
	live, err := r.findPolicy(ctx, o.cluster, name)
	switch {
	case apierrors.IsForbidden(err):
		o.policy.reportProblem("the operator is not permitted to read NetworkPolicies, so it cannot restrict access to peer port %d; "+
			"upgrade the operator's RBAC role", resources.PeerPort)
		return
	case err != nil: // the next reconcile retries
		o.policy.reportProblem("cannot read NetworkPolicy %s: %v", name, err)
		return
	case o.cluster.Spec.NetworkPolicy == nil:
		if live != nil && metav1.IsControlledBy(live, o.cluster) {
			o.policy.toDelete = live
		}
		return
	case live != nil && !isManaged(live, o.cluster):
		o.policy.reportProblem("NetworkPolicy %s already exists and is not managed by the operator, which needs that name to restrict "+
			"access to peer port %d; recreate your policy under another name and delete this one", name, resources.PeerPort)
		return
	}
	desired, contested := kube.WithAppliedHash(r.builder(o).PeerPolicy()), len(o.contested)
	if r.needsApply(o, policyKey(o), desired, live) {
		o.policy.toApply = desired
	}
	if len(o.contested) > contested {
		o.policy.reportProblem("%s", o.contested[contested])
	}
}

func policyKey(o *observation) string {
	return "NetworkPolicy/" + resources.PeerPolicyName(o.cluster.Name)
}

// reconcileNetworkPolicy applies or deletes the NetworkPolicy. This is not a planner step, because the
// planner retries a failed step before it continues, and a broken admission webhook for NetworkPolicies must
// not block the cluster. A failure is only recorded for the NetworkPolicyReady condition.
func (r *Reconciler) reconcilePolicy(ctx context.Context, o *observation) {
	p := &o.policy
	if o.state.Deleting || o.state.Spec.Paused {
		return
	}
	if p.toDelete != nil {
		if err := kube.DeleteObserved(ctx, r.Client, p.toDelete); err != nil && !kube.IsStale(err) {
			r.Events.Eventf(o.cluster, nil, corev1.EventTypeWarning, "ActionFailed", "DeleteObject", "cannot delete the NetworkPolicy, which the spec "+
				"no longer requests: %v", err)
		}
		return
	}
	if p.toApply == nil {
		return
	}
	switch err := r.applyAndTrack(ctx, o, policyKey(o), p.toApply, ""); {
	case err == nil:
		p.toApply = nil
	case !kube.IsStale(err): // after a conflict, the next reconcile retries
		p.reportProblem("cannot restrict access to peer port %d: %v", resources.PeerPort, err)
	}
}

// findNetworkPolicy returns the named NetworkPolicy, or nil if it does not exist. The cache holds only
// policies with the operator's label, so if the spec requests a policy, a cache miss falls back to the API
// server.
func (r *Reconciler) findPolicy(ctx context.Context, c *v1alpha1.MetaStoreCluster, name string) (*networkingv1.NetworkPolicy, error) {
	policies := r.optionalCache.Reader(ctx, &networkingv1.NetworkPolicy{}, r.Live)
	p, err := kube.Fetch(ctx, policies, c, name, &networkingv1.NetworkPolicy{})
	if p != nil || err != nil || c.Spec.NetworkPolicy == nil {
		return p, err
	}
	return kube.Fetch(ctx, r.Live, c, name, &networkingv1.NetworkPolicy{})
}

// networkPolicyReadyCondition returns the NetworkPolicyReady condition. ok is false if the spec requests no
// policy. True means only that the policy exists: the network plugin may not enforce it.
func (o *observation) policyReady() (c metav1.Condition, ok bool) {
	switch {
	case o.cluster.Spec.NetworkPolicy == nil:
		return c, false
	case o.policy.problem != "":
		return kube.False(reasonPolicyMissing, o.policy.problem), true
	case o.policy.toApply != nil:
		return kube.False("NetworkPolicyDiffers", "the NetworkPolicy is missing or out of date"), true
	}
	return kube.True("NetworkPolicyExists", fmt.Sprintf("a NetworkPolicy exists for port %d", resources.PeerPort)), true
}
