package controllertest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	"github.com/onsi/ginkgo/v2/types"
	. "github.com/onsi/gomega"
)

// go test sees the whole suite as one test, so the specs' durations go to hack/test/slowest.sh directly.
var _ = ReportAfterSuite("the durations", func(report Report) {
	dir := os.Getenv("TEST_TIMES")
	if dir == "" {
		return
	}
	var lines strings.Builder
	for _, spec := range report.SpecReports.WithLeafNodeType(types.NodeTypeIt) {
		fmt.Fprintf(&lines, "%.1f envtest: %s\n", spec.RunTime.Seconds(), spec.FullText())
	}
	Expect(os.WriteFile(filepath.Join(dir, "envtest.txt"), []byte(lines.String()), 0o644)).To(Succeed())
})
