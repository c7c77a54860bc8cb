package keyrecovery

import (
	"context"
	"slices"
	"time"

	"metastore.io/metastore/server/backup/kubeobject"
)

const (
	leasePollInterval = 250 * time.Millisecond
	// maxLeaseSeconds limits the wait for a Lease to expire.
	maxLeaseSeconds = 120
)

func (o Options) controllerManagerLeaseKey() string {
	return o.Root.Key(kubeobject.Path{Resource: kubeobject.Leases, Namespace: "kube-system", Name: "kube-controller-manager"})
}

// checkControllerManager blocks the plan while the controller manager that saw the deletion runs. Its garbage
// collector remembers absent owners by UID, and deletes their dependents even after they have returned.
func (k *kubernetesChecker) checkControllerManager(ctx context.Context) error {
	writes := k.toWrite()
	if len(writes) == 0 {
		return nil
	}
	kv, err := k.options.Live.Current(ctx, k.options.controllerManagerLeaseKey())
	if err != nil {
		return err
	}
	lease := kubeobject.Decode(kv.GetValue())
	if lease == nil || lease.EncryptionPrefix != "" {
		if !k.options.ControllerManagerStopped {
			k.Blockers = append(k.Blockers, "kube-controller-manager has no readable Lease, so it may still be running, and would "+
				"delete recovered objects; stop it, add --controller-manager-stopped, and start it after the recovery")
		}
		return nil
	}
	mustStop := slices.ContainsFunc(writes, func(i *Item) bool { return k.needsStoppedControllers(i, len(writes)) })
	isHarmless := func(holder string) bool {
		sawDeletion := slices.ContainsFunc(writes, func(i *Item) bool { return i.controllerManager == holder })
		return holder == "" || !sawDeletion && !mustStop
	}
	holder, seconds := lease.LeaseHolder()
	if isHarmless(holder) && !mustStop {
		return nil
	}
	wait := time.Duration(min(seconds, maxLeaseSeconds)) * time.Second
	if mustStop {
		wait *= 2 // a controller manager that has just started takes the Lease only after it has seen it expire
	}
	holder, err = k.awaitLeaseRenewal(ctx, kv.ModRevision, wait)
	switch {
	case isHarmless(holder):
	case mustStop:
		k.Blockers = append(k.Blockers, "kube-controller-manager ("+holder+") is running, and could delete or replace recovered objects; "+
			"stop it on all nodes, repeat this command, and then start it again")
	default:
		k.Blockers = append(k.Blockers, "kube-controller-manager ("+holder+") has run since the deletion, and its garbage "+
			"collector would delete recovered objects; stop or restart it, and repeat this command")
	}
	return err
}

// needsStoppedControllers reports whether a controller manager that has not seen the deletion could still harm one
// of count writes.
func (k *kubernetesChecker) needsStoppedControllers(i *Item, count int) bool {
	// A deletion that is running continues after its object was overwritten.
	if i.controllerManager == "" || i.Action == Overwrite {
		return true
	}
	// Controllers act on the first objects before the others are back, unless their Namespace is still missing. A
	// StatefulSet would get a new, empty PVC.
	namespace := k.byKey[k.options.Root.Key(kubeobject.Path{Resource: kubeobject.Namespaces, Name: i.path.Namespace})]
	precedesNamespace := namespace != nil && namespace.Action == Create
	return count > 1 && !precedesNamespace && i.path.Resource != kubeobject.Namespaces
}

// awaitLeaseRenewal returns who renews or takes the Lease, or "" if it expires. It waits for that instead of reading
// the time of the last renewal, because the clocks of other machines prove nothing.
func (k *kubernetesChecker) awaitLeaseRenewal(ctx context.Context, revision int64, duration time.Duration) (string, error) {
	for deadline := time.Now().Add(duration); time.Now().Before(deadline); {
		k.options.Report("checking for %s that kube-controller-manager has stopped", duration)
		if err := sleep(ctx, leasePollInterval); err != nil {
			return "", err
		}
		kv, err := k.options.Live.Current(ctx, k.options.controllerManagerLeaseKey())
		if err != nil {
			return "", err
		}
		if lease := kubeobject.Decode(kv.GetValue()); lease != nil && kv.ModRevision != revision {
			holder, _ := lease.LeaseHolder()
			return holder, nil
		}
	}
	return "", nil
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
