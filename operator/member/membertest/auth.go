package membertest

import (
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/operator/member"
)

// authState is the fake's authentication state.
type authState struct {
	enabled      bool
	rootPassword string
	// clientPasswords holds the passwords that the operator knows.
	clientPasswords []string
}

// SetClientPasswords sets the passwords that later calls authenticate with.
func (f *FakeCluster) SetClientPasswords(passwords []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.auth.clientPasswords = passwords
}

// SetAuth changes the authentication state as a client other than the operator would.
func (f *FakeCluster) SetAuth(enabled bool, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.auth.enabled = enabled
	f.auth.rootPassword = password
}

// Auth returns whether authentication is enabled, and the root password.
func (f *FakeCluster) Auth() (enabled bool, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.auth.enabled, f.auth.rootPassword
}

func (f *FakeCluster) isClientAuthenticated() bool {
	return !f.auth.enabled || slices.Contains(f.auth.clientPasswords, f.auth.rootPassword)
}

// enforceAuth fills in the authentication state of v. If the fake members reject the operator's credentials,
// it replaces all member responses in v with errors.
func (f *FakeCluster) enforceAuth(v member.ClusterView, endpoints []string) member.ClusterView {
	v.Auth = member.AuthState{IsKnown: v.MemberListErr == nil, Enabled: f.auth.enabled}
	if f.auth.enabled && f.isClientAuthenticated() {
		v.Auth.AcceptedRootPassword = f.auth.rootPassword
	}
	if f.isClientAuthenticated() {
		return v
	}
	refused := member.ClusterView{
		StatusByEndpoint: map[string]member.Status{}, ErrByEndpoint: map[string]error{}, Auth: v.Auth,
		MemberListErr: errors.New("user name is empty"),
	}
	for _, e := range endpoints {
		refused.ErrByEndpoint[e] = refused.MemberListErr
	}
	return refused
}

// EnableAuth implements member.Client.
func (f *FakeCluster) EnableAuth(_ context.Context, _ []string, password string) error {
	return f.changeAuth("enable auth", authState{enabled: true, rootPassword: password})
}

// DisableAuth implements member.Client.
func (f *FakeCluster) DisableAuth(context.Context, []string) error {
	return f.changeAuth("disable auth", authState{rootPassword: f.auth.rootPassword})
}

// ChangePassword implements member.Client.
func (f *FakeCluster) ChangePassword(_ context.Context, _ []string, password string) error {
	return f.changeAuth("change password", authState{enabled: true, rootPassword: password})
}

func (f *FakeCluster) changeAuth(call string, to authState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.commitChange(call); err != nil {
		return err
	}
	if !f.isClientAuthenticated() {
		return errors.New("permission denied")
	}
	f.recordChange("%s", call)
	to.clientPasswords = f.auth.clientPasswords
	f.auth = to
	return nil
}
