package keyrecovery

import (
	"context"

	"metastore.io/metastore/server/backup/kubeobject"
)

// These are the reclaim policies of a PV that matter here.
const (
	reclaimRetain = "Retain"
	reclaimDelete = "Delete"
)

func (k *kubernetesChecker) volumeKey(name string) string {
	return k.options.Root.Key(kubeobject.Path{Resource: kubeobject.PVs, Name: name})
}

func retainCommand(volume string) string {
	return "kubectl patch pv " + volume + ` -p '{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}'`
}

// protectVolumes refuses the writes after which Kubernetes could delete a volume's data, or give it to another PVC.
func (k *kubernetesChecker) protectVolumes(ctx context.Context) error {
	for _, i := range k.objects {
		live := kubeobject.Decode(i.live.GetValue())
		if i.path.Resource == kubeobject.PVs && i.Writes() {
			protectPV(i, live)
		}
		if i.path.Resource == kubeobject.PVCs && live != nil {
			if err := k.protectLivePVC(ctx, i, live); err != nil {
				return err
			}
		}
	}
	return nil
}

func protectPV(i *Item, live *kubeobject.Object) {
	switch {
	case i.object.ReclaimPolicy() == "":
		i.set(Refuse, "the PV cannot be decoded, so its PVC is unknown, and Kubernetes could delete the volume's data")
	case live == nil:
	case live.Claim().UID != "" && live.Claim().UID != i.object.Claim().UID:
		i.set(Refuse, "the PV is now bound to PVC %s/%s, whose data could go to another PVC", live.Claim().Namespace, live.Claim().Name)
	case live.ReclaimPolicy() == reclaimRetain && i.object.ReclaimPolicy() != reclaimRetain:
		i.set(Refuse, "the PV would lose its reclaim policy Retain, so Kubernetes could delete the volume's data")
	}
}

// protectLivePVC looks after the volume of a PVC that is being deleted, or that the plan would unbind.
func (k *kubernetesChecker) protectLivePVC(ctx context.Context, i *Item, live *kubeobject.Object) error {
	name := live.VolumeName()
	unbinds := i.Writes() && (live.UID != i.object.UID || name != i.object.VolumeName())
	pv, err := k.liveObject(ctx, k.volumeKey(name))
	if err != nil {
		return err
	}
	namespace, err := k.liveObject(ctx, k.options.Root.Key(kubeobject.Path{Resource: kubeobject.Namespaces, Name: i.path.Namespace}))
	isNamespaceDeleted := namespace != nil && namespace.Terminating
	switch {
	case i.Writes() && (live.EncryptionPrefix != "" || i.object.EncryptionPrefix != ""):
		i.set(Refuse, "the PVC is encrypted, so its PV is unknown, and Kubernetes could delete the volume's data")
	case pv == nil || pv.ReclaimPolicy() == reclaimRetain:
	case unbinds:
		i.set(Refuse, "Kubernetes would delete PV %s of the present PVC with its data; to keep it, first run: %s",
			name, retainCommand(name))
	case live.Terminating || isNamespaceDeleted:
		k.warn("PVC %s is being deleted, and so will its data, unless you run this now: %s", i.objectName(), retainCommand(name))
	}
	return err
}

// warnAboutVolumes says which volumes cannot come back.
func (k *kubernetesChecker) warnAboutVolumes(ctx context.Context) error {
	for _, i := range k.toWrite() {
		switch {
		case i.path.Resource == kubeobject.PVs && i.live == nil && i.object.ReclaimPolicy() == reclaimDelete:
			k.warn("PV %s had the reclaim policy Delete, so its data is probably gone", i.path.Name)
		case i.path.Resource == kubeobject.PVCs && i.object.VolumeName() != "":
			name := i.object.VolumeName()
			pv, planned, err := k.objectAfterRecovery(ctx, k.volumeKey(name))
			if err != nil {
				return err
			}
			if problem := volumeProblem(pv, planned != nil, i); problem != "" {
				k.warn("the data of PVC %s cannot come back, and the PVC will be Lost: PV %s %s", i.objectName(), name, problem)
			}
		}
	}
	return nil
}

func volumeProblem(pv *kubeobject.Object, isPlanned bool, pvc *Item) string {
	switch {
	case pv == nil:
		return "was deleted"
	case pv.Claim().UID != "" && pv.Claim().UID != pvc.object.UID:
		return "belongs to another PVC"
	case !isPlanned && pvc.live == nil && pv.ReclaimPolicy() == reclaimDelete:
		return "is being deleted because of its reclaim policy"
	}
	return ""
}
