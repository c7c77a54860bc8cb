package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"metastore.io/metastore/api/v1alpha1"
	"metastore.io/metastore/operator/controller/kube"
	"metastore.io/metastore/operator/member"
	plan "metastore.io/metastore/operator/plan/cluster"
	"metastore.io/metastore/operator/resources"
)

const (
	// passwordDataKey is the data key of the root password, both in the user's Secret and in the operator's copy.
	passwordDataKey = corev1.BasicAuthPasswordKey
	// pendingPasswordDataKey is the data key, in the operator's copy, of the new root password during a rotation.
	pendingPasswordDataKey = "next"
)

// authState is the observed state of the root password.
//
// The operator keeps a copy of the password that the members currently accept, because it is still needed
// after the user's Secret changes. A new password is stored next to that copy before it is set on the
// members. The operator therefore always has a valid password, even if it restarts during a rotation.
type authState struct {
	firstProblemRecorder
	// desiredPassword is the root password in the user-provided Secret, or empty if there is none.
	desiredPassword string
	// rootPasswordSecret is the Secret in which the operator keeps its copy of the root password. It is nil if
	// the Secret does not exist or is not needed.
	rootPasswordSecret *corev1.Secret
	// secretNameConflict is true if the operator cannot store its copy of the root password, because a Secret
	// that it does not manage already has the required name.
	secretNameConflict bool
}

func (a *authState) storedRootPassword() string {
	return secretValue(a.rootPasswordSecret, passwordDataKey)
}
func (a *authState) pendingRootPassword() string {
	return secretValue(a.rootPasswordSecret, pendingPasswordDataKey)
}

// observeAuth reads the Secrets that hold the root password. It makes no API calls for a cluster that has
// never had authentication enabled.
func (r *Reconciler) observeAuth(ctx context.Context, o *observedCluster) error {
	c := o.cluster
	a := &o.auth
	if c.Spec.Auth == nil && c.Status.Auth == nil {
		return nil
	}
	var actualName string
	var err error
	if a.rootPasswordSecret, actualName, err = r.getManagedSecret(ctx, o, resources.RootPasswordSecretName(c.Name),
		&a.firstProblemRecorder); err != nil {
		return err
	}
	a.secretNameConflict = actualName == ""
	if c.Spec.Auth == nil {
		return nil
	}
	const field = "spec.auth.rootCredentialsSecretRef"
	s, err := r.getUserProvidedSecret(ctx, o, &c.Spec.Auth.RootCredentialsSecretRef, field, &a.firstProblemRecorder)
	if s == nil || err != nil {
		return err
	}
	switch user := secretValue(s, corev1.BasicAuthUsernameKey); {
	case user != "" && user != "root":
		a.reportProblem("Secret %s in %s has the username %q; the username must be root or omitted", s.Name, field, user)
	case secretValue(s, passwordDataKey) == "":
		a.reportProblem("Secret %s in %s has no password; add one under the key password", s.Name, field)
	default:
		a.desiredPassword = secretValue(s, passwordDataKey)
	}
	return nil
}

// memberCredentials returns the TLS configuration and passwords with which the operator authenticates to the
// members.
func (o *observedCluster) memberCredentials() (member.Credentials, error) {
	config, err := o.tls.clientTLSConfig(o.now)
	if err != nil {
		return member.Credentials{}, fmt.Errorf("load the certificates for connecting to members: %w", err)
	}
	out := member.Credentials{TLS: config, TokenCacheKey: fmt.Sprintf("%s/%s/%s", o.cluster.Namespace, o.cluster.Name, o.cluster.UID)}
	for _, password := range []string{o.auth.desiredPassword, o.auth.pendingRootPassword(), o.auth.storedRootPassword()} {
		if password != "" && !slices.Contains(out.RootPasswords, password) {
			out.RootPasswords = append(out.RootPasswords, password)
		}
	}
	return out, nil
}

