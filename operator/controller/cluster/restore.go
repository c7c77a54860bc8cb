package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/meta"
	"sigs.k8s.io/yaml"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/plan/restore"
	"metastore.io/metastore/operator/resources"
)

// Seed is the ordinal of the member that a restore fills. The cluster and the restore take
// turns to note their progress at its claim.
const Seed = 0

// RestoreMark reads the mark of a restore from the seed's claim; nil when there is none.
func RestoreMark(claim *corev1.PersistentVolumeClaim) *restore.Mark {
	text, ok := "", false
	if claim != nil {
		text, ok = claim.Annotations[plan.AnnotationRestore]
	}
	m := &restore.Mark{}
	if !ok || json.Unmarshal([]byte(text), m) != nil || m.UID == "" {
		return nil // the operator did not write it
	}
	return m
}

// RestoreMarkPatch is the patch that writes a mark to the seed's claim. It fails when the
// claim has changed since it was observed, since two controllers write the mark.
func RestoreMarkPatch(claim *corev1.PersistentVolumeClaim, m restore.Mark) (map[string]any, error) {
	text, err := json.Marshal(m)
	if err != nil {
		return nil, fmt.Errorf("mark claim %s: %w", claim.Name, err)
	}
	patch := kube.AnnotationPatch(plan.AnnotationRestore, string(text))
	patch["metadata"].(map[string]any)["resourceVersion"] = claim.ResourceVersion
	return patch, nil
}

// restoreFacts observes a restore for the planner, and the cluster token, which a restore
// changes.
func (r *Reconciler) restoreFacts(ctx context.Context, o *observation) error {
	w := &o.world
	w.Revision = o.view.Revision()
	if b := o.cluster.Spec.Bootstrap; b != nil {
		w.Spec.BootstrapRestore = b.Restore
	}
	if m := RestoreMark(o.claims[Seed]); m != nil {
		w.Restore = &plan.Restore{Name: m.Restore, Phase: m.Phase, RevisionBefore: m.RevisionBefore}
		at, err := kube.Fetch(ctx, o.reader, o.cluster, m.Restore, &v1alpha1.MetaStoreRestore{})
		if err != nil {
			return err
		}
		w.Restore.Orphaned = at == nil || string(at.UID) != m.UID
	}
	w.DropForeignAnswers()
	w.Bootstrapped = o.bootstrapped()
	token := o.token()
	w.Restored = restoredBy(nil, token)
	if w.Spec.BootstrapRestore != "" && w.Restore == nil {
		if err := r.bootstrapFacts(ctx, o, token); err != nil {
			return err
		}
	}
	requests := o.requests()
	for ordinal, v := range w.Volumes {
		v.LacksRequests = lacksRequests(o.claims[ordinal], requests)
		v.OtherToken = token != "" && o.claims[ordinal].Annotations[resources.AnnotationToken] != token
		w.Volumes[ordinal] = v
	}
	return nil
}

// bootstrapFacts are about the restore that the cluster begins with, or has begun with.
func (r *Reconciler) bootstrapFacts(ctx context.Context, o *observation, token string) error {
	w := &o.world
	at, err := kube.Fetch(ctx, o.reader, o.cluster, w.Spec.BootstrapRestore, &v1alpha1.MetaStoreRestore{})
	if err != nil {
		return err
	}
	if at != nil && restoredBy(at, token) {
		o.filledBy = RestoreRequest(at)
	}
	if o.cluster.Status.ClusterID != "" {
		return nil
	}
	if at != nil && meta.IsStatusConditionTrue(at.Status.Conditions, v1alpha1.ConditionFailed) {
		w.RestoreFailed = meta.FindStatusCondition(at.Status.Conditions, v1alpha1.ConditionFailed).Message
	}
	filled := restoredBy(at, token) || at != nil && slices.Contains(o.requests(), RestoreRequest(at))
	w.HasOldData = w.Bootstrapped && !filled
	return nil
}

