package keyspace

import "fmt"

// Next decides what to do about a MetaStoreKeyspace.
func Next(w World) Decision {
	switch {
	case w.Deleting:
		return w.releaseFirst(deleting(&w))
	case w.DeleteData && !w.Finalizer && !w.NeverServed:
		return Decision{Action: AddFinalizer, Reason: "DataOwned", Message: "the data will be deleted with the MetaStoreKeyspace"}
	case !w.DeleteData && w.Finalizer:
		return w.releaseFirst(Decision{Action: DropFinalizer, Reason: "DataKept", Message: "the data will stay when the MetaStoreKeyspace is deleted"})
	case w.Limited != nil && (w.SecretTaken || w.SecretDiffers || w.Refused != nil): // or a tenant could block its Secret to keep its limits
		return Decision{Action: Limit, Reason: "LimitsDiffer", Message: fmt.Sprintf("the keyspace %s gets its limits", w.Name)}
	case w.SecretAbandoned:
		return Decision{Action: ReleaseSecret, Reason: "SecretLeftOver", Message: fmt.Sprintf("Secret %s of an earlier object of this name is released for deletion", w.SecretName)}
	}
	hindrances := []*Hindrance{w.Refused, w.Silent}
	if !w.Created { // its members may not be ready for keyspaces
		hindrances = append(hindrances, w.Unnamed)
	}
	for _, h := range hindrances {
		if h != nil {
			return h.wait()
		}
	}
	return serving(&w)
}

func (h *Hindrance) wait() Decision {
	return Decision{Reason: h.Reason, Message: h.Message, Stalled: h.Input}
}

// serving makes the Secret before the keyspace, so that the keyspace is never open to others, and
// so that a Secret which cannot be made is found out first.
func serving(w *World) Decision {
	switch p := w.Present; {
	case w.ContentsUnknown():
		return Decision{Reason: "ContentsUnknown", Message: fmt.Sprintf("the members do not tell yet whether the keyspace %s has data", w.Name)}
	case w.FoundData():
		return Decision{
			Action: Begin, Reason: "DataFound", Warning: true,
			Message: fmt.Sprintf("the keyspace %s has data already, perhaps of an earlier object of this name; the restore in spec.bootstrap does not replace them", w.Name),
		}
	case w.SecretUntrusted:
		return Decision{
			Reason: "SecretTaken", Stalled: true,
			Message: fmt.Sprintf("Secret %s has no owner, and the keyspace does not trust its CA; replace it with the copy that matches the data, "+
				"or delete it to get a new CA, which invalidates all client certificates", w.SecretName),
		}
	case w.SecretTaken:
		return Decision{
			Reason: "SecretTaken", Stalled: true,
			Message: fmt.Sprintf("Secret %s exists and is not this object's; delete the Secret if nothing needs it; "+
				"otherwise delete this object with spec.deletionPolicy Retain, and make it again with another spec.secretName", w.SecretName),
		}
	case w.SecretDiffers:
		return Decision{Action: WriteSecret, Reason: "SecretDiffers", Message: fmt.Sprintf("Secret %s gets what opens the keyspace", w.SecretName)}
	case p == nil && w.Created:
		return Decision{
			Action: Create, Reason: "KeyspaceMissing", Warning: true,
			Message: fmt.Sprintf("the cluster had the keyspace %s and has it no more; it is made again, and is empty", w.Name),
		}
	case p == nil && w.Recoverable:
		return Decision{
			Action: Create, Reason: "DeletedKeyspaceFound", Warning: true,
			Message: fmt.Sprintf("the keyspace %[1]s starts empty; a deleted keyspace of this name can be recovered for up to a day: metastore keyspace undelete %[1]s --as NEW-NAME", w.Name),
		}
	case p == nil:
		return Decision{Action: Create, Reason: "KeyspaceMissing", Message: fmt.Sprintf("the cluster gets the keyspace %s", w.Name)}
	case p.Importing:
		return Decision{Reason: "Importing", Message: fmt.Sprintf("the keyspace %s is being imported; nobody can use it before the end", w.Name)}
	case p.Corrupt:
		return Decision{
			Reason: "Corrupt", Stalled: true,
			Message: "the members have different data of the keyspace, and refuse its clients; restore it, or replace the member that is wrong and end the alarm",
		}
	case !p.Settings.Equal(w.Wanted):
		return Decision{Action: Change, Reason: "SettingsDiffer", Message: fmt.Sprintf("the keyspace %s gets the settings of the spec", w.Name)}
	case p.Full && p.SizeBytes < p.QuotaBytes/10*9: // well below, so that it is not full again at once
		return Decision{Action: Disarm, Reason: "RoomAgain", Message: fmt.Sprintf("the keyspace %s has room again, and takes puts", w.Name)}
	case p.Full:
		help := "raise spec.quota, or delete data"
		if w.MostQuota {
			help = "delete data; the owner of the cluster can allow a larger quota in spec.keyspaces.limits"
		}
		return Decision{
			Reason: "Full", Stalled: true,
			Message: fmt.Sprintf("the keyspace has reached its quota of %d bytes, and puts are refused; %s", p.QuotaBytes, help),
		}
	case w.Unnamed != nil:
		return w.Unnamed.wait()
	case w.Awaits != nil:
		return w.Awaits.wait()
	}
	message := fmt.Sprintf("clients can use the keyspace with Secret %s", w.SecretName)
	if w.Lowered != "" {
		message += "; the limits of the cluster give it " + w.Lowered
	}
	if w.BundleTooLarge {
		message += fmt.Sprintf("; CAs added to its %s are not trusted, because the bundle exceeds %s", keyTrusted, bytesText(maxBundleBytes))
	}
	return Decision{Ready: true, Reason: "Serving", Message: message}
}

// deleting deletes the data before the object goes. If the cluster has served the object, it does not
// matter whether it still admits the namespace: the data belong to this object all the same.
func deleting(w *World) Decision {
	switch {
	case !w.Finalizer:
		return Decision{Reason: "Deleting", Message: "the MetaStoreKeyspace is being deleted"}
	case w.NeverServed:
		return Decision{Action: DropFinalizer, Reason: "NeverServed", Message: "no cluster has served this MetaStoreKeyspace, so there are no data to delete"}
	case !w.DeleteData:
		return Decision{Action: DropFinalizer, Reason: "DataKept", Message: fmt.Sprintf("the cluster keeps the keyspace %s with its data", w.Name)}
	case w.ClusterGone && w.BackupOwed:
		return Decision{
			Reason: "ClusterMissing", Stalled: true,
			Message: fmt.Sprintf("the keyspace %s has no final backup, because its cluster no longer exists; recreate the cluster on its PVCs to take the backup, "+
				"or set spec.deletionPolicy to Retain to delete this object without one", w.Name),
		}
	case w.ClusterGone:
		return Decision{Action: DropFinalizer, Reason: "ClusterGone", Message: "there is no cluster that has the keyspace"}
	case w.Silent != nil:
		return w.warnOfClusterDeletion(Decision{Reason: w.Silent.Reason, Message: w.Silent.Message + "; to keep the data and let the object go, set spec.deletionPolicy to Retain"})
	case w.Present != nil:
		if d, done := w.lastBackup(); !done {
			return w.warnOfClusterDeletion(d)
		}
		return Decision{Action: Delete, Reason: "Deleting", Message: fmt.Sprintf("the keyspace %s is deleted with its data", w.Name)}
	}
	return Decision{Action: DropFinalizer, Reason: "DataDeleted", Message: fmt.Sprintf("the cluster has no keyspace %s any more", w.Name)}
}
