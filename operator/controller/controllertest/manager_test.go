package controllertest

import (
	"context"
	"net/http"
	"sync"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/client-go/rest"
	"k8s.io/utils/ptr"
	ctrl "sigs.k8s.io/controller-runtime"
	ctrlconfig "sigs.k8s.io/controller-runtime/pkg/config"
	metricsserver "sigs.k8s.io/controller-runtime/pkg/metrics/server"

	"metastore.io/metastore/operator/controller"
	"metastore.io/metastore/operator/sanitize"
)

// newManager creates a manager with the operator's cache options for one namespace. All managers of
// a process share one REST mapper, so that API discovery runs once.
func newManager(config *rest.Config, namespace string, change ...func(*ctrl.Options)) ctrl.Manager {
	GinkgoHelper()
	options := ctrl.Options{
		Scheme: scheme, Metrics: metricsserver.Options{BindAddress: "0"}, Cache: controller.CacheOptions(namespace),
		Controller:     ctrlconfig.Controller{SkipNameValidation: ptr.To(true)},
		MapperProvider: func(*rest.Config, *http.Client) (meta.RESTMapper, error) { return kube.RESTMapper(), nil },
	}
	for _, fn := range change {
		fn(&options)
	}
	mgr, err := ctrl.NewManager(sanitize.WrapRESTConfig(config), options)
	Expect(err).NotTo(HaveOccurred())
	return mgr
}

// startManager runs a manager until stop is called or the spec ends.
func startManager(mgr ctrl.Manager) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- mgr.Start(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		Expect(<-ended).To(Succeed())
	})
	DeferCleanup(stop)
	return stop
}
