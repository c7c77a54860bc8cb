package cluster

// Auth says whether members should check users, and whether they do.
type Auth struct {
	// Wanted says that members should check users, and Ready that root's password is
	// available for it.
	Wanted, Ready bool
	// EnabledByOperator says that the operator has turned the check on, or was about to.
	EnabledByOperator bool
	// Known says that members have reported whether they check users. Enabled says that they
	// do.
	Known, Enabled bool
	// Accepted says that members accept a password that the operator has, and Current
	// that this is the wanted one.
	Accepted, Current bool
	// Reason and Trouble describe a problem, as a word and as a sentence with its solution;
	// empty: there is no problem.
	Reason, Trouble string
}

// credentialProblems reports what is wrong with root's password. Everything else
// goes on as long as members accept the operator.
func credentialProblems(w *World, blocked *[]Blocked) *verdict {
	if w.Auth.Trouble != "" {
		*blocked = append(*blocked, Blocked{Reason: w.Auth.Reason, Message: w.Auth.Trouble})
	}
	return nil
}

// awaitCredentials keeps a new cluster from starting before it can be protected.
func (w *World) awaitCredentials() *Decision {
	switch {
	case !w.Auth.Wanted || w.Auth.Ready || w.Bootstrapped:
		return nil
	case w.Auth.Trouble != "":
		return w.waitSinceReported(setup, -1, 0, w.Auth.Reason, "%s", w.Auth.Trouble)
	}
	return w.waitSinceReported(setup, -1, w.Limits.ObjectTimeout, ReasonCredentials, "root's password is not there yet")
}

// refusedCredentials explains why nothing is known of the members: they refuse the
// operator's password.
func refusedCredentials(w *World) *Decision {
	if w.ListKnown || !w.Auth.Enabled || w.Auth.Accepted || w.Auth.Trouble == "" {
		return nil
	}
	return w.waitSinceReported(findQuorum, -1, 0, w.Auth.Reason, "%s", w.Auth.Trouble)
}

// authentication turns the check of users on or off, and changes root's password. It
// does not turn off what somebody else has turned on.
func authentication(w *World) *Decision {
	a := w.Auth
	switch {
	case !a.Known:
		return nil
	case a.Wanted && a.Ready && !a.Enabled:
		return act(setup, -1, step(EnableAuth, -1), "AuthDiffers", "members begin to check users; root gets the password from the Secret")
	case a.Wanted && a.Ready && a.Accepted && !a.Current:
		return act(setup, -1, step(ChangePassword, -1), "PasswordDiffers", "the Secret has another password for root; members get it")
	case !a.Wanted && a.EnabledByOperator && a.Accepted:
		return act(setup, -1, step(DisableAuth, -1), "AuthDiffers", "members stop checking users")
	}
	return nil
}
