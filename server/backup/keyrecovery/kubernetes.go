package keyrecovery

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/backup/history"
	"metastore.io/metastore/server/backup/kubeobject"
)

// These are the stages of Kubernetes objects. An object is also written after those that it depends on.
const (
	stageCRDs = iota
	stageObjects
	// Encryption hides an object's owners, so it follows all that could be one.
	stageEncrypted = math.MaxInt32
	// While the Namespace is missing, controllers cannot create objects that compete with the recovered ones.
	stageNamespaces = math.MaxInt
)

// kubernetesChecker adapts a plan to Kubernetes.
type kubernetesChecker struct {
	*Plan
	// objects has the items that are Kubernetes objects.
	objects []*Item
	// liveObjects caches the present objects by key. A missing object is nil.
	liveObjects map[string]*kubeobject.Object
	// keysByOwnerName has the live and planned keys that end with the name of an owner.
	keysByOwnerName map[string][]string
}

func (p *Plan) checkKubernetes(ctx context.Context) error {
	k := &kubernetesChecker{Plan: p, liveObjects: map[string]*kubeobject.Object{}, keysByOwnerName: map[string][]string{}}
	for _, i := range p.Items {
		i.path, _ = p.options.Root.Parse(i.Key)
		i.object = p.options.decode(i.Key, i.Value)
		switch {
		case i.object != nil:
			k.objects = append(k.objects, i)
			k.skipIfTransient(i)
			k.checkLiveObject(i)
		case i.Writes() && kubeobject.HasMagic(i.Value):
			i.set(Refuse, "the value is a Kubernetes object outside of %s; set --kubernetes-root", p.options.Root)
		}
	}
	for _, check := range []func(context.Context) error{
		k.checkEncryptionKeys, k.protectVolumes, k.findOwners, k.checkDependencies, k.warnAboutVolumes, k.checkServices,
		k.checkControllerManager,
	} {
		if err := check(ctx); err != nil {
			return err
		}
	}
	return nil
}

// toWrite returns the objects that the plan writes.
func (k *kubernetesChecker) toWrite() []*Item {
	return slices.DeleteFunc(slices.Clone(k.objects), func(i *Item) bool { return !i.Writes() })
}

func (k *kubernetesChecker) skipIfTransient(i *Item) {
	owners := i.object.Owners
	isOwnedByPod := slices.ContainsFunc(owners, func(r kubeobject.Reference) bool { return r.Kind == "Pod" })
	switch {
	case !i.Writes() && i.Action != Keep:
	case i.object.Terminating:
		i.set(Skip, "the object was already being deleted")
	case isManagedByAPIServer(i):
		i.set(Skip, "kube-apiserver creates a new one")
	case i.path.Resource == kubeobject.Pods && i.live != nil:
		i.set(Skip, "pods are not recovered")
	case i.path.Resource == kubeobject.Pods && len(owners) == 0:
		i.set(Skip, "pods are not recovered")
		k.warn("pod %s cannot come back: it had no controller", i.objectName())
	case i.path.Resource == kubeobject.Pods, i.path.Resource == kubeobject.EndpointSlices && len(owners) > 0:
		i.set(Skip, "its controller creates a new one")
	case isOwnedByPod:
		i.set(Skip, "it belongs to a pod, and pods are not recovered")
	}
}

// isManagedByAPIServer reports whether an object has the label with which kube-apiserver marks the APIService of a CRD
// or the IPAddress of a Service.
func isManagedByAPIServer(i *Item) bool {
	label, ok := map[string]string{
		kubeobject.APIServices: "kube-aggregator.kubernetes.io/automanaged",
		kubeobject.IPAddresses: "ipallocator.k8s.io",
	}[i.path.Resource]
	return ok && bytes.Contains(i.Value, []byte(label))
}

// checkLiveObject keeps an object that is being deleted, or that was recreated, from passing for the selected one.
func (k *kubernetesChecker) checkLiveObject(i *Item) {
	isRecreated := k.options.isRecreated(i.Key, i.Value, i.live.GetValue())
	switch {
	case i.Action == Keep && k.options.isTerminating(i.Key, i.live.Value):
		i.set(Refuse, "it is being deleted; to rescue it, stop kube-controller-manager now, and add --overwrite")
	case i.Action == Keep && isRecreated:
		i.set(Refuse, "another object has taken its name; --overwrite replaces that one")
	case i.Action == Overwrite && isRecreated:
		i.Reason = "it replaces another object, whose dependents will be garbage collected"
	}
}

// objectAfterRecovery returns the object that a key holds once the plan is applied, or nil. If the plan writes it,
// the item is returned too.
func (k *kubernetesChecker) objectAfterRecovery(ctx context.Context, key string) (*kubeobject.Object, *Item, error) {
	if i := k.byKey[key]; i != nil && i.Writes() {
		return i.object, i, nil
	}
	object, err := k.liveObject(ctx, key)
	return object, nil, err
}

// liveObject returns the object that a key holds now, or nil.
func (k *kubernetesChecker) liveObject(ctx context.Context, key string) (*kubeobject.Object, error) {
	if _, ok := k.liveObjects[key]; !ok {
		kv, err := k.options.Live.Current(ctx, key)
		if err != nil {
			return nil, err
		}
		k.liveObjects[key] = kubeobject.Decode(kv.GetValue())
	}
	return k.liveObjects[key], nil
}

