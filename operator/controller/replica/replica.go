// Package replica applies spec.replicaOf and reports the state of replication. The controllers for
// MetaStoreClusters and MetaStoreKeyspaces call it in addition to their own step.
package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/client"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/replica"
	"metastore.io/metastore/operator/resources"
)

// lagStep is the resolution of status.replica.lagSeconds. It exceeds the lag that a current replica can report,
// so that an idle one causes no status updates.
const lagStep = 5 * time.Second

// Store is a cluster's default keyspace or a tenant's keyspace, during one reconcile. Set the exported fields,
// then call Observe and Apply if the members are available.
type Store struct {
	// Object has Spec as its spec.replicaOf and LastStatus as its status.replica.
	Object     client.Object
	Spec       *v1alpha1.ReplicaSpec
	LastStatus *v1alpha1.ReplicaStatus
	// Cluster hosts the keyspace.
	Cluster *v1alpha1.MetaStoreCluster
	// Keyspace is empty for the default keyspace.
	Keyspace string
	// NotAllowed, if set, explains why the object may not configure a source.
	NotAllowed string

	members   member.ReplicaAdmin
	endpoints []string
	// observed is nil unless the members have reported it. err is the last request's error.
	observed *member.Replica
	err      error
	// applied is the spec that Apply has left no work for. It is nil before that.
	applied *v1alpha1.ReplicaSpec
}

// Observe reads the state of replication from the members.
func (s *Store) Observe(ctx context.Context, members member.ReplicaAdmin, endpoints []string) {
	s.members = members
	s.endpoints = endpoints
	s.record(members.GetReplica(ctx, endpoints, s.Keyspace))
	if s.observed != nil && s.observed.BelongsToStandby {
		s.Spec = nil // only the cluster's owner may redirect or promote it
	}
}

func (s *Store) record(r member.Replica, err error) {
	if s.err = err; err != nil {
		return
	}
	// Report a new standby as loading until all of its keyspaces have caught up. A keyspace that the source creates
	// later must not make the standby unready.
	wasFollowing := s.LastStatus != nil && s.LastStatus.Phase == v1alpha1.ReplicaFollowing
	if r.Phase == v1alpha1.ReplicaFollowing && r.IsStandbyLoading && !wasFollowing {
		r.Phase = v1alpha1.ReplicaLoading
		r.Details = "copying the source's keyspaces"
	}
	s.observed = &r
}

// Apply sends the members at most one request to make them match the spec. secrets must not be a cache.
func (s *Store) Apply(ctx context.Context, secrets client.Reader, recorder events.EventRecorder) {
	if s.observed == nil {
		return
	}
	w := plan.State{Spec: s.Spec, Observed: *s.observed, NotAllowed: s.NotAllowed}
	if s.LastStatus != nil {
		w.LastPromote = s.LastStatus.Promote
	}
	if s.Spec != nil && s.NotAllowed == "" {
		var err error
		if w.Source, err = s.readSource(ctx, secrets); err != nil {
			w.SourceProblem = err.Error()
		}
	}
	d := plan.Next(w)
	switch d.Action {
	case plan.NoAction:
		if d.Problem != "" {
			s.err = member.RefusedError{Message: d.Problem}
		}
		s.applied = cmp.Or(s.Spec, &v1alpha1.ReplicaSpec{})
		return
	case plan.Start:
		s.record(s.members.StartReplica(ctx, s.endpoints, s.Keyspace, w.Source, d.DiscardDataAtRevision))
	case plan.Promote, plan.ForcePromote:
		s.record(s.members.PromoteReplica(ctx, s.endpoints, s.Keyspace, d.Action == plan.ForcePromote))
		s.applied = s.Spec // even a failed request may have taken effect
	case plan.Detach:
		s.record(s.members.DetachReplica(ctx, s.endpoints, s.Keyspace))
		s.applied = s.Spec
	case plan.Abort:
		s.record(s.members.AbortReplica(ctx, s.endpoints, s.Keyspace))
	}
	if s.err == nil {
		ctrl.LoggerFrom(ctx).Info("executed step", "step", string(d.Action), "message", s.observed.Details)
		recorder.Eventf(s.Object, nil, corev1.EventTypeNormal, string(d.Action), string(d.Action), "%s", s.observed.Details)
		// The recorder would merge several events with one reason, and keep only the first note.
		if warnings := strings.Join(s.observed.Warnings, "; "); warnings != "" {
			recorder.Eventf(s.Object, nil, corev1.EventTypeWarning, "SourceSettingsDiffer", string(d.Action), "%s", warnings)
		}
	}
}

