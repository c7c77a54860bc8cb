package controllertest

import (
	"errors"
	"sync/atomic"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
	"k8s.io/apimachinery/pkg/api/resource"

	"metastore.io/metastore/api/v1alpha1"
)

var _ = DescribeTable("A full cluster reclaims space without expanding its volumes, even if an RPC fails once",
	func(ctx SpecContext, failing string) {
		f := newFixture(ctx)
		f.startOperator()
		f.create(1, func(c *v1alpha1.MetaStoreCluster) {
			c.Spec.Storage.AutoGrow = &v1alpha1.AutoGrowSpec{MaxSize: resource.MustParse("4Gi")}
		})
		f.awaitReady()
		var calls atomic.Int32
		f.fake.SetErrorHook(func(call string) error {
			if call == failing && calls.Add(1) == 1 {
				return errors.New("the connection was lost")
			}
			return nil
		})
		f.fake.FillDatabases(340<<20, 100<<20)
		Eventually(f.fake.ChangeLog).WithTimeout(waitTimeout).Should(HaveExactElements("compact", "defragment x-0", "disarm NOSPACE"))
		f.awaitReady()
		pvc := f.pvcs()["data-x-0"]
		Expect(pvc.Spec.Resources.Requests.Storage().String()).To(Equal("1Gi"))
	},
	Entry("the Compact RPC", "compact"),
	Entry("the Defragment RPC", "defragment"),
)
