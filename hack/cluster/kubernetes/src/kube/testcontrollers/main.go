// Command testcontrollers stands in for kube-controller-manager in tests. It runs only the controllers
// that the operator depends on, and so builds in a fraction of the time.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/client-go/discovery/cached/memory"
	"k8s.io/client-go/dynamic"
	"k8s.io/client-go/informers"
	"k8s.io/client-go/kubernetes"
	"k8s.io/client-go/metadata"
	"k8s.io/client-go/metadata/metadatainformer"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/restmapper"
	"k8s.io/client-go/scale"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/controller-manager/pkg/informerfactory"
	"k8s.io/klog/v2"
	"k8s.io/kubernetes/pkg/controller/disruption"
	"k8s.io/kubernetes/pkg/controller/endpointslice"
	"k8s.io/kubernetes/pkg/controller/garbagecollector"
	"k8s.io/kubernetes/pkg/controller/job"
	"k8s.io/kubernetes/pkg/controller/namespace"
	"k8s.io/kubernetes/pkg/controller/statefulset"
	"k8s.io/kubernetes/pkg/controller/volume/pvcprotection"
)

const (
	workers = 5
	// resync is the time between two looks for new kinds, such as the kinds of a CRD.
	resync = 5 * time.Second
)

func main() {
	if newControllers().Execute() != nil {
		os.Exit(1)
	}
}

// newControllers takes the flags of kube-controller-manager, but only uses the
// kubeconfig and the rate of requests.
func newControllers() *cobra.Command {
	var kubeconfig string
	var qps float32
	var burst int
	command := &cobra.Command{
		Use: "kube-controller-manager", FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true}, SilenceUsage: true,
		RunE: func(command *cobra.Command, _ []string) error {
			config, err := clientcmd.BuildConfigFromFlags("", kubeconfig)
			if err != nil {
				return err
			}
			config.QPS, config.Burst = qps, burst
			return run(command.Context(), config)
		},
	}
	command.Flags().StringVar(&kubeconfig, "kubeconfig", "", "where the API server is, and who asks")
	command.Flags().Float32Var(&qps, "kube-api-qps", 100, "requests a second")
	command.Flags().IntVar(&burst, "kube-api-burst", 200, "requests at once")
	return command
}

// run runs the controllers until the context ends.
func run(ctx context.Context, config *rest.Config) error {
	client, err := kubernetes.NewForConfig(config)
	if err != nil {
		return err
	}
	meta, err := metadata.NewForConfig(config)
	if err != nil {
		return err
	}
	mapper := restmapper.NewDeferredDiscoveryRESTMapper(memory.NewMemCacheClient(client.Discovery()))
	scales, err := scale.NewForConfig(config, mapper, dynamic.LegacyAPIPathResolverFunc,
		scale.NewDiscoveryScaleKindResolver(client.Discovery()))
	if err != nil {
		return err
	}
	all, objects := informers.NewSharedInformerFactory(client, 0), metadatainformer.NewSharedInformerFactory(meta, 0)
	core, apps := all.Core().V1(), all.Apps().V1()

	claims, err := pvcprotection.NewPVCProtectionController(klog.FromContext(ctx), core.PersistentVolumeClaims(), core.Pods(), client)
	if err != nil {
		return fmt.Errorf("protect claims: %w", err)
	}
	jobs, err := job.NewController(ctx, client, core.Pods(), all.Batch().V1().Jobs(), nil, nil)
	if err != nil {
		return fmt.Errorf("run jobs: %w", err)
	}
	started := make(chan struct{})
	garbage, err := garbagecollector.NewGarbageCollector(ctx, client, meta, mapper, garbagecollector.DefaultIgnoredResources(),
		informerfactory.NewInformerFactory(all, objects), started)
	if err != nil {
		return fmt.Errorf("collect garbage: %w", err)
	}
	sets := statefulset.NewStatefulSetController(ctx, core.Pods(), apps.StatefulSets(), core.PersistentVolumeClaims(),
		apps.ControllerRevisions(), client)
	budgets := disruption.NewDisruptionController(ctx, core.Pods(), all.Policy().V1().PodDisruptionBudgets(), core.ReplicationControllers(),
		apps.ReplicaSets(), apps.Deployments(), apps.StatefulSets(), client, mapper, scales, client.Discovery())
	slices := endpointslice.NewController(ctx, core.Pods(), core.Services(), core.Nodes(),
		all.Discovery().V1().EndpointSlices(), 100, client, 0)
	namespaces := namespace.NewNamespaceController(ctx, client, meta, client.Discovery().ServerPreferredNamespacedResources,
		core.Namespaces(), 5*time.Minute, corev1.FinalizerKubernetes)

	all.Start(ctx.Done())
	objects.Start(ctx.Done())
	close(started)
	go claims.Run(ctx, 1)
	go jobs.Run(ctx, workers)
	go garbage.Run(ctx, workers, resync)
	go garbage.Sync(ctx, client.Discovery(), resync)
	go budgets.Run(ctx, workers)
	go slices.Run(ctx, workers)
	go namespaces.Run(ctx, workers)
	sets.Run(ctx, workers) // until the context ends
	return nil
}
