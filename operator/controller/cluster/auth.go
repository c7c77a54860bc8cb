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
	passwordKey = corev1.BasicAuthPasswordKey
	nextKey     = "next"
)

// authState is the observed state of the root password.
//
// The operator keeps a copy of the password that the members currently accept, because it is still needed
// after the user's Secret changes. A new password is stored next to that copy before it is set on the
// members. The operator therefore always has a valid password, even if it restarts during a rotation.
type authFacts struct {
	complaints
	// desired is the password in the user's Secret, or empty if there is none.
	wanted string
	// operatorSecret holds the operator's copy. It is nil if the Secret does not exist or is not needed.
	kept *corev1.Secret
	// nameConflict is true if a Secret that the operator does not own has the name of operatorSecret.
	broken bool
}

func (a *authFacts) known() string { return textOf(a.kept, passwordKey) }
func (a *authFacts) next() string  { return textOf(a.kept, nextKey) }

// observeAuth reads the password Secrets. It makes no API calls for a cluster that never had authentication.
func (r *Reconciler) observeAuth(ctx context.Context, o *observation) error {
	c, a := o.cluster, &o.auth
	if c.Spec.Auth == nil && c.Status.Auth == nil {
		return nil
	}
	var used string
	var err error
	if a.kept, used, err = r.ownSecret(ctx, o, resources.CredentialsName(c.Name), &a.complaints); err != nil {
		return err
	}
	a.broken = used == ""
	if c.Spec.Auth == nil {
		return nil
	}
	const field = "spec.auth.rootCredentialsSecretRef"
	s, err := r.userSecret(ctx, o, &c.Spec.Auth.RootCredentialsSecretRef, field, &a.complaints)
	if s == nil || err != nil {
		return err
	}
	switch user := textOf(s, corev1.BasicAuthUsernameKey); {
	case user != "" && user != "root":
		a.complain("Secret %s in %s has the username %q; the username must be root or omitted", s.Name, field, user)
	case textOf(s, passwordKey) == "":
		a.complain("Secret %s in %s has no password; add one under the key password", s.Name, field)
	default:
		a.wanted = textOf(s, passwordKey)
	}
	return nil
}

// credentials returns the TLS configuration and passwords with which the operator authenticates to the
// members.
func (o *observation) credentials() (member.Credentials, error) {
	config, err := o.tls.clientConfig(o.now)
	if err != nil {
		return member.Credentials{}, fmt.Errorf("load the certificates for connecting to members: %w", err)
	}
	out := member.Credentials{TLS: config, Cluster: fmt.Sprintf("%s/%s/%s", o.cluster.Namespace, o.cluster.Name, o.cluster.UID)}
	for _, password := range []string{o.auth.wanted, o.auth.next(), o.auth.known()} {
		if password != "" && !slices.Contains(out.Root, password) {
			out.Root = append(out.Root, password)
		}
	}
	return out, nil
}

// syncStoredPassword queues an update of the operator's Secret if one is needed. It must be called after the
// members have revealed which password they accept.
func (r *Reconciler) keepPassword(o *observation) {
	a, members := &o.auth, o.view.Auth
	if a.broken {
		return
	}
	known, next := a.known(), a.next()
	switch wanted := a.wanted; {
	case o.cluster.Spec.Auth == nil:
		if members.Known && !members.Enabled {
			known, next = "", ""
		}
	case wanted == "":
	case members.Password == wanted, members.Known && !members.Enabled, known == "":
		known, next = wanted, ""
	case members.Password != "":
		known, next = members.Password, wanted
	}
	if known == a.known() && next == a.next() {
		return
	}
	data := map[string][]byte{}
	for key, text := range map[string]string{passwordKey: known, nextKey: next} {
		if text != "" {
			data[key] = []byte(text)
		}
	}
	o.wantSecret(r.builder(o).Secret(resources.CredentialsName(o.cluster.Name), corev1.SecretTypeOpaque, data, versionOf(a.kept)))
}

// planAuth converts the observed authentication state to the planner's input.
func (o *observation) planAuth() plan.Auth {
	a, members := &o.auth, o.view.Auth
	out := plan.Auth{
		Wanted: o.cluster.Spec.Auth != nil, Ready: a.wanted != "" && !a.broken, EnabledByOperator: a.known() != "",
		Known: members.Known, Enabled: members.Enabled,
		Accepted: members.Password != "", Current: members.Password != "" && members.Password == a.wanted,
		Reason: plan.ReasonCredentials, Trouble: a.trouble,
	}
	if members.Enabled && !out.Accepted {
		out.Reason, out.Trouble = plan.ReasonRefused, o.refusal()
	}
	return out
}

// authFailureMessage explains why the members reject the operator's credentials and how to fix that.
func (o *observation) refusal() string {
	if o.cluster.Spec.Auth == nil {
		return "authentication is enabled, but the operator has no root password; set spec.auth.rootCredentialsSecretRef to a Secret that contains it"
	}
	name := o.cluster.Spec.Auth.RootCredentialsSecretRef.Name
	if o.auth.wanted == "" {
		return fmt.Sprintf("the members reject every password that the operator knows: %s", strings.TrimSuffix(o.auth.trouble, "."))
	}
	return fmt.Sprintf("the members reject the root password in Secret %s; set the Secret to the current root password, which "+
		"you can change there once the operator has logged in", name)
}

// authStatus returns status.auth, or nil if authentication is neither enabled nor requested.
func (o *observation) authStatus() *v1alpha1.AuthStatus {
	members, old := o.view.Auth, o.cluster.Status.Auth
	switch {
	case members.Known:
		if o.cluster.Spec.Auth == nil && !members.Enabled && o.auth.known() == "" {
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

// authReady returns the AuthReady condition. ok is false if authentication is neither enabled nor requested.
func (o *observation) authReady() (c metav1.Condition, ok bool) {
	a := o.world.Auth
	switch {
	case o.authStatus() == nil:
		return metav1.Condition{}, false
	case a.Trouble != "":
		return kube.False(a.Reason, a.Trouble), true
	case !a.Known:
		return kube.Unknown(plan.ReasonUnreachable, "cannot determine whether authentication is enabled without quorum"), true
	case a.Wanted != a.Enabled:
		return kube.False("AuthDiffers", fmt.Sprintf("authentication does not match the spec yet (enabled: %t)", a.Enabled)), true
	case a.Wanted && !a.Current:
		return kube.False("PasswordDiffers", "the root password does not match the Secret yet"), true
	case !a.Wanted:
		return kube.False("AuthDiffers", "authentication is disabled; removing the stored root password"), true
	}
	return kube.True("UsersChecked", "authentication is enabled and the root password matches the Secret"), true
}
