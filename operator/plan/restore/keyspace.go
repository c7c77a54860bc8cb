package restore

import "metastore.io/metastore/api/v1alpha1"

// restoreKeyspace replaces the contents of a keyspace with a single Job. The Job verifies the artifact first,
// and the keyspace is unchanged until all new contents are loaded, so there is nothing to roll back.
//
// The restore is recorded on the MetaStoreKeyspace before it completes. The record keeps a recreated
// MetaStoreRestore from running again, and opens a keyspace that is bootstrapped from this restore to its
// clients.
func (w *State) restoreKeyspace() Decision {
	const step = v1alpha1.RestoreStepLoad
	switch j, started := w.Jobs[Load]; {
	case !started:
		if d := w.keyspacePrecondition(); d != nil {
			return *d
		}
	case w.Keyspace != nil && w.Keyspace.Recreated && !j.Terminating:
		d := decision(StopJob, step, "KeyspaceChanged", "The MetaStoreKeyspace was recreated; restarting the restore")
		d.Task = Load
		return d
	case j.Terminating:
		return w.wait(step, w.Limits.StopTimeout, "JobStopping", "Waiting for the previous restore Job to stop")
	}
	loaded, d := w.runJob(Load, step, "Loading the backup into the keyspace")
	switch {
	case d != nil:
		return *d
	case loaded.Failure != nil:
		return failed(step, *loaded.Failure)
	case w.Keyspace != nil && !w.Keyspace.RestoreRecorded:
		return decision(RecordRestore, step, "Loaded", "The keyspace was restored from the backup")
	}
	return Decision{Step: step, Outcome: Complete, Reason: "Restored", Message: "The keyspace was restored from the backup"}
}

// checkKeyspacePreconditions returns the wait or failure that keeps the Job from starting, or nil if the Job
// can start.
func (w *State) keyspacePrecondition() *Decision {
	const step = v1alpha1.RestoreStepPrepare
	k := w.Keyspace
	var d Decision
	switch {
	case k == nil:
		d = w.wait(step, w.Limits.MissingTimeout, "KeyspaceMissing", "Waiting for the MetaStoreKeyspace to be created")
	case k.Deleting:
		d = w.wait(step, w.Limits.MissingTimeout, "KeyspaceDeleting", "The MetaStoreKeyspace is being deleted")
	case w.AlreadyApplied && k.BootstrapsFromRestore:
		d = failed(step, Failure{"CarriedOut", "The keyspace is already bootstrapped and keeps its data; to discard all writes " +
			"since then, create a restore with another name and set spec.confirmKeyspaceName"})
	case w.AlreadyApplied:
		d = failed(step, Failure{"CarriedOut", "A restore with this name and source has already replaced the keyspace's data, and " +
			"is not repeated; to discard all writes since then, create a restore with another name"})
	case !k.BootstrapsFromRestore && !w.Confirmed:
		d = failed(step, Failure{"NotConfirmed", "The keyspace is not bootstrapped from this restore, so its data would be lost; to " +
			"replace the data, create a restore with the keyspace's name in spec.confirmKeyspaceName"})
	case w.MissingInput != nil:
		d = w.wait(step, w.Limits.MissingTimeout, w.MissingInput.Reason, "%s", w.MissingInput.Message)
	case !k.Usable:
		d = w.wait(step, w.Limits.MissingTimeout, "KeyspaceNotReady", "The keyspace cannot be restored yet: %s", k.Message)
	default:
		return nil
	}
	return &d
}
