package membertest

import (
	"context"
	"errors"
	"slices"

	"metastore.io/metastore/operator/member"
)

// authState is the fake's authentication state.
type users struct {
	enabled  bool
	password string
	// offered holds the passwords that the operator knows.
	offered []string
}

// SignIn sets the passwords that later calls authenticate with.
func (f *Fake) SignIn(passwords []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users.offered = passwords
}

// SetAuth changes the authentication state as a client other than the operator would.
func (f *Fake) SetUsers(enabled bool, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users.enabled, f.users.password = enabled, password
}

// Auth returns whether authentication is enabled, and the root password.
func (f *Fake) Users() (enabled bool, password string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.users.enabled, f.users.password
}

func (f *Fake) signedIn() bool {
	return !f.users.enabled || slices.Contains(f.users.offered, f.users.password)
}

// enforceAuth removes the responses from a view if the members reject the operator's credentials.
func (f *Fake) guard(v member.View, endpoints []string) member.View {
	v.Auth = member.Auth{Known: v.ListErr == nil, Enabled: f.users.enabled}
	if f.users.enabled && f.signedIn() {
		v.Auth.Password = f.users.password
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
	return f.changeUsers("enable auth", users{enabled: true, password: password})
}

// DisableAuth implements member.Client.
func (f *Fake) DisableAuth(context.Context, []string) error {
	return f.changeUsers("disable auth", users{password: f.users.password})
}

// ChangePassword implements member.Client.
func (f *Fake) ChangePassword(_ context.Context, _ []string, password string) error {
	return f.changeUsers("change password", users{enabled: true, password: password})
}

func (f *Fake) changeUsers(call string, to users) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if err := f.may(call); err != nil {
		return err
	}
	if !f.signedIn() {
		return errors.New("permission denied")
	}
	f.note("%s", call)
	to.offered = f.users.offered
	f.users = to
	return nil
}
