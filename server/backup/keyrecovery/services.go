package keyrecovery

import (
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"metastore.io/metastore/server/backup/kubeobject"
)

// checkServices warns about addresses and ports that other Services have taken.
func (k *kubernetesChecker) checkServices(ctx context.Context) error {
	services := slices.DeleteFunc(k.toWrite(), func(i *Item) bool { return i.path.Resource != kubeobject.Services })
	if len(services) == 0 {
		return nil
	}
	keyByAllocation := map[string]string{}
	err := k.options.Live.ForEach(ctx, string(k.options.Root)+kubeobject.Services+"/", false, func(kv *mvccpb.KeyValue) bool {
		if service := kubeobject.Decode(kv.Value); service != nil {
			for _, allocation := range service.Allocations() {
				keyByAllocation[allocation] = string(kv.Key)
			}
		}
		return true
	})
	for _, i := range services {
		for _, allocation := range i.object.Allocations() {
			if other := keyByAllocation[allocation]; other != "" && other != i.Key {
				k.warn("Service %s has %s, which %s has taken; recreate one of them afterward", i.objectName(), allocation, other)
			}
		}
	}
	return err
}
