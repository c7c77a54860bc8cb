package install

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var requestErrors = section{"operate/troubleshooting.md", "Requests fail"}

var (
	errorCell         = regexp.MustCompile("(?m)^\\| (`.*?`) \\|")
	etcdErrorVariable = regexp.MustCompile(`(ErrGRPC\w+) += status\.Error\(codes\.\w+, "(?:etcdserver: )?(.*)"\)`)
	etcdErrorUse      = regexp.MustCompile(`rpctypes\.(ErrGRPC\w+)`)
	literalBreak      = regexp.MustCompile(`" ?\+\s*"`)
)

// documentedErrors returns the messages in the first column of the troubleshooting page's tables.
func documentedErrors(t *testing.T) []string {
	t.Helper()
	var messages []string
	for _, cell := range errorCell.FindAllStringSubmatch(requestErrors.text(t), -1) {
		for _, m := range span.FindAllStringSubmatch(cell[1], -1) {
			messages = append(messages, m[1])
		}
	}
	return messages
}

// etcdErrorsSource returns the file that defines the errors of etcd's API.
func etcdErrorsSource(t *testing.T) string {
	t.Helper()
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", "go.etcd.io/etcd/api/v3/v3rpc/rpctypes").Output()
	if err != nil {
		t.Fatal(err)
	}
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "error.go"))
	if err != nil {
		t.Fatal(err)
	}
	return string(source)
}

// productionSource returns the Go code below the given directories, without tests. String literals that span several
// lines are joined.
func productionSource(t *testing.T, dirs ...string) string {
	t.Helper()
	var source strings.Builder
	for _, dir := range dirs {
		err := fs.WalkDir(os.DirFS(root), dir, func(path string, _ fs.DirEntry, err error) error {
			if strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go") {
				source.WriteString(readFile(t, path))
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return literalBreak.ReplaceAllString(source.String(), "")
}

func TestTroubleshootingListsEveryEtcdError(t *testing.T) {
	messages := map[string]string{}
	for _, m := range etcdErrorVariable.FindAllStringSubmatch(etcdErrorsSource(t), -1) {
		messages[m[1]] = m[2]
	}
	documented := documentedErrors(t)
	uses := etcdErrorUse.FindAllStringSubmatch(productionSource(t, "server/rpc"), -1)
	if len(uses) == 0 {
		t.Fatal("server/rpc returns none of etcd's errors")
	}
	for _, m := range uses {
		if !slices.Contains(documented, messages[m[1]]) {
			t.Errorf("docs/%s lacks %s, %q", requestErrors.page, m[1], messages[m[1]])
		}
	}
}

func TestTroubleshootingQuotesRealErrors(t *testing.T) {
	source := etcdErrorsSource(t) + productionSource(t, "server/rpc", "server/store")
	for _, message := range documentedErrors(t) {
		if strings.HasPrefix(message, "x509: ") || strings.HasPrefix(message, "tls: ") {
			continue // from the client's TLS library
		}
		pattern := strings.ReplaceAll(regexp.QuoteMeta(message), `\.\.\.`, `%\w`)
		if !regexp.MustCompile(pattern).MatchString(source) {
			t.Errorf("docs/%s: the server has no error %q", requestErrors.page, message)
		}
	}
}
