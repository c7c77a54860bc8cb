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
	// passwordKey has root's password, in the user's Secret and in the operator's own;
	// nextKey has the password that root is about to get.
	passwordKey = corev1.BasicAuthPasswordKey
	nextKey     = "next"
)

// authFacts holds the observed facts about root's password.
//
// The operator keeps a copy of the password that members know, because they still require it
// after the user's Secret has changed. Before members get the next password, it is written
// beside that copy. So the operator always has the password that they know, even if it is
// stopped in between.
type authFacts struct {
	complaints
	// wanted is the password in the user's Secret; empty when there is none.
	wanted string
	// kept is the operator's Secret; nil while there is none, or none is needed.
	kept *corev1.Secret
	// broken says that another Secret, not the operator's, has the name for its Secret.
	broken bool
}

func (a *authFacts) known() string { return textOf(a.kept, passwordKey) }
func (a *authFacts) next() string  { return textOf(a.kept, nextKey) }

// observeAuth reads the Secrets. A cluster that never had users needs no call.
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
		a.complain("Secret %s of %s has the username %q; it is to be root, or left out", s.Name, field, user)
	case textOf(s, passwordKey) == "":
		a.complain("Secret %s of %s has no password; add one under the key password", s.Name, field)
	default:
		a.wanted = textOf(s, passwordKey)
	}
	return nil
}

// credentials identify the operator to members.
func (o *observation) credentials() (member.Credentials, error) {
	config, err := o.tls.clientConfig(o.now)
	if err != nil {
		return member.Credentials{}, fmt.Errorf("read the certificates for members: %w", err)
	}
	out := member.Credentials{TLS: config, Cluster: fmt.Sprintf("%s/%s/%s", o.cluster.Namespace, o.cluster.Name, o.cluster.UID)}
	for _, password := range []string{o.auth.wanted, o.auth.next(), o.auth.known()} {
		if password != "" && !slices.Contains(out.Root, password) {
			out.Root = append(out.Root, password)
		}
	}
	return out, nil
}

// keepPassword notes the operator's Secret if it has to change, after the members have
// shown which password they accept.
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

// planAuth reduces all this to what the planner judges by.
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

// refusal explains why members refuse the operator, and how to solve this.
func (o *observation) refusal() string {
	if o.cluster.Spec.Auth == nil {
		return "members check users, and the operator has no password of root; name a Secret with it in spec.auth.rootCredentialsSecretRef"
	}
	name := o.cluster.Spec.Auth.RootCredentialsSecretRef.Name
	if o.auth.wanted == "" {
		return fmt.Sprintf("members accept no password that the operator knows: %s", strings.TrimSuffix(o.auth.trouble, "."))
	}
	return fmt.Sprintf("members do not accept the password of Secret %s for root; write the one that root has into it, it can be changed from there when the operator is in", name)
}

// authStatus is the part of the status about users; nil where nobody asks for them.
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

// authReady is the condition AuthReady; ok is false where nobody asks for users.
func (o *observation) authReady() (c metav1.Condition, ok bool) {
	a := o.world.Auth
	switch {
	case o.authStatus() == nil:
		return metav1.Condition{}, false
	case a.Trouble != "":
		return kube.False(a.Reason, a.Trouble), true
	case !a.Known:
		return kube.Unknown(plan.ReasonUnreachable, "no quorum of the members says whether users are checked"), true
	case a.Wanted != a.Enabled:
		return kube.False("AuthDiffers", fmt.Sprintf("members check users: %t", a.Enabled)), true
	case a.Wanted && !a.Current:
		return kube.False("PasswordDiffers", "root does not have the password of the Secret yet"), true
	case !a.Wanted:
		return kube.False("AuthDiffers", "what was kept of users is being cleared away"), true
	}
	return kube.True("UsersChecked", "members check users, and root has the password of the Secret"), true
}