// RestoredToken is the cluster token of the data that a restore gives a cluster. Neither
// earlier data nor another restore's data have it.
func RestoredToken(c *v1alpha1.MetaStoreCluster, r *v1alpha1.MetaStoreRestore) string {
	return string(c.UID) + "-" + string(r.UID)
}

// restoredBy says that the data with a token come from restore r. If r is gone, any restore
// counts. The token's length shows that: RestoredToken has two UIDs, and the token of a
// cluster that began empty has one.
func restoredBy(r *v1alpha1.MetaStoreRestore, token string) bool {
	if r == nil {
		return len(token) > len("00000000-0000-0000-0000-000000000000")
	}
	return strings.HasSuffix(token, "-"+string(r.UID))
}

// holdsRestored says that the seed's volume holds the restored data.
func holdsRestored(m *restore.Mark) bool {
	return m != nil && (m.Phase == plan.RestoreStarting || m.Phase == plan.RestoreServing)
}

// token returns the cluster token of the members' data. It looks for a token in this order:
// the restored data, once they exist; the lowest ordinal whose member has served; the first
// member's original volume; the settings. The result is empty if the volumes come from a
// version that did not record tokens, and their cluster object is gone. Members then do not
// compare tokens.
func (o *observation) token() string {
	first := o.claims[Seed]
	if m := RestoreMark(first); holdsRestored(m) {
		return m.Token
	}
	for _, ordinal := range ordinals(o.claims) {
		c := o.claims[ordinal]
		if t := c.Annotations[resources.AnnotationToken]; t != "" && c.Annotations[annotationMember] != "" && c.DeletionTimestamp == nil {
			return t
		}
	}
	if t := o.firstToken(); t != "" {
		return t
	}
	switch {
	case first != nil && first.DeletionTimestamp == nil && first.CreationTimestamp.Before(&o.cluster.CreationTimestamp):
		return "" // made for an earlier cluster of this name
	case o.settings != nil:
		return SettingsToken(o.settings)
	case o.world.Bootstrapped:
		return ""
	}
	return string(o.cluster.UID)
}

// firstToken returns the token with which the first member's volume was made, or will be made.
func (o *observation) firstToken() string {
	if c := o.claims[Seed]; c != nil && c.DeletionTimestamp == nil {
		return c.Annotations[resources.AnnotationToken]
	}
	if o.set != nil {
		for _, t := range o.set.Spec.VolumeClaimTemplates {
			if t.Name == resources.DataVolume {
				return t.Annotations[resources.AnnotationToken]
			}
		}
	}
	return ""
}

// SettingsToken reads the cluster token from the ConfigMap with the members' settings.
func SettingsToken(settings *corev1.ConfigMap) string {
	for _, text := range settings.Data {
		var file struct {
			Token string `json:"initial-cluster-token"`
		}
		if yaml.Unmarshal([]byte(text), &file) == nil {
			return file.Token // all have the same
		}
	}
	return ""
}

// answerMark reports the progress of the cluster to a restore.
func (r *Reconciler) answerMark(ctx context.Context, o *observation, s plan.Step) error {
	claim := o.claims[Seed]
	m := RestoreMark(claim)
	if m == nil {
		return kube.ErrOutdated
	}
	m.PhaseAt = o.now
	m.Phase = plan.RestoreStopped
	if s.Action == plan.MarkServing {
		m.Phase = plan.RestoreServing
	}
	patch, err := RestoreMarkPatch(claim, *m)
	if err != nil {
		return err
	}
	if s.Member != 0 {
		// Once the mark is gone, this claim has to tell the token of the restored data. The other
		// claims may still have the old one, and a claim without a member does not count.
		maps.Copy(patch["metadata"].(map[string]any)["annotations"].(map[string]any), identity(o, s, claim))
	}
	return r.patchClaim(ctx, claim, patch)
}
