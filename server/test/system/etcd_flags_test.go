package system

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/prereq"
	"metastore.io/metastore/server/test/system/member"
)

var (
	helpFlagPattern    = regexp.MustCompile(`(?m)^\s+(?:(-\w), )?(--[a-z][a-z0-9-]*)`)
	helpSectionPattern = regexp.MustCompile(`(?m)^[A-Z].*[Cc]ommands:?\n((?:  .*\n)+)`)
)

// missingEtcdCommands are the commands that MetaStore's programs lack on purpose.
var missingEtcdCommands = []string{
	"etcdctl completion", "etcdutl completion",
	"etcdutl defrag", "etcdutl hashkv", "etcdutl migrate", // These open a bbolt database in place.
}

// The help texts of etcd's real programs name no flag that MetaStore lacks under the same name.
func TestProgramsHaveAllFlagsOfEtcd(t *testing.T) {
	t.Parallel()
	upstream := filepath.Dir(prereq.Tool(t, "test-system", "kubernetes", "bin", "etcdutl"))
	pending := []string{"etcd", "etcd gateway start", "etcd grpc-proxy start", "etcdctl", "etcdutl"}
	compared := 0
	for ; len(pending) > 0; pending = pending[1:] {
		line := pending[0]
		if slices.Contains(missingEtcdCommands, line) {
			continue
		}
		words := strings.Fields(line)
		if line != "etcdctl options" { // This command lists the global flags.
			words = append(words, "--help")
		}
		want := helpText(t, filepath.Join(upstream, words[0]), words)
		got := flagsInHelp(helpText(t, member.Binary, words))
		if line == "etcd" {
			got = append(got, flagsInHelp(helpText(t, member.Binary, []string{"etcd", "help", "ignored-flags"}))...)
		}
		for _, flag := range flagsInHelp(want) {
			compared++
			if slices.Contains(got, flag) {
				continue
			}
			// etcd's help text still lists some flags that it has removed.
			out, _ := exec.Command(filepath.Join(upstream, "etcd"), flag+"=x", "--version").CombinedOutput()
			if line != "etcd" || !strings.Contains(string(out), "flag provided but not defined") {
				t.Errorf("%s lacks %s", line, flag)
			}
		}
		for _, section := range helpSectionPattern.FindAllStringSubmatch(want, -1) {
			for command := range strings.Lines(section[1]) {
				pending = append(pending, line+" "+strings.Fields(command)[0])
			}
		}
	}
	if compared < 250 {
		t.Errorf("found only %d flags in etcd's help texts", compared)
	}
}

func helpText(t *testing.T, binary string, argv []string) string {
	t.Helper()
	cmd := exec.Command(binary)
	cmd.Args = argv
	cmd.Env = append([]string{"GORACE=" + os.Getenv("GORACE")}, member.Env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s as %v: %v\n%s", binary, argv, err, out)
	}
	return string(out)
}

func flagsInHelp(text string) (flags []string) {
	for _, match := range helpFlagPattern.FindAllStringSubmatch(text, -1) {
		flags = append(flags, strings.Fields(match[1]+" "+match[2])...)
	}
	return flags
}
