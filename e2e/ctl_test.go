package e2e

import (
	"context"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

// expectCtl lists the members with the program of a member's own container.
func (c *cluster) expectCtl(ctx context.Context, members int, flags ...string) {
	GinkgoHelper()
	out, err := env.kube(ctx, "", append([]string{"exec", "-n", c.key.Namespace, c.podName(0), "--", "metastore", "ctl", "member", "list",
		"--dial-timeout=" + progressTimeout.String(), "--command-timeout=" + progressTimeout.String()}, flags...)...)
	Expect(err).NotTo(HaveOccurred())
	Expect(strings.Count(out, ", started, ")).To(Equal(members), "%s", out)
}