func (s *Store) readSource(ctx context.Context, secrets client.Reader) (member.ReplicaSource, error) {
	read := func(field string, ref *v1alpha1.SecretRef, keys ...string) (map[string][]byte, error) {
		if ref == nil {
			return nil, nil
		}
		secret := &corev1.Secret{}
		if err := secrets.Get(ctx, client.ObjectKey{Namespace: s.Object.GetNamespace(), Name: ref.Name}, secret); err != nil {
			return nil, fmt.Errorf("spec.replicaOf.%s: %w", field, err)
		}
		for _, key := range keys {
			if len(secret.Data[key]) > 0 {
				return secret.Data, nil
			}
		}
		return nil, fmt.Errorf("spec.replicaOf.%s: Secret %s has none of the keys %q", field, ref.Name, keys)
	}
	tls, tlsErr := read("tlsSecretRef", s.Spec.TLSSecretRef, corev1.ServiceAccountRootCAKey, corev1.TLSCertKey)
	user, userErr := read("credentialsSecretRef", s.Spec.CredentialsSecretRef, corev1.BasicAuthPasswordKey)
	source := member.ReplicaSource{
		Endpoints: s.Spec.Endpoints, Keyspace: s.Spec.Keyspace, CA: tls[corev1.ServiceAccountRootCAKey],
		Cert: tls[corev1.TLSCertKey], Key: tls[corev1.TLSPrivateKeyKey],
	}
	if user != nil {
		source.Username = cmp.Or(string(user[corev1.BasicAuthUsernameKey]), "root")
		source.Password = string(user[corev1.BasicAuthPasswordKey])
	}
	source.Tag = plan.Tag(string(s.Object.GetUID()), source, s.Spec.DiscardDataAtRevision)
	return source, cmp.Or(tlsErr, userErr)
}

// IsReadOnly reports whether the operator must leave the store's users and history alone, because they belong to
// a source, or will be replaced with those of one.
func (s *Store) IsReadOnly() bool {
	r := s.observed
	if r == nil {
		if s.LastStatus == nil {
			return s.Spec != nil
		}
		return s.LastStatus.Phase != v1alpha1.ReplicaPromoted
	}
	isAboutToStart := r.Phase == v1alpha1.ReplicaNone && r.Revision <= 1 && s.Spec != nil && !s.WantsPromotion()
	return r.HasSource || r.Fenced || isAboutToStart
}

// WantsPromotion reports whether the spec requests a promotion, which must not wait for the object's other steps.
func (s *Store) WantsPromotion() bool { return s.Spec != nil && s.Spec.Promote != "" }

// IsChanging reports whether the replica is starting or being promoted, which no Kubernetes event announces
// the end of.
func (s *Store) IsChanging() bool {
	reason := s.Report().Reason
	return reason == v1alpha1.ReasonReplicaLoading || reason == v1alpha1.ReasonReplicaPromoting
}

// Status returns status.replica, which is nil for a store that has nothing to do with replication.
func (s *Store) Status() *v1alpha1.ReplicaStatus {
	r := s.observed
	if r == nil {
		return s.LastStatus
	}
	if r.Phase == v1alpha1.ReplicaNone && !r.Fenced && s.Spec == nil {
		return nil
	}
	status := &v1alpha1.ReplicaStatus{Phase: r.Phase, AllKeyspaces: r.AllKeyspaces}
	if r.HasSource {
		status.LagSeconds = new(int64(r.Lag.Truncate(lagStep).Seconds()))
	}
	if s.applied != nil {
		status.Promote = s.applied.Promote
	} else if s.LastStatus != nil {
		status.Promote = s.LastStatus.Promote
	}
	return status
}

// Report is the Replicating condition, and its effect on the object's other conditions.
type Report struct {
	// Condition has no status if it should be absent.
	metav1.Condition
	// BlocksReady is set if the store does not serve as its spec requests, and Stalled if that needs manual
	// intervention.
	BlocksReady, Stalled bool
}

