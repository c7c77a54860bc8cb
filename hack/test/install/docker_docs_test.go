package install

import (
	"path/filepath"
	"strings"
	"testing"

	"metastore.io/metastore/hack/test/freeport"
)

// Docker is not available to the tests, so they run the containers' commands as processes. dockerfile_test.go covers
// the image.
var (
	buildWithDocker = section{"install/docker.md", "Get the image"}
	oneContainer    = section{"install/docker.md", "One container"}
	threeContainers = section{"install/docker.md", "Three machines"}
)

// container is a documented docker run command.
type container struct {
	options   map[string]string // Docker's options, keyed by name with dashes
	arguments string            // the arguments of the entrypoint
}

func parseDockerRun(t *testing.T, line string) container {
	t.Helper()
	options, arguments, hasImage := strings.Cut(line+" ", " metastore ")
	if !hasImage || !strings.HasPrefix(options, "docker run ") {
		t.Fatalf("%q does not run the image metastore", line)
	}
	c := container{options: map[string]string{}, arguments: strings.TrimSpace(arguments)}
	for option := range strings.FieldsSeq(options) {
		name, value, _ := strings.Cut(option, "=")
		c.options[name] = strings.Trim(value, `"`)
	}
	return c
}

// execCommand returns the command that a docker exec line runs in the container.
func (c container) execCommand(t *testing.T, line string) string {
	t.Helper()
	command, ok := strings.CutPrefix(line, "docker exec "+c.options["--name"]+" ")
	if !ok {
		t.Fatalf("%q does not run in the container %q", line, c.options["--name"])
	}
	return command
}

func TestDockerDocsBuildServerStage(t *testing.T) {
	if line := buildWithDocker.commands(t, 1)[0]; line != "docker build --target=server --tag=metastore ." {
		t.Errorf("%q does not build the image that the other sections run", line)
	}
	if !strings.Contains(readFile(t, "Dockerfile"), " AS server\n") {
		t.Error("the Dockerfile has no stage server")
	}
}

func TestDockerDocsRunOneContainer(t *testing.T) {
	commands := oneContainer.commands(t, 4)
	c := parseDockerRun(t, commands[1])
	hostDir, mountPath, _ := strings.Cut(c.options["--volume"], ":")
	if got := c.options["--publish"]; got != "127.0.0.1:2379:2379" {
		t.Errorf("the container publishes %q, want its client port on loopback", got)
	}
	dataDir := "--data-dir=" + mountPath + " "
	if !strings.Contains(c.arguments, dataDir) {
		t.Fatalf("%q does not keep the data in the volume %s", c.arguments, mountPath)
	}

	r := openTerminal(t)
	address := freeport.On("127.0.0.1")
	peerURL := "http://" + freeport.On("127.0.0.1")
	r.useEndpoint(address)
	r.replacements = append(r.replacements, "0.0.0.0:2379", address, dataDir, "--data-dir="+hostDir+" ")
	r.run(commands[0])
	r.serve("metastore "+c.arguments, address, "ETCD_LISTEN_PEER_URLS="+peerURL, "ETCD_INITIAL_ADVERTISE_PEER_URLS="+peerURL)

	got := r.run(c.execCommand(t, commands[2])) + r.run(c.execCommand(t, commands[3]))
	if want := fencedBlocks(oneContainer.text(t), "text")[0]; got != want {
		t.Errorf("the commands print %q, but the page shows %q", got, want)
	}
}

// The containers use the settings of docs/install/linux.md, which TestStandaloneDocsWorkAsWritten starts.
func TestDockerDocsUseLinuxSettings(t *testing.T) {
	commands := threeContainers.commands(t, 3)
	c := parseDockerRun(t, commands[1])
	c.execCommand(t, commands[2])
	if c.arguments != "" || c.options["--network"] != "host" {
		t.Errorf("%q does not start the member as the systemd unit does", commands[1])
	}
	unit := readFile(t, "config", "debian", "metastore.service")
	if !strings.Contains(unit, "\nEnvironmentFile="+c.options["--env-file"]+"\n") {
		t.Errorf("the systemd unit does not read %q", c.options["--env-file"])
	}

	hostDir, mountPath, _ := strings.Cut(c.options["--volume"], ":")
	settings := fencedBlocks(threeOnLinux.text(t), "ini")[0]
	if !strings.Contains(settings, "\nETCD_DATA_DIR="+filepath.Join(mountPath, "data")+"\n") {
		t.Errorf("the data directory is not in the volume %s:\n%s", mountPath, settings)
	}
	user := strings.Split(readFile(t, "hack", "build", "image", "etc", "passwd"), ":")[2]
	if !strings.Contains(commands[0], " -o "+user+" ") || !strings.HasSuffix(commands[0], " "+hostDir) {
		t.Errorf("%q does not give %s to the image's user, %s", commands[0], hostDir, user)
	}
}
