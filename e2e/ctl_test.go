package e2e

import (
	"context"
	"strings"

	. "github.com/onsi/ginkgo/v2"
	. "github.com/onsi/gomega"
)

// expectCtlMemberList runs `metastore ctl member list` in a member's container and checks the number of
// started members.
func (c *cluster) expectCtlMemberList(ctx context.Context, members int, flags ...string) {
	GinkgoHelper()
	out, err := env.runKubectl(ctx, "",
		append([]string{"exec", "-n", c.key.Namespace, c.podName(0), "--", "metastore", "ctl", "member", "list",
			"--dial-timeout=" + progressTimeout.String(), "--command-timeout=" + progressTimeout.String()}, flags...)...)
	Expect(err).NotTo(HaveOccurred())
	Expect(strings.Count(out, ", started, ")).To(Equal(members), "%s", out)
}
