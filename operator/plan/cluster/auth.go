package cluster

// AuthState is the desired and observed state of authentication.
type Auth struct {
	// EnabledInSpec is true if the spec enables authentication. PasswordAvailable is true if the root
	// password could be read from the user's Secret.
	Desired, PasswordAvailable bool
	// EnabledByOperator is true if the operator has enabled authentication, or was about to.
	EnabledByOperator bool
	// StatusKnown is true if the members have reported their authentication status, and Enabled is that
	// status.
	Known, Enabled bool
	// PasswordAccepted is true if the members accept one of the root passwords that the operator holds.
	// PasswordUpToDate is true if the accepted password is the desired one.
	PasswordAccepted, PasswordCurrent bool
	// ProblemReason and ProblemMessage are the condition reason and message (including the remedy) of an
	// authentication problem. ProblemMessage is empty if there is none.
	Reason, Problem string
}

// reportCredentialProblems reports problems with the root password. It does not block later stages, which
// keep working as long as the members accept the operator's credentials.
func credentialProblems(w *State, blocked *[]Blocked) *stageResult {
	if w.Auth.Problem != "" {
		*blocked = append(*blocked, Blocked{Reason: w.Auth.Reason, Message: w.Auth.Problem})
	}
	return nil
}

// awaitCredentials prevents a new cluster from starting before its root password is available.
func (w *State) awaitCredentials() *Decision {
	switch {
	case !w.Auth.Desired || w.Auth.PasswordAvailable || w.Bootstrapped:
		return nil
	case w.Auth.Problem != "":
		return w.waitWithTimeout(opSetup, -1, 0, w.Auth.Reason, "%s", w.Auth.Problem)
	}
	return w.waitWithTimeout(opSetup, -1, w.Limits.ObjectTimeout, ReasonCredentialsMissing, "waiting for the root password")
}

// reportRejectedCredentials reports the case where the membership is unknown because the members reject the
// operator's password.
func rejectedCredentials(w *State) *Decision {
	if w.MembershipKnown || !w.Auth.Enabled || w.Auth.PasswordAccepted || w.Auth.Problem == "" {
		return nil
	}
	return w.waitWithTimeout(opAwaitQuorum, -1, 0, w.Auth.Reason, "%s", w.Auth.Problem)
}

// planAuthChanges enables or disables authentication and rotates the root password. It never disables
// authentication that someone else enabled.
func authentication(w *State) *Decision {
	a := w.Auth
	switch {
	case !a.Known:
		return nil
	case a.Desired && a.PasswordAvailable && !a.Enabled:
		return act(opSetup, -1, step(EnableAuth, -1), "AuthDiffers", "enabling authentication with the root password from the Secret")
	case a.Desired && a.PasswordAvailable && a.PasswordAccepted && !a.PasswordCurrent:
		return act(opSetup, -1, step(ChangePassword, -1), "PasswordDiffers", "updating the root password to match the Secret")
	case !a.Desired && a.EnabledByOperator && a.PasswordAccepted:
		return act(opSetup, -1, step(DisableAuth, -1), "AuthDiffers", "disabling authentication")
	}
	return nil
}
