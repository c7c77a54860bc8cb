package install

import (
	"strings"
	"testing"
)

const goClientPackage = "./docs/examples/goclient"

var connectFromGo = section{"operate/connect.md", "Connect from Go"}

// goClientCommand returns the documented command that runs the Go example, with a binary in place of go run.
func goClientCommand(t *testing.T) string {
	t.Helper()
	arguments, ok := strings.CutPrefix(connectFromGo.commands(t, 1)[0], "go run "+goClientPackage)
	if !ok {
		t.Fatalf("the page does not run %s", goClientPackage)
	}
	return string(buildBinary(t, goClientPackage)) + arguments
}

func TestGoClientPrintsDocumentedOutput(t *testing.T) {
	r := openTerminal(t)
	address, settings := r.singleMember()
	r.serve("metastore --data-dir=data", address, settings...)
	if got, want := r.run(goClientCommand(t)), fencedBlocks(connectFromGo.text(t), "text")[0]; got != want {
		t.Errorf("the example prints %q, but the page shows %q", got, want)
	}
}

func TestGoClientPresentsCertificate(t *testing.T) {
	r := openTerminal(t)
	address, settings := r.singleMember()
	for i, setting := range settings {
		settings[i] = strings.Replace(setting, "CLIENT_URLS=http:", "CLIENT_URLS=https:", 1)
	}
	r.issueCertificates("ca", "server", "app")
	r.serve("metastore --data-dir=data --cert-file=server.crt --key-file=server.key --trusted-ca-file=ca.crt --client-cert-auth",
		"", settings...)
	const certificates = " --cacert=ca.crt --cert=app.crt --key=app.key"
	r.runUntilDone("metastore ctl --endpoints=https://" + address + certificates + " endpoint health")
	r.wantOutput(goClientCommand(t)+certificates, "hello again")
}

func TestGoClientExcerptIsCurrent(t *testing.T) {
	excerpt := fencedBlocks(connectFromGo.text(t), "go")[0]
	if !strings.Contains(readFile(t, goClientPackage, "main.go"), excerpt) {
		t.Errorf("%s does not contain the page's excerpt:\n%s", goClientPackage, excerpt)
	}
}
