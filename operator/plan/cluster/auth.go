package cluster

// Auth is the desired and observed state of authentication.
type Auth struct {
	// Desired is true if the spec enables authentication. PasswordAvailable is true if the root password
	// could be read from the user's Secret.
	Wanted, Ready bool
	// EnabledByOperator is true if the operator has enabled authentication, or was about to.
	EnabledByOperator bool
	// Known is true if the members have reported their authentication status, and Enabled is that status.
	Known, Enabled bool
	// PasswordAccepted is true if the members accept one of the root passwords that the operator holds.
	// PasswordCurrent is true if the accepted password is the desired one.
	Accepted, Current bool
	// Reason and Problem are the condition reason and message (including the remedy) of an authentication
	// problem. Problem is empty if there is none.
	Reason, Trouble string
}

// credentialProblems reports problems with the root password. It does not block later stages, which keep
// working as long as the members accept the operator's credentials.
func credentialProblems(w *World, blocked *[]Blocked) *verdict {
	if w.Auth.Trouble != "" {
		*blocked = append(*blocked, Blocked{Reason: w.Auth.Reason, Message: w.Auth.Trouble})
	}
	return nil
}

// awaitCredentials prevents a new cluster from starting before its root password is available.
func (w *World) awaitCredentials() *Decision {
	switch {
	case !w.Auth.Wanted || w.Auth.Ready || w.Bootstrapped:
		return nil
	case w.Auth.Trouble != "":
		return w.waitSinceReported(setup, -1, 0, w.Auth.Reason, "%s", w.Auth.Trouble)
	}
	return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, ReasonCredentials, "waiting for the root password")
}

// rejectedCredentials reports the case where the membership is unknown because the members reject the
// operator's password.
func refusedCredentials(w *World) *Decision {
	if w.ListKnown || !w.Auth.Enabled || w.Auth.Accepted || w.Auth.Trouble == "" {
		return nil
	}
	return w.waitSinceReported(findQuorum, -1, 0, w.Auth.Reason, "%s", w.Auth.Trouble)
}

// authentication enables or disables authentication and rotates the root password. It never disables
// authentication that someone else enabled.
func authentication(w *World) *Decision {
	a := w.Auth
	switch {
	case !a.Known:
		return nil
	case a.Wanted && a.Ready && !a.Enabled:
		return act(setup, -1, step(EnableAuth, -1), "AuthDiffers", "enabling authentication with the root password from the Secret")
	case a.Wanted && a.Ready && a.Accepted && !a.Current:
		return act(setup, -1, step(ChangePassword, -1), "PasswordDiffers", "updating the root password to match the Secret")
	case !a.Wanted && a.EnabledByOperator && a.Accepted:
		return act(setup, -1, step(DisableAuth, -1), "AuthDiffers", "disabling authentication")
	}
	return nil
}
