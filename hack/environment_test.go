package hack

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/hack/test/userenv"
)

func TestMain(m *testing.M) {
	userenv.Clear()
	m.Run()
}

// recipeEnvironment returns the environment of the recipe that make runs for the given target and variables.
func recipeEnvironment(t *testing.T, arguments string) string {
	t.Helper()
	prereq.Programs(t, "test", "make", "bash")
	words := strings.Fields(arguments)
	cmd := exec.Command("make", append([]string{"-C", "..", "-f", "Makefile", "-f", "-"}, words...)...)
	cmd.Stdin = strings.NewReader(words[0] + ": ; @env\n") // replaces the recipe
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("make %s: %v", arguments, err)
	}
	return string(out)
}

// If make and package prereq disagreed on the variable, CI would skip tests and pass.
func TestMakeTurnsSkipsIntoFailures(t *testing.T) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "METASTORE_") {
			t.Setenv(name, "")
		}
	}
	if prereq.UnderMake() {
		t.Fatal("prereq assumes make without a variable that says so")
	}
	for line := range strings.Lines(recipeEnvironment(t, "test")) {
		if name, value, _ := strings.Cut(strings.TrimSpace(line), "="); strings.HasPrefix(name, "METASTORE_") {
			t.Setenv(name, value)
		}
	}
	if !prereq.UnderMake() {
		t.Error("prereq does not recognize make's environment")
	}
}

func TestUsersSettingsAreHidden(t *testing.T) {
	const value = "the user's $value"
	all := []string{
		"AWS_PROFILE", "AZURE_CLIENT_ID", "GOOGLE_APPLICATION_CREDENTIALS", "GCE_METADATA_HOST", "ETCDCTL_ENDPOINTS",
		"ETCD_WAL_DIR", "HELM_KUBEAPISERVER", "USE_EXISTING_CLUSTER",
	}
	for _, name := range all {
		t.Setenv(name, value)
	}
	visibleIn := func(environment string) []string {
		return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.Contains(environment, name+"="+value) })
	}
	for arguments, want := range map[string][]string{
		"test CLUSTER=":           nil,
		"test CLUSTER=kubeconfig": all[:4],
		"run CLUSTER=":            all,
	} {
		if got := visibleIn(recipeEnvironment(t, arguments)); !slices.Equal(got, want) {
			t.Errorf("make %s: the recipe sees %q, want %q", arguments, got, want)
		}
	}
	userenv.Clear()
	if got := visibleIn(strings.Join(os.Environ(), "\n")); len(got) > 0 {
		t.Errorf("tests see %q", got)
	}
}

func TestEnvtestPackagesClearTheEnvironment(t *testing.T) {
	lines := readImports(t, "..")
	for _, l := range lines {
		clears := func(other importLine) bool { return other.dir == l.dir && other.target == module+"/hack/test/userenv" }
		if strings.HasSuffix(l.target, "/envtest") && !slices.ContainsFunc(lines, clears) {
			t.Errorf("%s uses envtest, so its TestMain must call userenv.Clear", l.dir)
		}
	}
}

func TestAptNeverRemovesPackages(t *testing.T) {
	bin := t.TempDir()
	for name, script := range map[string]string{
		"id":         "echo 0",
		"dpkg-query": "exit 1",
		"apt-get":    `echo "$@" | grep -e --no-remove`,
	} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	if out, err := exec.Command("build/apt.sh", "some-package").CombinedOutput(); err != nil {
		t.Errorf("apt-get ran without --no-remove: %v\n%s", err, out)
	}
}