// syncRootPasswordSecret queues an update of the Secret with the operator's copy of the root password, if that
// copy is out of date. It must be called after the members have been queried, because it depends on which
// password they accept.
func (r *Reconciler) syncRootPasswordSecret(o *observedCluster) {
	a := &o.auth
	members := o.memberResponses.Auth
	if a.secretNameConflict {
		return
	}
	stored := a.storedRootPassword()
	next := a.pendingRootPassword()
	switch desired := a.desiredPassword; {
	case o.cluster.Spec.Auth == nil:
		if members.IsKnown && !members.Enabled {
			stored = ""
			next = ""
		}
	case desired == "":
	case members.AcceptedRootPassword == desired, members.IsKnown && !members.Enabled, stored == "":
		stored = desired
		next = ""
	case members.AcceptedRootPassword != "":
		stored = members.AcceptedRootPassword
		next = desired
	}
	if stored == a.storedRootPassword() && next == a.pendingRootPassword() {
		return
	}
	data := map[string][]byte{}
	for key, text := range map[string]string{passwordDataKey: stored, pendingPasswordDataKey: next} {
		if text != "" {
			data[key] = []byte(text)
		}
	}
	o.queueSecretForApply(r.newResourceBuilder(o).Secret(resources.RootPasswordSecretName(o.cluster.Name),
		corev1.SecretTypeOpaque, data, secretResourceVersion(a.rootPasswordSecret)))
}

// toPlannerAuth converts the observed authentication state to the planner's input.
func (o *observedCluster) toPlannerAuth() plan.AuthState {
	a := &o.auth
	members := o.memberResponses.Auth
	out := plan.AuthState{
		EnabledInSpec: o.cluster.Spec.Auth != nil, PasswordAvailable: a.desiredPassword != "" && !a.secretNameConflict,
		EnabledByOperator: a.storedRootPassword() != "",
		StatusKnown:       members.IsKnown, Enabled: members.Enabled,
		PasswordAccepted: members.AcceptedRootPassword != "",
		PasswordUpToDate: members.AcceptedRootPassword != "" && members.AcceptedRootPassword == a.desiredPassword,
		ProblemReason:    v1alpha1.ReasonCredentialsMissing, ProblemMessage: a.problemMessage,
	}
	if members.Enabled && !out.PasswordAccepted {
		out.ProblemReason = v1alpha1.ReasonCredentialsRefused
		out.ProblemMessage = o.authFailureMessage()
	}
	return out
}

// authFailureMessage explains why the members reject the operator's credentials and how to fix that.
func (o *observedCluster) authFailureMessage() string {
	if o.cluster.Spec.Auth == nil {
		return "authentication is enabled, but the operator has no root password; " +
			"set spec.auth.rootCredentialsSecretRef to a Secret that contains it"
	}
	name := o.cluster.Spec.Auth.RootCredentialsSecretRef.Name
	if o.auth.desiredPassword == "" {
		return fmt.Sprintf("the members reject every password that the operator knows: %s", strings.TrimSuffix(o.auth.problemMessage, "."))
	}
	return fmt.Sprintf("the members reject the root password in Secret %s; set the Secret to the current root password, which "+
		"you can change there once the operator has logged in", name)
}

// authStatus returns status.auth, or nil if authentication is neither enabled nor requested.
func (o *observedCluster) authStatus() *v1alpha1.AuthStatus {
	members := o.memberResponses.Auth
	old := o.cluster.Status.Auth
	switch {
	case members.IsKnown:
		if o.cluster.Spec.Auth == nil && !members.Enabled && o.auth.storedRootPassword() == "" {
			return nil
		}
		return &v1alpha1.AuthStatus{Enabled: members.Enabled}
	case old != nil:
		return old.DeepCopy()
	case o.cluster.Spec.Auth != nil:
		return &v1alpha1.AuthStatus{}
	}
	return nil
}

// authReadyCondition returns the AuthReady condition. ok is false if authentication is neither enabled nor
// requested.
func (o *observedCluster) authReadyCondition() (c metav1.Condition, ok bool) {
	a := o.plannerState.Auth
	switch {
	case o.authStatus() == nil:
		return metav1.Condition{}, false
	case a.ProblemMessage != "":
		return kube.FalseCondition(a.ProblemReason, a.ProblemMessage), true
	case !a.StatusKnown:
		return kube.UnknownCondition(v1alpha1.ReasonMembersUnreachable,
			"cannot determine whether authentication is enabled without quorum"), true
	case a.EnabledInSpec != a.Enabled:
		return kube.FalseCondition(v1alpha1.ReasonAuthDiffers,
			fmt.Sprintf("authentication does not match the spec yet (enabled: %t)", a.Enabled)), true
	case a.EnabledInSpec && !a.PasswordUpToDate:
		return kube.FalseCondition(v1alpha1.ReasonPasswordDiffers, "the root password does not match the Secret yet"), true
	case !a.EnabledInSpec:
		return kube.FalseCondition(v1alpha1.ReasonAuthDiffers, "authentication is disabled; removing the stored root password"), true
	}
	return kube.TrueCondition(v1alpha1.ReasonAuthEnabled, "authentication is enabled and the root password matches the Secret"), true
}
