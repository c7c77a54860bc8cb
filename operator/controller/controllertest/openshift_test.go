package controllertest

import (
	"time"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"

	"metastore.io/metastore/operator/resources"
)

var _ = Describe("On OpenShift, the operator", func() {
	It("does not restart members that run with a fixed user ID", func(ctx SpecContext) {
		f := newFixture(ctx)
		stop := f.startOperator()
		f.create(1)
		f.awaitReady()
		pods := podUIDs(f)
		stop()
		f.users = resources.PlatformAssignsUIDs
		f.startOperator()
		Consistently(func() any { return podUIDs(f) }).WithTimeout(3 * time.Second).Should(Equal(pods))
		Expect(f.statefulSet().Spec.Template.Spec.SecurityContext.RunAsUser).NotTo(BeNil())
	})

	It("lets the namespace assign the user ID of new members", func(ctx SpecContext) {
		f := newFixture(ctx)
		f.users = resources.PlatformAssignsUIDs
		f.startOperator()
		f.create(1)
		f.awaitReady()
		Expect(f.statefulSet().Spec.Template.Spec.SecurityContext.RunAsUser).To(BeNil())
	})
})
