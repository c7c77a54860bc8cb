// Package specs has specs that fail, as examples for package failures.
package specs

import (
	"slices"
	"testing"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

func TestSpecs(t *testing.T) {
	RegisterFailHandler(Fail)
	RunSpecs(t, "examples")
}

var _ = Describe("a cluster", func() {
	It("grows (today's way)", func() {
		DeferCleanup(func() {
			for i := range 20 {
				GinkgoWriter.Println("stops part", i)
			}
		})
		Expect(1).To(Equal(2))
	})
	It("shrinks", func() {})
	It("warns", func() {
		Expect(slices.Repeat([]string{"one of many events, none of which is a warning"}, 30)).To(ContainElement("the warning"))
	})
})
