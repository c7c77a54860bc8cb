package membertest

import (
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/operator/member"
)

// authState is the fake's authentication state.
type authState struct {
	enabled  bool
	password string
	// offered holds the passwords that the operator knows.
	offered []string
}

// SignIn sets the passwords that later calls authenticate with.
func (f *Fake) SignIn(passwords []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.auth.offered = passwords
}

// SetAuth changes the authentication state as a client other than the operator would.
func (f *Fake) SetAuth(enabled bool, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.auth.enabled, f.auth.password = enabled, password
}

// Auth returns whether authentication is enabled, and the root password.
func (f *Fake) Auth() (enabled bool, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.auth.enabled, f.auth.password
}

func (f *Fake) signedIn() bool {
	return !f.auth.enabled || slices.Contains(f.auth.offered, f.auth.password)
}

// enforceAuth removes the responses from a view if the members reject the operator's credentials.
func (f *Fake) enforceAuth(v member.View, endpoints []string) member.View {
	v.Auth = member.Auth{Known: v.ListErr == nil, Enabled: f.auth.enabled}
	if f.auth.enabled && f.signedIn() {
		v.Auth.Password = f.auth.password
	}
	if f.signedIn() {
		return v
	}
	refused := member.View{Status: map[string]member.Status{}, Errs: map[string]error{}, Auth: v.Auth, ListErr: errors.New("user name is empty")}
	for _, e := range endpoints {
		refused.Errs[e] = refused.ListErr
	}
	return refused
}

// EnableAuth implements member.Client.
func (f *Fake) EnableAuth(_ context.Context, _ []string, password string) error {
	return f.changeAuth("enable auth", authState{enabled: true, password: password})
}

// DisableAuth implements member.Client.
func (f *Fake) DisableAuth(context.Context, []string) error {
	return f.changeAuth("disable auth", authState{password: f.auth.password})
}

// ChangePassword implements member.Client.
func (f *Fake) ChangePassword(_ context.Context, _ []string, password string) error {
	return f.changeAuth("change password", authState{enabled: true, password: password})
}

func (f *Fake) changeAuth(call string, to authState) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.beginChange(call); err != nil {
		return err
	}
	if !f.signedIn() {
		return errors.New("permission denied")
	}
	f.record("%s", call)
	to.offered = f.auth.offered
	f.auth = to
	return nil
}
