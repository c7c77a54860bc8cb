package e2e

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	"github.com/onsi/ginkgo/v2/types"
	. "github.com/onsi/gomega"
)

// slowestSpecCount is the number of specs in the report of the slowest ones.
const slowestSpecCount = 10

// The slowest specs are written to the file that E2E_SLOWEST names, which `make e2e` prints last.
var _ = ReportAfterSuite("the slowest specs", func(report Report) {
	Expect(os.WriteFile(mustGetenv("E2E_SLOWEST"), []byte(slowest(report.SpecReports)), 0o644)).To(Succeed())
})

// Failures are repeated in the file that FAILED_TESTS names, which hack/build/report.sh and CI print last.
var _ = ReportAfterSuite("the failures", func(report Report) {
	path := os.Getenv("FAILED_TESTS")
	if path == "" {
		return
	}
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	Expect(err).NotTo(HaveOccurred())
	defer file.Close()
	for _, spec := range report.SpecReports.WithState(types.SpecStateFailureStates) {
		message := strings.Join(strings.Fields(spec.Failure.Message), " ")
		fmt.Fprintf(file, "FAILED: e2e: %s: %.900s\n", spec.Failure.Location, message)
	}
})

func slowest(specs types.SpecReports) string {
	specs = specs.WithLeafNodeType(types.NodeTypeIt)
	slices.SortFunc(specs, func(a, b types.SpecReport) int { return cmp.Compare(b.RunTime, a.RunTime) })
	var out strings.Builder
	for _, spec := range specs[:min(len(specs), slowestSpecCount)] {
		fmt.Fprintf(&out, "slowest: %.1fs e2e: %s\n", spec.RunTime.Seconds(), spec.FullText())
	}
	return out.String()
}
