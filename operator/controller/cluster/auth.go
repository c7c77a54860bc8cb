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
	// passwordKey is the key of the root password in both the user's Secret and the operator's Secret.
	// nextPasswordKey is the key of the password that root is about to get.
	passwordKey     = corev1.BasicAuthPasswordKey
	nextPasswordKey = "next"
)

// authState is the observed state of the root password.
//
// The operator keeps a copy of the password that the members currently accept, because it is still needed
// after the user's Secret changes. A new password is stored next to that copy before it is set on the
// members. The operator therefore always has a valid password, even if it restarts during a rotation.
type authState struct {
	firstProblem
	// desiredPassword is the password in the user's Secret, or empty if there is none.
	desired string
	// operatorSecret holds the operator's copy. It is nil if the Secret does not exist or is not needed.
	operatorSecret *corev1.Secret
	// secretNameConflict is true if a Secret that the operator does not own has the name of operatorSecret.
	nameConflict bool
}

func (a *authState) storedPassword() string { return secretValue(a.operatorSecret, passwordKey) }
func (a *authState) nextPassword() string   { return secretValue(a.operatorSecret, nextPasswordKey) }

// observeAuth reads the password Secrets. It makes no API calls for a cluster that never had authentication.
func (r *Reconciler) observeAuth(ctx context.Context, o *observation) error {
	c, a := o.cluster, &o.auth
	if c.Spec.Auth == nil && c.Status.Auth == nil {
		return nil
	}
	var actualName string
	var err error
	if a.operatorSecret, actualName, err = r.managedSecret(ctx, o, resources.CredentialsName(c.Name), &a.firstProblem); err != nil {
		return err
	}
	a.nameConflict = actualName == ""
	if c.Spec.Auth == nil {
		return nil
	}
	const field = "spec.auth.rootCredentialsSecretRef"
	s, err := r.userSecret(ctx, o, &c.Spec.Auth.RootCredentialsSecretRef, field, &a.firstProblem)
	if s == nil || err != nil {
		return err
	}
	switch user := secretValue(s, corev1.BasicAuthUsernameKey); {
	case user != "" && user != "root":
		a.reportProblem("Secret %s in %s has the username %q; the username must be root or omitted", s.Name, field, user)
	case secretValue(s, passwordKey) == "":
		a.reportProblem("Secret %s in %s has no password; add one under the key password", s.Name, field)
	default:
		a.desired = secretValue(s, passwordKey)
	}
	return nil
}

// memberCredentials returns the TLS configuration and passwords with which the operator authenticates to the
// members.
func (o *observation) credentials() (member.Credentials, error) {
	config, err := o.tls.clientConfig(o.now)
	if err != nil {
		return member.Credentials{}, fmt.Errorf("load the certificates for connecting to members: %w", err)
	}
	out := member.Credentials{TLS: config, Cluster: fmt.Sprintf("%s/%s/%s", o.cluster.Namespace, o.cluster.Name, o.cluster.UID)}
	for _, password := range []string{o.auth.desired, o.auth.nextPassword(), o.auth.storedPassword()} {
		if password != "" && !slices.Contains(out.RootPasswords, password) {
			out.RootPasswords = append(out.RootPasswords, password)
		}
	}
	return out, nil
}

// syncStoredPassword queues an update of the operator's Secret if one is needed. It must be called after the
// members have revealed which password they accept.
func (r *Reconciler) syncStoredPassword(o *observation) {
	a, members := &o.auth, o.view.Auth
	if a.nameConflict {
		return
	}
	stored, next := a.storedPassword(), a.nextPassword()
	switch desired := a.desired; {
	case o.cluster.Spec.Auth == nil:
		if members.Known && !members.Enabled {
			stored, next = "", ""
		}
	case desired == "":
	case members.Password == desired, members.Known && !members.Enabled, stored == "":
		stored, next = desired, ""
	case members.Password != "":
		stored, next = members.Password, desired
	}
	if stored == a.storedPassword() && next == a.nextPassword() {
		return
	}
	data := map[string][]byte{}
	for key, text := range map[string]string{passwordKey: stored, nextPasswordKey: next} {
		if text != "" {
			data[key] = []byte(text)
		}
	}
	o.queueSecret(r.builder(o).Secret(resources.CredentialsName(o.cluster.Name), corev1.SecretTypeOpaque, data, secretVersion(a.operatorSecret)))
}

// toPlannerAuth converts the observed authentication state to the planner's input.
func (o *observation) planAuth() plan.Auth {
	a, members := &o.auth, o.view.Auth
	out := plan.Auth{
		Desired: o.cluster.Spec.Auth != nil, PasswordAvailable: a.desired != "" && !a.nameConflict, EnabledByOperator: a.storedPassword() != "",
		Known: members.Known, Enabled: members.Enabled,
		PasswordAccepted: members.Password != "", PasswordCurrent: members.Password != "" && members.Password == a.desired,
		Reason: plan.ReasonCredentialsMissing, Problem: a.problem,
	}
	if members.Enabled && !out.PasswordAccepted {
		out.Reason, out.Problem = plan.ReasonCredentialsRefused, o.authFailureMessage()
	}
	return out
}

// authFailureMessage explains why the members reject the operator's credentials and how to fix that.
func (o *observation) authFailureMessage() string {
	if o.cluster.Spec.Auth == nil {
		return "authentication is enabled, but the operator has no root password; set spec.auth.rootCredentialsSecretRef to a Secret that contains it"
	}
	name := o.cluster.Spec.Auth.RootCredentialsSecretRef.Name
	if o.auth.desired == "" {
		return fmt.Sprintf("the members reject every password that the operator knows: %s", strings.TrimSuffix(o.auth.problem, "."))
	}
	return fmt.Sprintf("the members reject the root password in Secret %s; set the Secret to the current root password, which "+
		"you can change there once the operator has logged in", name)
}

// authStatus returns status.auth, or nil if authentication is neither enabled nor requested.
func (o *observation) authStatus() *v1alpha1.AuthStatus {
	members, old := o.view.Auth, o.cluster.Status.Auth
	switch {
	case members.Known:
		if o.cluster.Spec.Auth == nil && !members.Enabled && o.auth.storedPassword() == "" {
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
func (o *observation) authReady() (c metav1.Condition, ok bool) {
	a := o.state.Auth
	switch {
	case o.authStatus() == nil:
		return metav1.Condition{}, false
	case a.Problem != "":
		return kube.False(a.Reason, a.Problem), true
	case !a.Known:
		return kube.Unknown(plan.ReasonMembersUnreachable, "cannot determine whether authentication is enabled without quorum"), true
	case a.Desired != a.Enabled:
		return kube.False("AuthDiffers", fmt.Sprintf("authentication does not match the spec yet (enabled: %t)", a.Enabled)), true
	case a.Desired && !a.PasswordCurrent:
		return kube.False("PasswordDiffers", "the root password does not match the Secret yet"), true
	case !a.Desired:
		return kube.False("AuthDiffers", "authentication is disabled; removing the stored root password"), true
	}
	return kube.True("UsersChecked", "authentication is enabled and the root password matches the Secret"), true
}
