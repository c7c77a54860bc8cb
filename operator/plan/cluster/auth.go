package cluster

import "metastore.io/metastore/api/v1alpha1"

// AuthState is the desired and observed state of authentication.
type AuthState struct {
	// EnabledInSpec is true if the spec enables authentication. PasswordAvailable is true if the root
	// password could be read from the user's Secret.
	EnabledInSpec, PasswordAvailable bool
	// EnabledByOperator is true if the operator itself has enabled authentication, or has started to enable
	// it.
	EnabledByOperator bool
	// StatusKnown is true if the members have reported their authentication status, and Enabled is that
	// status.
	StatusKnown, Enabled bool
	// PasswordAccepted is true if the members accept one of the root passwords that the operator holds.
	// PasswordUpToDate is true if the accepted password is the desired one.
	PasswordAccepted, PasswordUpToDate bool
	// AwaitsClientCertificates is true if the spec requires client certificates, but a member does not yet.
	AwaitsClientCertificates bool
	// ProblemReason and ProblemMessage are the condition reason and message (including the remedy) of an
	// authentication problem. ProblemMessage is empty if there is none.
	ProblemReason, ProblemMessage string
}

// reportCredentialProblems reports problems with the root password. It does not block later planning stages,
// which keep working as long as the members accept the operator's credentials.
func reportCredentialProblems(w *State, blocked *[]SpecProblem) *stageResult {
	if w.Auth.ProblemMessage != "" {
		*blocked = append(*blocked, SpecProblem{Reason: w.Auth.ProblemReason, Message: w.Auth.ProblemMessage})
	}
	return nil
}

// awaitCredentials prevents a new cluster from starting before its root password is available.
func (w *State) awaitCredentials() *Decision {
	switch {
	case !w.Auth.EnabledInSpec || w.Auth.PasswordAvailable || w.Bootstrapped:
		return nil
	case w.Auth.ProblemMessage != "":
		return w.waitWithTimeout(opReconcileObjects, -1, 0, w.Auth.ProblemReason, "%s", w.Auth.ProblemMessage)
	}
	return w.waitWithTimeout(opReconcileObjects, -1, w.Limits.ObjectCreateDeleteTimeout,
		v1alpha1.ReasonCredentialsMissing, "waiting for the root password")
}

// reportRejectedCredentials reports the case where the membership is unknown because the members reject the
// operator's password.
func reportRejectedCredentials(w *State) *Decision {
	if w.MembershipKnown || !w.Auth.Enabled || w.Auth.PasswordAccepted || w.Auth.ProblemMessage == "" {
		return nil
	}
	return w.waitWithTimeout(opAwaitQuorum, -1, 0, w.Auth.ProblemReason, "%s", w.Auth.ProblemMessage)
}

// planAuthChanges enables or disables authentication and rotates the root password. It never disables
// authentication that someone else enabled, or before the client certificates that replace it are required.
func planAuthChanges(w *State) *Decision {
	a := w.Auth
	switch {
	case !a.StatusKnown, w.IsReadOnly:
		return nil
	case a.EnabledInSpec && a.PasswordAvailable && !a.Enabled:
		return stepDecision(opReconcileObjects, -1, newStep(EnableAuth, -1), v1alpha1.ReasonAuthDiffers,
			"enabling authentication with the root password from the Secret")
	case a.EnabledInSpec && a.PasswordAvailable && a.PasswordAccepted && !a.PasswordUpToDate:
		return stepDecision(opReconcileObjects, -1, newStep(ChangeRootPassword, -1), v1alpha1.ReasonPasswordDiffers,
			"updating the root password to match the Secret")
	case !a.EnabledInSpec && a.EnabledByOperator && a.PasswordAccepted && !a.AwaitsClientCertificates:
		return stepDecision(opReconcileObjects, -1, newStep(DisableAuth, -1), v1alpha1.ReasonAuthDiffers, "disabling authentication")
	}
	return nil
}