// Report describes the state of replication.
func (s *Store) Report() Report {
	waiting := func(reason, message string) Report { return Report{kube.FalseCondition(reason, message), true, false} }
	stalled := func(reason, message string) Report { return Report{kube.FalseCondition(reason, message), true, true} }
	var refused member.RefusedError
	wantsPrimary := s.Spec == nil || s.WantsPromotion()
	switch r := s.observed; {
	case s.Spec == nil && s.Status() == nil:
		return Report{}
	case r == nil:
		return Report{Condition: kube.UnknownCondition(v1alpha1.ReasonReplicaStatusUnknown,
			fmt.Sprint("cannot read the state of replication: ", cmp.Or(s.err, errors.New("the store is not available")))),
			BlocksReady: s.IsReadOnly()}
	case errors.As(s.err, &refused):
		return stalled(v1alpha1.ReasonReplicaRejected, refused.Message)
	case s.err != nil:
		return waiting(v1alpha1.ReasonActionFailed, fmt.Sprint("cannot apply spec.replicaOf: ", s.err))
	case plan.DemotionProblem(s.Spec, *r) != "": // also while Apply is not called, as for a paused cluster
		return stalled(v1alpha1.ReasonReplicaRejected, plan.DemotionProblem(s.Spec, *r))
	case r.Diverged:
		return stalled(v1alpha1.ReasonReplicaDiverged, r.Error+"; "+s.divergenceAdvice(r))
	case r.PromotionError != "":
		return stalled(v1alpha1.ReasonReplicaPromotionRefused, r.PromotionError)
	case r.Error != "":
		return waiting(v1alpha1.ReasonReplicaFailing, fmt.Sprintf("the replica is at revision %d: %s", r.Revision, r.Error))
	case r.Phase == v1alpha1.ReplicaStarting || r.Phase == v1alpha1.ReplicaLoading:
		return waiting(v1alpha1.ReasonReplicaLoading, r.Details)
	case r.HasSource && r.PromotionRequested:
		return Report{Condition: kube.TrueCondition(v1alpha1.ReasonReplicaPromoting, r.Details), BlocksReady: true}
	case r.HasSource && s.WantsPromotion():
		return Report{
			Condition:   kube.TrueCondition(v1alpha1.ReasonReplicaFollowing, r.Details+"; the promotion has not been requested yet"),
			BlocksReady: true,
		}
	case r.HasSource:
		return Report{Condition: kube.TrueCondition(v1alpha1.ReasonReplicaFollowing, r.Details)}
	case r.Fenced:
		return stalled(v1alpha1.ReasonReplicaFenced, r.Details+"; to follow the new primary, set spec.replicaOf without promote")
	case r.Phase == v1alpha1.ReplicaPromoted && wantsPrimary:
		return Report{Condition: kube.FalseCondition(v1alpha1.ReasonReplicaPromoted, r.Details)}
	}
	return waiting(v1alpha1.ReasonReplicaLoading, "waiting to start the replica")
}

// divergenceAdvice names the two ways to end the divergence of r.
func (s *Store) divergenceAdvice(r *member.Replica) string {
	const keep, discard = "to keep the replica's data, set spec.replicaOf.promote to Force or Detach", "to discard it, "
	// The primary has a keyspace with the same name, and may have the same namespace and name in another context.
	deleteKeyspace := "run in this standby's kubeconfig context: " + resources.ExecCommand(s.Cluster, "keyspace") + " delete "
	switch {
	case r.BelongsToStandby:
		return keep + " in the MetaStoreCluster; " + discard + deleteKeyspace + s.Keyspace
	case r.DivergedKeyspace != "":
		return keep + "; " + discard + deleteKeyspace + r.DivergedKeyspace
	}
	return fmt.Sprintf("%s; %sset spec.replicaOf.discardDataAtRevision to %d, after removing it if it already has that value",
		keep, discard, r.Revision)
}

// SetCondition sets or removes the Replicating condition.
func (s *Store) SetCondition(conditions *[]metav1.Condition, now time.Time) {
	if c := s.Report().Condition; c.Status != "" {
		kube.SetCondition(conditions, s.Object, now, v1alpha1.ConditionReplicating, c)
	} else {
		meta.RemoveStatusCondition(conditions, v1alpha1.ConditionReplicating)
	}
}
