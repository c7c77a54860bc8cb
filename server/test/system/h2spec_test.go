package system

import (
	"net"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"metastore.io/metastore/hack/test/freeport"
	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/test/system/member"
)

// casesNeedingActiveRequest lists the h2spec cases that send frames while a request is being served. h2spec
// sends GET requests. Without TLS they are rejected immediately, as in etcd, which serves only gRPC over
// cleartext HTTP/2. Four more cases then skip themselves, because the response has no body. Over TLS, the
// requests are served and all cases pass.
var casesNeedingActiveRequest = []string{
	"Sends a WINDOW_UPDATE frame on half-closed (remote) stream",
	"Sends a PRIORITY frame on half-closed (remote) stream",
	"Sends HEADERS frames that causes their advertised concurrent stream limit to be exceeded",
	"Sends multiple WINDOW_UPDATE frames increasing the flow control window to above 2^31-1 on a stream",
	`Sends a HEADERS frame with the "content-length" header field which does not equal the DATA frame payload length`,
	`Sends a HEADERS frame with the "content-length" header field which does not equal the sum of the multiple DATA frames payload length`,
}

// The client port passes h2spec, the HTTP/2 conformance suite, in strict mode.
func TestHTTP2Conformance(t *testing.T) {
	t.Parallel()
	h2spec := prereq.Tool(t, "test-system", "tools", "h2spec")
	m := member.New(t, "m0", member.StorageEngines()[0])
	secure := freeport.On("127.0.0.1")
	m.Flags = []string{"--auto-tls", "--max-concurrent-streams=100", "--listen-client-urls=" + m.ClientURL() + ",https://" + secure}
	m.Start()
	m.WaitServing()
	for _, c := range []struct {
		address string
		flags   []string
		mayFail []string
		skipped string
	}{{m.ClientAddr, nil, casesNeedingActiveRequest, "4"}, {secure, []string{"--tls", "--insecure"}, nil, "0"}} {
		_, port, err := net.SplitHostPort(c.address)
		if err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(member.ContextWithTimeout(t, 5*time.Minute), h2spec,
			append(c.flags, "--strict", "--path=/version", "--port="+port)...)
		out, _ := cmd.CombinedOutput() // The output lists the failures.
		if !regexp.MustCompile(`(?m)^1\d\d tests, 1\d\d passed, ` + c.skipped + ` skipped, \d+ failed$`).Match(out) {
			t.Errorf("%v: it did not come to its end:\n%s", c.flags, out)
		}
		_, failures, _ := strings.Cut(string(out), "\nFailures:")
		for _, failed := range regexp.MustCompile(`× \d+: (.*)`).FindAllStringSubmatch(failures, -1) {
			if !slices.Contains(c.mayFail, failed[1]) {
				t.Errorf("%v: %s\n%s", c.flags, failed[1], failures)
			}
		}
	}
}
