//go:build linux && rocksdb

package install

import (
	"debug/elf"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestReleaseDockerfileBuilds builds the targets without Docker. Each stage is a directory that holds only
// what the stage copies, and its RUN commands use this machine's toolchain in place of the base image's.
func TestReleaseDockerfileBuilds(t *testing.T) {
	t.Parallel()
	stages := buildStages(t, readFile(t, "Dockerfile"))
	for target, want := range map[string]struct{ flag, output, license string }{
		"server":   {"--version", "RocksDB Version: ", "librocksdb-dev"},
		"operator": {"--help", "leader-elect", "sigs.k8s.io/controller-runtime"},
	} {
		image := stages[target]
		if image == nil || len(image.entrypoint) == 0 {
			t.Fatalf("the Dockerfile has no target %s with an entrypoint", target)
		}
		binary := filepath.Join(image.root, image.entrypoint[0])
		wantStatic(t, binary)
		out, err := exec.Command(binary, want.flag).CombinedOutput()
		if err != nil || !strings.Contains(string(out), want.output) || strings.Contains(string(out), "RocksDB Version: none") {
			t.Errorf("%s %s: %v\n%s", target, want.flag, err, out)
		}
		wantLicenses(t, filepath.Join(image.root, "licenses"), binary, want.license)
	}
	for _, name := range []string{"etcd", "etcdctl", "etcdutl"} {
		program := filepath.Join(stages["etcd"].root, "usr/local/bin", name)
		if info, err := os.Lstat(program); err != nil || !info.Mode().IsRegular() {
			t.Fatalf("%s cannot be copied out of the image: %v, %v", name, info, err)
		}
		wantStatic(t, program)
	}
	if dir := stages["etcd"].workdir; dir != "/var/lib/etcd" {
		t.Errorf("the working directory is %s, not etcd's", dir)
	}
}

func TestDockerfileImagesHaveWritableTmp(t *testing.T) {
	t.Parallel()
	// Leave out the stages that compile, and every instruction that needs them or the network.
	slow := regexp.MustCompile(`(?m)^FROM .* AS \w+-build\n(.+\n)*|^(COPY --from=\w+-build|RUN go) .*`)
	stages := buildStages(t, slow.ReplaceAllString(readFile(t, "Dockerfile"), ""))
	for _, target := range []string{"server", "etcd", "operator"} {
		info, err := os.Stat(filepath.Join(stages[target].root, "tmp"))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != os.ModeDir|os.ModeSticky|0o777 {
			t.Errorf("/tmp of the image %s has the mode %v", target, info.Mode())
		}
	}
}

func wantStatic(t *testing.T, binary string) {
	t.Helper()
	f, err := elf.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if libraries, err := f.ImportedLibraries(); err != nil || len(libraries) > 0 {
		t.Errorf("%s needs the shared libraries %v: %v", binary, libraries, err)
	}
}

// stage is the file system of a build stage, without its base image.
type stage struct {
	root, workdir string
	entrypoint    []string
}

// buildStages interprets the instructions that the Dockerfile uses, and fails on any other.
func buildStages(t *testing.T, dockerfile string) map[string]*stage {
	stages := map[string]*stage{}
	var s *stage
	for line := range strings.Lines(strings.ReplaceAll(dockerfile, "\\\n", "")) {
		instruction, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		args := strings.Fields(rest)
		switch instruction {
		case "FROM":
			s = &stage{root: t.TempDir(), workdir: "/"}
			if base := stages[args[0]]; base != nil {
				s.workdir = base.workdir
				copyInto(t, base.root, s.root)
			}
			stages[args[len(args)-1]] = s
		case "WORKDIR":
			s.workdir = rest
		case "COPY":
			s.copy(t, stages, args)
		case "RUN":
			s.run(t, rest)
		case "ENTRYPOINT":
			if err := json.Unmarshal([]byte(rest), &s.entrypoint); err != nil {
				t.Fatalf("%s: %v", line, err)
			}
		case "", "#", "USER", "CMD":
		default:
			// With -trimpath, the build would recompile every dependency.
			if strings.TrimSpace(line) != "ENV GOFLAGS=-trimpath" {
				t.Fatalf("this test does not support: %s", line)
			}
		}
	}
	return stages
}

func (s *stage) copy(t *testing.T, stages map[string]*stage, args []string) {
	from := root
	for ; strings.HasPrefix(args[0], "--"); args = args[1:] {
		name, ok := strings.CutPrefix(args[0], "--from=")
		if !ok {
			t.Fatalf("this test does not support: COPY %s", args[0])
		}
		from = stages[name].root
	}
	sources, destination := args[:len(args)-1], args[len(args)-1]
	target := filepath.Join(s.root, destination)
	if !filepath.IsAbs(destination) {
		target = filepath.Join(s.root, s.workdir, destination)
	}
	if strings.HasSuffix(destination, "/") {
		target += "/"
	}
	for _, source := range sources {
		if ignored := strings.Fields(readFile(t, ".dockerignore")); from == root &&
			slices.Contains(ignored, strings.Split(source, "/")[0]) {
			t.Fatalf(".dockerignore excludes %s", source)
		}
		copyInto(t, filepath.Join(from, source), target)
	}
}

// copyInto copies a file, or the contents of a directory, as COPY does.
func copyInto(t *testing.T, source, target string) {
	t.Helper()
	info, err := os.Stat(source)
	if err != nil {
		t.Fatal(err)
	}
	if info.IsDir() {
		source += "/."
	}
	if err := os.MkdirAll(filepath.Dir(target), 0o755); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", source, target).CombinedOutput(); err != nil {
		t.Fatalf("copy %s: %v\n%s", source, err, out)
	}
}

func (s *stage) run(t *testing.T, command string) {
	cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
	cmd.Dir = filepath.Join(s.root, s.workdir)
	// The cgo flags of this test point into the checkout, and would hide a missing header.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "CGO_") || strings.HasPrefix(v, "MAKE") || strings.HasPrefix(v, "FAILED_TESTS=")
	})
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("RUN %s: %v\n%s", command, err, out)
	}
}
