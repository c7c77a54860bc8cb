package restore

import "metastore.io/metastore/api/v1alpha1"

// restoreKeyspace replaces the contents of a keyspace. A single Job does that: it verifies the artifact
// first, and the keyspace is as it was until all new contents are there. So there is nothing to undo.
//
// Before the restore is complete, the keyspace notes it. A restore that somebody makes again is then
// not repeated, and a keyspace that begins with it lets its clients in.
func (w *World) restoreKeyspace() Decision {
	const step = v1alpha1.RestoreStepLoad
	switch j, begun := w.Jobs[Load]; {
	case !begun:
		if d := w.keyspacePrecondition(); d != nil {
			return *d
		}
	case w.Keyspace != nil && w.Keyspace.IsNew && !j.Terminating:
		d := act(StopJob, step, "KeyspaceChanged", "somebody has made the MetaStoreKeyspace anew; the restore begins again")
		d.Task = Load
		return d
	case j.Terminating:
		return w.wait(step, w.Limits.StopTimeout, "JobStopping", "an earlier Job of the restore stops")
	}
	loaded, d := w.job(Load, step, "the keyspace gets the contents of the artifact")
	switch {
	case d != nil:
		return *d
	case loaded.Failure != nil:
		return failed(step, *loaded.Failure)
	case w.Keyspace != nil && !w.Keyspace.Noted:
		return act(NoteDone, step, "Loaded", "the keyspace has the contents of the artifact")
	}
	return Decision{Step: step, Outcome: Complete, Reason: "Restored", Message: "the keyspace has the contents of the artifact"}
}

// keyspacePrecondition returns the wait or the failure that keeps the Job from starting; nil: it can
// start.
func (w *World) keyspacePrecondition() *Decision {
	const step = v1alpha1.RestoreStepPrepare
	k := w.Keyspace
	var d Decision
	switch {
	case k == nil:
		d = w.wait(step, w.Limits.MissingTimeout, "KeyspaceMissing", "the MetaStoreKeyspace does not exist yet")
	case k.Deleting:
		d = w.wait(step, w.Limits.MissingTimeout, "KeyspaceDeleting", "the MetaStoreKeyspace is being deleted")
	case w.CarriedOut && k.Awaits:
		d = failed(step, Failure{"CarriedOut", "the keyspace has begun already, and keeps what it has; to lose all writes since then, make a restore with another name, and confirm the keyspace's"})
	case w.CarriedOut:
		d = failed(step, Failure{"CarriedOut", "a restore of this name and source has replaced the keyspace's data already, and is not repeated; to lose all writes since then, make it with another name"})
	case !k.Awaits && !w.Confirmed:
		d = failed(step, Failure{"NotConfirmed", "the keyspace does not begin with this restore, and its data would be lost; to replace them, make a restore that repeats the keyspace's name in spec.confirmKeyspaceName"})
	case w.Missing != nil:
		d = w.wait(step, w.Limits.MissingTimeout, w.Missing.Reason, "%s", w.Missing.Message)
	case !k.Usable:
		d = w.wait(step, w.Limits.MissingTimeout, "KeyspaceNotReady", "the keyspace cannot be restored yet: %s", k.Message)
	default:
		return nil
	}
	return &d
}
