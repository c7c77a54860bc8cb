package install

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// exemptPages maps the pages in docs whose commands this package does not run to the reason.
var exemptPages = map[string]string{
	"install/kubeadm.md":          "needs real nodes; the kubeadm suite of make test-release covers it",
	"operate/split-kubernetes.md": "server/test/system and operator/controller/controllertest run them",
	"operate/applications.md":     "TestApplicationDocsInstallTheClusterChart runs them",
	"operate/kubectl-plugin.md":   "needs pods; TestPluginAcceptsDocumentedCommands only parses the plugin's commands",
	"reference/commands.md":       "has synopses, which are generated from the binaries",
	"reference/performance.md":    "has benchmarks",
	"internals/testing.md":        "has the commands that start the tests",
}

// exception is a kind of command that the tests skip on any page.
type exception struct {
	pattern *regexp.Regexp
	reason  string
}

var exceptions = []exception{
	{regexp.MustCompile(`^kubectl (-n \S+ )?(wait|logs|patch pv) |^etcdctl .*\.svc:`), "needs an operator and pods"},
	{regexp.MustCompile(`^make `), "builds in the checkout; TestDocumentedCommandsExist checks the target"},
	{regexp.MustCompile(`^kubectl apply .* dist/`), "needs make manifest, whose output TestManifestUsesVersionedImages checks"},
	{regexp.MustCompile(`^sudo (install|useradd|cp|systemctl) `), "changes the system; the tests start the unit's command"},
	{regexp.MustCompile(`^helm install vcluster `), "downloads a third party's chart"},
	{regexp.MustCompile(`^docker buildx `), "needs Docker"},
}

func isException(command string) bool {
	return slices.ContainsFunc(exceptions, func(e exception) bool { return e.pattern.MatchString(command) })
}

// installationPages are the pages that TestKubernetesDocsWorkAsWritten cannot follow. It runs the commands of
// all other pages, except those in ownSections.
var installationPages = []string{
	"install/kubernetes.md", "install/uninstall.md", "install/linux.md", "install/packages.md", "install/source.md",
	"install/docker.md",
}

// ownSections are the sections whose commands have their own tests.
var ownSections = slices.Concat(standaloneSections, keyspaceSections, []section{
	oneMember, threeOnLinux, checkDataDir, upgradeOnLinux, replaceOnLinux, tlsOnLinux,
	restoreSeveral, restoreAsTenant, archiveFromCommandLine, copyKeyspaceBack, takeOverDataDir, recoverKey,
	migrateLiveEtcd, rehearse, keepStandby, moveTenant,
	installWithHelm, installWithKubectl, installWithoutRegistry, installInQuickstart, upgradeOperator,
	removeOperator, reinstallOperator, removeEverything, deleteRemains,
	pushImages, renderManifest, pushMixedImages,
	buildWithDocker, oneContainer, threeContainers, connectFromGo,
}, packageSections)

// packageSections are the sections that TestReleasePackagesInstall follows.
var packageSections = []section{
	{"install/packages.md", "Verify a release"}, {"install/packages.md", "Debian and Ubuntu"},
	{"install/packages.md", "The kubectl plugin"}, {"install/packages.md", "The operator"},
	{"install/packages.md", "Install with Go"},
}

// programs are the words with which a documented command may begin.
var programs = []string{
	"age-keygen", "bin/metastore", "curl", "docker", "echo", "etcdctl", "etcdutl", "export", "go", "gpgv", "helm",
	"kubeadm", "kubectl", "make", "metastore", "mkdir", "openssl", "sed", "sha256sum", "skopeo", "sudo", "zstd",
}

// withoutOwnSections returns the text of a page in docs that is not in ownSections.
func withoutOwnSections(t *testing.T, page string) string {
	t.Helper()
	text := readFile(t, "docs", page)
	for _, s := range ownSections {
		if s.page == page {
			text = strings.Replace(text, s.text(t), "", 1)
		}
	}
	return text
}

// commandsOutsideShellBlocks returns the commands in code blocks that are not marked "sh".
func commandsOutsideShellBlocks(text string) []string {
	var out []string
	for _, m := range fence.FindAllStringSubmatch(text, -1) {
		if m[1] == "sh" || strings.HasPrefix(m[1], "yaml") {
			continue
		}
		isScript := slices.Contains([]string{"bash", "console", "shell"}, m[1])
		for _, line := range splitCommands(dedent(m[2])) {
			if word, _, _ := strings.Cut(line, " "); isScript || word == "$" || slices.Contains(programs, word) {
				out = append(out, line)
			}
		}
	}
	return out
}

// TestDocumentedCommandsAreRun fails if a page in docs has a command block that no test runs, unless the
// lists above excuse it.
func TestDocumentedCommandsAreRun(t *testing.T) {
	var all []string
	for name, text := range documents(t) {
		page, inManual := strings.CutPrefix(name, "docs/")
		if !inManual || exemptPages[page] != "" {
			continue
		}
		all = append(all, commandsOf(text)...)
		for _, line := range commandsOutsideShellBlocks(text) {
			t.Errorf("%s: no test runs %q; put it into an sh block", name, line)
		}
		for _, line := range commandsOf(withoutOwnSections(t, page)) {
			if slices.Contains(installationPages, page) && !isException(line) {
				t.Errorf("%s: no test runs %q; write one for its section, and add that to ownSections", name, line)
			}
		}
	}
	for _, e := range exceptions {
		if !slices.ContainsFunc(all, e.pattern.MatchString) {
			t.Errorf("no command matches the exception %s (%s)", e.pattern, e.reason)
		}
	}
	// TestReleasePackagesInstall picks its commands by position, and would not notice another one.
	if n := len(commandsOf(readFile(t, "docs", "install", "packages.md"))); n != 12 {
		t.Errorf("docs/install/packages.md has %d commands, but the tests run 12", n)
	}
}

func TestCommandsOutsideShellBlocksAreFound(t *testing.T) {
	for text, want := range map[string]int{
		"```text\nmetastore check data\n```\n":                   1,
		"1. Run:\n\n   ```\n   kubectl get \\\n  pods\n   ```\n": 1,
		"```bash\nls\n```\n":                                     1,
		"```text\n$ ls\ndata\n```\n":                             1,
		"```sh\nmetastore check data\n```\n":                     0,
		"```text\ngreeting\nhello\n```\n":                        0,
	} {
		if got := commandsOutsideShellBlocks(text); len(got) != want {
			t.Errorf("found %q in %q, want %d commands", got, text, want)
		}
	}
}
