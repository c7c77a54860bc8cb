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

// networkPolicyState is the observed state of the NetworkPolicy that protects the members' peer port. The
// cluster works without the policy, so a problem with it does not block the rest of the reconcile.
type networkPolicyState struct {
	// policyToApply is the desired NetworkPolicy if the live one is missing or out of date, and otherwise nil.
	policyToApply *networkingv1.NetworkPolicy
	// policyToDelete is the live NetworkPolicy if the spec no longer requests one, and otherwise nil.
	policyToDelete *networkingv1.NetworkPolicy
	firstProblemRecorder
}

// diffNetworkPolicy determines whether the NetworkPolicy must be applied or deleted.
func (r *Reconciler) diffNetworkPolicy(ctx context.Context, o *observedCluster) {
	name := resources.PeerNetworkPolicyName(o.cluster.Name)
	live, err := r.findNetworkPolicy(ctx, o.cluster, name)
	switch {
	case apierrors.IsForbidden(err):
		o.networkPolicy.reportProblem(
			"the operator is not permitted to read NetworkPolicies, so it cannot restrict access to peer port %d; "+
				"upgrade the operator's RBAC role", resources.PeerPort)
		return
	case err != nil: // the error may be transient, and the next reconcile tries again
		o.networkPolicy.reportProblem("cannot read NetworkPolicy %s: %v", name, err)
		return
	case o.cluster.Spec.NetworkPolicy == nil:
		if live != nil && metav1.IsControlledBy(live, o.cluster) {
			o.networkPolicy.policyToDelete = live
		}
		return
	case live != nil && !isManagedByOperator(live, o.cluster):
		o.networkPolicy.reportProblem(
			"NetworkPolicy %s already exists and is not managed by the operator, which needs that name to restrict "+
				"access to peer port %d; recreate your policy under another name and delete this one", name, resources.PeerPort)
		return
	}
	desired := kube.WithContentHashAnnotation(r.newResourceBuilder(o).PeerNetworkPolicy())
	contested := len(o.applyConflictMessages)
	if r.needsApply(o, networkPolicyKey(o), desired, live) {
		o.networkPolicy.policyToApply = desired
	}
	if len(o.applyConflictMessages) > contested {
		o.networkPolicy.reportProblem("%s", o.applyConflictMessages[contested])
	}
}

func networkPolicyKey(o *observedCluster) string {
	return "NetworkPolicy/" + resources.PeerNetworkPolicyName(o.cluster.Name)
}

// reconcileNetworkPolicy applies or deletes the NetworkPolicy. It runs outside the planner, which would retry
// a failed step before doing anything else: a broken admission webhook for NetworkPolicies would then block
// the whole cluster. A failure is only reported in the NetworkPolicyReady condition.
func (r *Reconciler) reconcileNetworkPolicy(ctx context.Context, o *observedCluster) {
	p := &o.networkPolicy
	if o.plannerState.Deleting || o.plannerState.Spec.Paused {
		return
	}
	if p.policyToDelete != nil {
		if err := kube.DeleteIfUIDMatches(ctx, r.Client, p.policyToDelete); err != nil && !kube.IsStaleReadError(err) {
			r.EventRecorder.Eventf(o.cluster, nil, corev1.EventTypeWarning, v1alpha1.ReasonActionFailed,
				"DeleteObject", "cannot delete the NetworkPolicy, which the spec "+
					"no longer requests: %v", err)
		}
		return
	}
	if p.policyToApply == nil {
		return
	}
	switch err := r.serverSideApplyObject(ctx, o, networkPolicyKey(o), p.policyToApply, ""); {
	case err == nil:
		p.policyToApply = nil
	// An update conflict is not reported, because the next reconcile retries the apply.
	case !kube.IsStaleReadError(err):
		p.reportProblem("cannot restrict access to peer port %d: %v", resources.PeerPort, err)
	}
}

// findNetworkPolicy returns the named NetworkPolicy, or nil if it does not exist. The cache holds only
// policies with the operator's label, so if the spec requests a policy, a cache miss falls back to the API
// server.
func (r *Reconciler) findNetworkPolicy(
	ctx context.Context, c *v1alpha1.MetaStoreCluster, name string,
) (*networkingv1.NetworkPolicy, error) {
	policies := r.optionalCache.ReaderForKind(ctx, &networkingv1.NetworkPolicy{}, r.APIReader)
	p, err := kube.GetOrNil(ctx, policies, c, name, &networkingv1.NetworkPolicy{})
	if p != nil || err != nil || c.Spec.NetworkPolicy == nil {
		return p, err
	}
	return kube.GetOrNil(ctx, r.APIReader, c, name, &networkingv1.NetworkPolicy{})
}

// networkPolicyReadyCondition returns the NetworkPolicyReady condition. ok is false if the spec requests no
// policy. True means only that the policy exists: the network plugin may not enforce it.
func (o *observedCluster) networkPolicyReadyCondition() (c metav1.Condition, ok bool) {
	switch {
	case o.cluster.Spec.NetworkPolicy == nil:
		return c, false
	case o.networkPolicy.problemMessage != "":
		return kube.FalseCondition(v1alpha1.ReasonNetworkPolicyMissing, o.networkPolicy.problemMessage), true
	case o.networkPolicy.policyToApply != nil:
		return kube.FalseCondition(v1alpha1.ReasonNetworkPolicyDiffers, "the NetworkPolicy is missing or out of date"), true
	}
	return kube.TrueCondition(v1alpha1.ReasonNetworkPolicyExists,
		fmt.Sprintf("a NetworkPolicy exists for port %d", resources.PeerPort)), true
}