// findOwners lists the keys that may hold an owner. A reference has the owner's kind, but not its resource.
func (k *kubernetesChecker) findOwners(ctx context.Context) error {
	for _, i := range k.toWrite() {
		for _, owner := range i.object.Owners {
			k.keysByOwnerName[owner.Name] = []string{}
		}
	}
	if len(k.keysByOwnerName) == 0 {
		return nil
	}
	add := func(key string) {
		name := key[strings.LastIndexByte(key, '/')+1:]
		if keys, isOwnerName := k.keysByOwnerName[name]; isOwnerName {
			k.keysByOwnerName[name] = append(keys, key)
		}
	}
	for _, i := range k.toWrite() {
		add(i.Key)
	}
	return k.options.Live.ForEach(ctx, string(k.options.Root), true, func(kv *mvccpb.KeyValue) bool {
		k.options.Report("searching the live store for owners")
		add(string(kv.Key))
		return true
	})
}

// dependency is an object without which Kubernetes would delete or ignore another one.
type dependency struct {
	// keys are the candidates. If uid is not empty, the object must have it.
	keys []string
	uid  string
	// problem is the reason for the refusal if the object is missing.
	problem string
}

func (k *kubernetesChecker) dependenciesOf(i *Item) (all []dependency) {
	root := k.options.Root
	if name := i.path.Namespace; name != "" {
		all = append(all, dependency{
			keys:    []string{root.Key(kubeobject.Path{Resource: kubeobject.Namespaces, Name: name})},
			problem: "its namespace is missing or terminating, and has to be recovered with it",
		})
	}
	if crd, ok := i.path.CRD(); ok {
		all = append(all, dependency{
			keys:    []string{root.Key(crd)},
			problem: fmt.Sprintf("its CRD is missing or terminating; recover %s with it", root.Key(crd)),
		})
	}
	if claim := i.object.Claim(); i.path.Resource == kubeobject.PVs && claim.Name != "" {
		all = append(all, dependency{
			keys:    []string{root.Key(kubeobject.Path{Resource: kubeobject.PVCs, Namespace: claim.Namespace, Name: claim.Name})},
			uid:     claim.UID,
			problem: fmt.Sprintf("its PVC %s/%s is absent, so Kubernetes could delete the volume's data", claim.Namespace, claim.Name),
		})
	}
	for _, owner := range i.object.Owners {
		all = append(all, dependency{
			keys: slices.DeleteFunc(slices.Clone(k.keysByOwnerName[owner.Name]), func(key string) bool {
				path, _ := root.Parse(key)
				return path.Namespace != "" && path.Namespace != i.path.Namespace
			}),
			uid:     owner.UID,
			problem: fmt.Sprintf("its owner %s %s is missing or was recreated, so it would be garbage collected", owner.Kind, owner.Name),
		})
	}
	return all
}

// resolve reports whether a dependency exists after the recovery, and returns its item if the plan writes it.
func (k *kubernetesChecker) resolve(ctx context.Context, d dependency) (exists bool, planned *Item, err error) {
	for _, key := range d.keys {
		object, planned, err := k.objectAfterRecovery(ctx, key)
		if err != nil {
			return false, nil, err
		}
		// An encrypted object has no known UID, so it cannot prove to be an owner or a claim.
		if object != nil && !object.Terminating && (d.uid == "" || object.UID == d.uid) {
			return true, planned, nil
		}
	}
	return false, nil, nil
}

// checkDependencies refuses the objects that lack a dependency, and orders the others.
func (k *kubernetesChecker) checkDependencies(ctx context.Context) error {
	for _, i := range k.objects {
		switch {
		case i.path.Resource == kubeobject.CRDs:
			i.stage = stageCRDs
		case i.path.Resource == kubeobject.Namespaces:
			i.stage = stageNamespaces
		case i.object.EncryptionPrefix != "":
			i.stage = stageEncrypted
		default:
			i.stage = stageObjects
		}
	}
	// maxOwnerDepth ends the search if objects own each other.
	const maxOwnerDepth = 16
	for changed := true; changed; {
		changed = false
		for _, i := range k.toWrite() {
			for _, d := range k.dependenciesOf(i) {
				exists, planned, err := k.resolve(ctx, d)
				if err != nil {
					return err
				}
				if !exists {
					i.set(Refuse, "%s", d.problem)
					changed = true
					break
				}
				switch {
				case planned == nil || planned.stage < i.stage:
				case planned.stage < maxOwnerDepth:
					i.stage = planned.stage + 1
					changed = true
				case planned.stage == stageNamespaces && d.uid != "" && i.stage != stageNamespaces:
					i.controllerManager = "" // its owner is written after it, so a restart is not enough
				}
			}
		}
	}
	return nil
}

// checkEncryptionKeys refuses values whose key kube-apiserver may have retired. One such Secret fails every list of
// Secrets, and keeps a restarted kube-apiserver from becoming ready.
func (k *kubernetesChecker) checkEncryptionKeys(ctx context.Context) error {
	inUse := map[[2]string]bool{}
	for _, i := range k.toWrite() {
		prefix := i.object.EncryptionPrefix
		if prefix == "" {
			continue
		}
		id := [2]string{i.path.Resource, prefix}
		if _, checked := inUse[id]; !checked {
			inUse[id] = false
			err := k.options.Live.ForEach(ctx, string(k.options.Root)+i.path.Resource+"/", false, func(kv *mvccpb.KeyValue) bool {
				inUse[id] = strings.HasPrefix(string(kv.Value), prefix)
				return !inUse[id]
			})
			if err != nil {
				return err
			}
			k.warn("%s are encrypted with %s, which hides their owners and whether they were being deleted; if "+
				"kube-apiserver cannot decrypt them, delete the written keys again", i.path.Resource, history.FormatKey(prefix))
		}
		if !inUse[id] && !k.options.AllowUnknownEncryptionKey {
			i.set(Refuse, "no live value is encrypted with %s; if kube-apiserver still has that key, add "+
				"--allow-unknown-encryption-key", history.FormatKey(prefix))
		}
	}
	return nil
}
